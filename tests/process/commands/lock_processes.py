"""Starts ``pyconsul lock`` as a process, against the HTTP API over a store in memory."""

import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator

import pytest

from tests.kit.memory_thread import running_local_server


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    with running_local_server() as served:
        yield served


Start = Callable[..., subprocess.Popen[str]]


@pytest.fixture
def start(address: str) -> Iterator[Start]:
    """Starts ``pyconsul lock …`` in place of a shell that has run ``before``. All are ended with the test."""
    running: list[subprocess.Popen[str]] = []

    def launch(*words: str, before: str = "") -> subprocess.Popen[str]:
        environ = {**os.environ, "CONSUL_HTTP_ADDR": address, "SHELL": "/bin/sh"}
        process = subprocess.Popen(
            ["sh", "-c", f'{before} exec "$0" "$@"', sys.executable, "-m", "pyconsul_cli", "lock", *words],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            env=environ,
            start_new_session=True,
        )
        running.append(process)
        return process

    yield launch
    for process in running:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
        process.communicate()


def held(start: Start, key: str, *flags: str) -> subprocess.Popen[str]:
    """A process that holds the lock until it gets a line or a signal."""
    # The trap comes after the fork: a child that is not ``sleep`` yet would answer to it as well.
    process = start(
        *flags, key, "sleep 60 > /dev/null 2>&1 & trap 'echo got TERM; kill $!; exit 0' TERM; echo held; wait; wait"
    )
    assert process.stdout is not None
    line = ""
    while line != "held\n":
        line = process.stdout.readline()
        assert line, process.communicate()
    return process
