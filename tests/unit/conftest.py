"""For all unit tests."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Generator, Mapping

import pytest

from tests.kit.virtual_time import VirtualTimeLoop

LoopFactories = Mapping[str, Callable[[], asyncio.AbstractEventLoop]]


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "virtual_time: runs on the event loop of tests/kit/virtual_time.py")


@pytest.hookimpl(wrapper=True)
def pytest_asyncio_loop_factories(item: pytest.Item) -> Generator[None, LoopFactories | None, LoopFactories]:
    """The mark ``virtual_time`` overrides the event loop that a folder has chosen."""
    of_folder = yield
    if item.get_closest_marker("virtual_time"):
        return {"virtual": VirtualTimeLoop}
    return of_folder or {"asyncio": asyncio.new_event_loop}
