"""The client for the fixture ``address`` of a test file."""

from collections.abc import Iterator

import pytest

import pyconsul


@pytest.fixture
def client(address: str) -> Iterator[pyconsul.Client]:
    with pyconsul.Client(address) as client:
        yield client
