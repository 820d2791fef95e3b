"""For all tests."""

import gc
import subprocess
from collections import Counter
from collections.abc import Callable, Generator, Iterator
from itertools import chain
from typing import Any

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import junkdrawer, providers

from pyconsul.logs.loop_watchdog import MESSAGE as BLOCKED
from pyconsul.system import limits
from pyconsul.system.log_throttle import LogThrottle
from pyconsul.testing.processes import blocked_ms
from tests.kit.processes_forking import forked_agents
from tests.support import netns, platforms, selection
from tests.support.seeds import DEFAULT_SEED, seed

__all__ = ["forked_agents"]

ORDER = (
    "compat/platforms/kubernetes/test_manifest.py",
    "compat/real_consul/test_permissions.py", "tests/process/servers/test_partition.py",
    "tests/process/servers/test_operator.py", "tests/process/servers/test_nemesis.py",
    "compat/replay/test_recordings", "compat/replay/docker_cluster_store/", "compat/replay/cli/", "compat/",
    "tests/process/", "tests/sim/", "tests/ui/",
)  # fmt: skip
"""Tests that wait for long begin first, and the many short ones fill the end: no worker is left to finish alone."""

# How long an example takes says how busy the machine is, not whether the code is right. The rest is as without the
# variable CI: where that is set, Hypothesis has another profile, which takes no seed.
settings.register_profile(
    "pyconsul", settings.get_profile("default"), deadline=None, suppress_health_check=[HealthCheck.too_slow]
)
settings.load_profile("pyconsul")
# Hypothesis also draws literals from the modules that happen to be imported, and has no setting against that. With
# them, a seed's examples would depend on every message in the source, and on which tests a worker has run before.
if seed() == DEFAULT_SEED:
    providers.is_local_module_file = lambda path: False
# For deadlines, it would time the garbage collector with a callback that stays, and whose exceptions fail later tests.
junkdrawer._gc_initialized = True


@pytest.fixture
def reached_limits(caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> Callable[[], list[Any]]:
    """The fields of this test's warnings about limits."""
    monkeypatch.setattr(limits, "_times", Counter())
    monkeypatch.setattr(limits, "_throttle", LogThrottle(limits.LOG_INTERVAL_SECONDS))
    return lambda: [record.pairs for record in caplog.records if record.msg == limits.MESSAGE]


@pytest.fixture
def own_network() -> Iterator[list[str]]:
    """The words that run a command in a new network namespace, for a program with fixed addresses."""
    if reason := netns.reason_against():
        pytest.skip(reason)
    keeper = ["unshare", "--net", "sh", "-c", "ip link set lo up && echo up && cat"]
    with subprocess.Popen(keeper, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline() == b"up\n"
        yield ["nsenter", f"--net=/proc/{process.pid}/ns/net", "--"]


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(selection)  # as a plugin, it also applies to compat/
    config.pluginmanager.register(platforms)
    if config.option.hypothesis_seed is None:
        config.option.hypothesis_seed = str(seed())
    # Hypothesis cannot see that an object which pytest_collection has frozen refers to its own generator.
    config.addinivalue_line("filterwarnings", "ignore:It looks like `register_random` was passed")


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Thousands of tests and their modules stay to the end: the garbage collector need not look at them, ever."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(50_000, 20, 100)  # by default, it takes a tenth of the time of unit tests
        gc.enable()


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    def place(item: pytest.Item) -> int:
        return next((number for number, start in enumerate(ORDER) if item.nodeid.startswith(start)), len(ORDER))

    items.sort(key=place)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    _report_longest_block(terminalreporter)
    _report_skips(terminalreporter)


def _report_skips(terminalreporter: pytest.TerminalReporter) -> None:
    """Tells what was left out: each reason once, with the files that it concerns."""
    files: dict[str, list[str]] = {}
    for report in terminalreporter.stats.get("skipped", []):
        files.setdefault(report.longrepr[2].removeprefix("Skipped: ").strip(), []).append(report.fspath)
    if files:
        terminalreporter.section("left out on this machine")
    for reason, paths in sorted(files.items()):
        terminalreporter.write_line(f"{len(paths):4}  {reason}")
        for path in sorted(set(paths)):
            terminalreporter.write_line(f"        {path}")


def _report_longest_block(terminalreporter: pytest.TerminalReporter) -> None:
    """Tells for how long the event loop of an agent was blocked at most, as the tests printed it from the logs."""
    reports = chain.from_iterable(terminalreporter.stats.values())
    printed = chain.from_iterable(getattr(report, "capstdout", "").splitlines() for report in reports)
    longest = max((line for line in printed if BLOCKED in line), key=blocked_ms, default="")
    if longest:
        terminalreporter.write_line(f"The longest block of an event loop: {longest}")
