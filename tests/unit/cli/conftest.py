"""Fixtures for command lines run in this process."""

import contextlib
import os
import pty
import tempfile
import termios
import threading
import tty
from collections.abc import Iterator, Mapping

import pytest

from pyconsul_cli.command import Io
from pyconsul_cli.main import main
from tests.kit.memory_thread import running_local_server
from tests.unit.cli.canned_agent import AtTerminal, CannedAgent, Run


@pytest.fixture
def run() -> Run:
    def run_line(*argv: str, stdin: bytes = b"", environ: Mapping[str, str] | None = None) -> tuple[int, str, str]:
        with tempfile.TemporaryFile() as given, tempfile.TemporaryFile() as out, tempfile.TemporaryFile() as err:
            given.write(stdin)
            given.seek(0)
            code = main(list(argv), Io(given, out, err), {"PATH": "/usr/bin:/bin", **(environ or {})})
            texts = []
            for stream in (out, err):
                stream.seek(0)
                texts.append(stream.read().decode("utf-8", "backslashreplace"))
        return code, texts[0], texts[1]

    return run_line


@pytest.fixture
def at_terminal() -> AtTerminal:
    """Runs a command line on a pseudo-terminal."""

    def run_line(
        *argv: str, typed: bytes = b"", columns: int = 80, environ: Mapping[str, str] | None = None
    ) -> tuple[int, str]:
        try:
            screen, side = pty.openpty()
        except OSError as error:
            pytest.skip(f"there are no pseudo-terminals here: {error}")
        tty.setraw(side)
        termios.tcsetwinsize(side, (24, columns))
        shown = bytearray()

        def watch() -> None:
            with contextlib.suppress(OSError):  # the other side is closed
                while data := os.read(screen, 65536):
                    shown.extend(data)

        watcher = threading.Thread(target=watch)
        watcher.start()
        os.write(screen, typed)
        with os.fdopen(side, "r+b", buffering=0) as terminal:
            code = main(list(argv), Io(terminal, terminal, terminal), {"TERM": "dumb", **(environ or {})})
        watcher.join()
        os.close(screen)
        return code, shown.decode()

    return run_line


@pytest.fixture
def agent() -> Iterator[CannedAgent]:
    canned = CannedAgent()
    yield canned
    canned.close()


@pytest.fixture
def closed(agent: CannedAgent) -> CannedAgent:
    """An agent at which ``doctor`` finds no problem."""
    own = {"Member": {"Name": "a"}, "DebugConfig": {}, "Stats": {"serf_lan": {"encrypted": "false"}}}
    agent.says("GET /v1/agent/self", own)
    agent.says("GET /v1/agent/members", [])
    agent.says("GET /v1/health/state/critical", [])
    agent.says("GET /v1/operator/autopilot/health", {"Servers": []}, 429)
    return agent


@pytest.fixture
def environ() -> Iterator[dict[str, str]]:
    with running_local_server() as address:
        yield {"CONSUL_HTTP_ADDR": address}
