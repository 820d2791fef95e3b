from __future__ import annotations

import pytest

from tests.unit.gossip.harness import Bench


@pytest.fixture
def bench() -> Bench:
    return Bench()
