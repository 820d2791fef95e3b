"""For the tests of the simulators."""

import shlex

import pytest

from tests.support.seeds import seed


@pytest.fixture(autouse=True)
def print_how_to_repeat(request: pytest.FixtureRequest) -> None:
    """Pytest shows the output if the test fails."""
    print(f"repeat with: TEST_SEED={seed()} python -m pytest -m '' {shlex.quote(request.node.nodeid)}")


def pytest_itemcollected(item: pytest.Item) -> None:
    item.add_marker(pytest.mark.consensus)
