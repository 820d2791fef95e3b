"""SIGTERM or SIGHUP while a command writes a snapshot to a file."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from pyconsul.testing.local_thread import running_in_thread

TERMINATED_BEFORE_RENAME = """
import signal, sys
from pyconsul_cli import atomic_file, main

number = signal.Signals[sys.argv.pop(1)]
signal.signal(number, signal.Handlers[sys.argv.pop(1)])
atomic_file.sync_to_disk = lambda descriptor: signal.raise_signal(number)
sys.exit(main.main())
"""


@pytest.mark.parametrize("command", ["save a.snap", "agent -interval=0"])
@pytest.mark.parametrize("name", ["SIGTERM", "SIGHUP"])
@pytest.mark.parametrize(("handler", "suffixes"), [("SIG_DFL", []), ("SIG_IGN", [".snap"])])
def test_terminating_signal_leaves_no_temporary_file_and_stays_ignored_if_the_caller_ignores_it(
    tmp_path: Path, command: str, name: str, handler: str, suffixes: list[str]
) -> None:
    with running_in_thread() as site:
        line = [sys.executable, "-c", TERMINATED_BEFORE_RENAME, name, handler, "snapshot", *command.split()]
        environ = {**os.environ, "CONSUL_HTTP_ADDR": site.address}
        done = subprocess.run(line, cwd=tmp_path, env=environ, capture_output=True, timeout=60, check=False)
    assert [file.suffix for file in tmp_path.iterdir()] == suffixes
    code = 0 if handler == "SIG_IGN" else 128 + signal.Signals[name]
    assert done.returncode == code and b"Traceback" not in done.stderr
