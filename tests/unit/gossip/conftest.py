import pytest

from tests.unit.gossip.harness import Bench


@pytest.fixture
def bench() -> Bench:
    return Bench()
