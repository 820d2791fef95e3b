"""The programs in docs/examples do what they say, with nothing but the exported names."""

import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from importlib import import_module

import pytest

from tests.support.paths import ROOT

EXAMPLES = ROOT / "docs" / "examples"


@pytest.mark.parametrize("package", ["pyconsul", "pyconsul.gossip", "pyconsul.raft", "pyconsul.testing"])
def test_every_exported_name_can_be_imported(package: str) -> None:
    module = import_module(package)
    assert [name for name in module.__all__ if not hasattr(module, name)] == []
    assert not hasattr(module, "no_such_name")


@pytest.mark.consensus
def test_the_counter_survives_the_crash_of_its_leader() -> None:
    output = subprocess.check_output([sys.executable, EXAMPLES / "replicated_counter.py"], text=True)
    first, second = output.splitlines()
    crashed = re.fullmatch(r"leader (\w): a=3 b=3 c=3", first)[1]
    one, other = sorted({"a", "b", "c"} - {crashed})
    assert re.fullmatch(f"leader [{one}{other}]: {one}=7 {other}=7", second)


@pytest.fixture
def peer() -> Iterator[Callable[..., subprocess.Popen]]:
    with ExitStack() as stack:

        def start(*arguments: str) -> subprocess.Popen:
            command = [sys.executable, EXAMPLES / "gossip_peer.py", *arguments]
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
            stack.enter_context(process)
            stack.callback(process.kill)
            return process

        yield start


def line_of(process: subprocess.Popen, prefix: str) -> str:
    """The rest of its next line that begins so."""
    for line in process.stdout:
        if line.startswith(prefix):
            return line.removeprefix(prefix).strip()
    pytest.fail(f"it ended before it printed {prefix!r}")


def test_peers_join_exchange_an_event_and_leave(peer: Callable[..., subprocess.Popen]) -> None:
    first = peer("first")
    second = peer("second", line_of(first, "listening:"))
    line_of(first, "member-join: second")
    second.stdin.write("deploy v2\n")
    assert line_of(first, "message:") == "deploy v2"
    second.stdin.close()
    assert line_of(first, "member-") == "leave: second"
    assert second.wait() == 0
