"""Starts the agents of tests by forking a process that has their modules: imports are most of what a start costs.

Such an agent is a child of the test process like any other, with the current environment and working directory.
A new interpreter is still started

- for any command but ``PYCONSUL`` itself: the installed program, a release, or one with a prefix such as ``env``;
- if the test has changed one of Python's own variables, or gives the agent a stdin;
- under coverage, on other systems than Linux, and with PYCONSUL_TEST_NO_FORK=1.
"""

import ctypes
import json
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import cycle
from pathlib import Path
from typing import IO, Any

import pytest

from pyconsul.testing.processes import PYCONSUL, AgentProcess

PR_SET_CHILD_SUBREAPER = 36
NO_FORK = ("PYCONSUL_TEST_NO_FORK", "COVERAGE_PROCESS_CONFIG", "COVERAGE_PROCESS_START")


@contextmanager
def adopting_orphans() -> Iterator[None]:
    """Descendants whose parent exits meanwhile become children of this process."""
    prctl = ctypes.CDLL(None, use_errno=True).prctl
    if prctl(PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(1)) != 0:
        raise OSError(ctypes.get_errno(), "cannot become a subreaper: set PYCONSUL_TEST_NO_FORK=1")
    try:
        yield
    finally:
        prctl(PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(0))


class ForkServer:
    """A process of processes_fork_server.py, which starts at the first use."""

    def __init__(self) -> None:
        self._process: subprocess.Popen[bytes] | None = None

    def fork(self, arguments: Sequence[str], folder: Path, outputs: Sequence[int]) -> int:
        """The ID of a new child of this process."""
        request = json.dumps([arguments, folder, dict(os.environ)], default=os.fspath).encode()
        try:
            if self._process is None:
                self._start()
            with adopting_orphans():
                socket.send_fds(self._socket, [request], outputs)
                return int(self._receive())
        except BaseException:
            self.stop()  # after a test's timeout, the next request would get this one's response
            raise

    def _start(self) -> None:
        self._socket, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        command = [sys.executable, "-P", Path(__file__).with_name("processes_fork_server.py")]
        with theirs:
            self._process = subprocess.Popen(command, stdin=theirs, stdout=subprocess.DEVNULL)
        self._receive()

    def _receive(self) -> bytes:
        if response := self._socket.recv(32):
            return response
        raise RuntimeError("the fork server has ended: see stderr, or set PYCONSUL_TEST_NO_FORK=1")

    def stop(self) -> None:
        if self._process is not None:
            self._socket.close()
            self._process.kill()
            self._process.wait()
            self._process = None


class ForkedProcess(subprocess.Popen[bytes]):
    """A ``Popen`` for a child that exists already."""

    def __init__(self, command: Sequence[str], pid: int) -> None:
        super().__init__(command)
        self.pid, self._child_created = pid, True

    def _execute_child(self, *_: Any) -> None:
        """This is where ``Popen`` would start one."""


def python_variables() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if name.startswith("PYTHON")}


SERVERS = (ForkServer(), ForkServer())
"""They take turns. Forks share their seed of ``hash``, and with one seed a cluster would hide reliance on set order."""
_turns, _lock, _python_variables = cycle(SERVERS), threading.Lock(), python_variables()


def can_fork() -> bool:
    return sys.platform == "linux" and not any(map(os.getenv, NO_FORK)) and python_variables() == _python_variables


def popen(
    command: Sequence[str], *, stdin: int, stdout: IO[bytes], stderr: IO[bytes], cwd: Path | None = None
) -> subprocess.Popen[bytes]:
    """``subprocess.Popen``, by a fork where that is possible."""
    program, arguments = tuple(command[: len(PYCONSUL)]), command[len(PYCONSUL) :]
    if program != PYCONSUL or stdin != subprocess.DEVNULL or not can_fork():
        return subprocess.Popen(command, stdin=stdin, stdout=stdout, stderr=stderr, cwd=cwd)
    with _lock:
        pid = next(_turns).fork(arguments, Path.cwd() / (cwd or ""), [stdout.fileno(), stderr.fileno()])
    return ForkedProcess(command, pid)


@pytest.fixture(scope="session", autouse=True)
def forked_agents() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(AgentProcess, "_popen", staticmethod(popen))
        yield
    for server in SERVERS:
        server.stop()
