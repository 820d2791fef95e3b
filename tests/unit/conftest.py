"""For all unit tests: they may run on virtual time, and start no process."""

import asyncio
import os
import sys
from collections.abc import Callable, Generator, Mapping

import pytest

from tests.kit.virtual_time import VirtualTimeLoop

LoopFactories = Mapping[str, Callable[[], asyncio.AbstractEventLoop]]


PROCESS_EVENTS = frozenset({"subprocess.Popen", "os.posix_spawn", "os.spawn", "os.system"})
_started: list[str] = []


def _audit(event: str, arguments: tuple[object, ...], events: frozenset[str] = PROCESS_EVENTS) -> None:
    """Only takes note: the code under test might catch an exception. At exit, it outlives the module's names."""
    if event in events:
        _started.append(f"{event} {arguments[0]!r}")


def pytest_configure(config: pytest.Config) -> None:
    sys.addaudithook(_audit)
    os.register_at_fork(before=lambda: _started.append("fork"))  # also that of uvloop, which raises no audit event
    config.addinivalue_line("markers", "virtual_time: runs on the event loop of tests/kit/virtual_time.py")


@pytest.hookimpl(wrapper=True)
def pytest_asyncio_loop_factories(item: pytest.Item) -> Generator[None, LoopFactories | None, LoopFactories]:
    """The mark ``virtual_time`` overrides the event loop that a folder has chosen."""
    of_folder = yield
    if item.get_closest_marker("virtual_time"):
        return {"virtual": VirtualTimeLoop}
    return of_folder or {"asyncio": asyncio.new_event_loop}


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call() -> Generator[None]:
    _started.clear()
    yield
    if _started:
        pytest.fail(f"A unit test has started a process ({_started[0]}). Move it to tests/process.", pytrace=False)


pytest_runtest_setup = pytest_runtest_teardown = pytest_runtest_call
