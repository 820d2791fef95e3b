"""Tests of the API run on the event loop that agents use."""

import asyncio
from collections.abc import Callable, Mapping

import pytest
import uvloop


@pytest.hookimpl(optionalhook=True)
def pytest_asyncio_loop_factories(
    config: pytest.Config, item: pytest.Item
) -> Mapping[str, Callable[[], asyncio.AbstractEventLoop]]:
    """Asked by pytest-asyncio 1.4 and later; with older ones the tests run on asyncio's own loop."""
    return {"uvloop": uvloop.new_event_loop}
