"""Signals that must do no harm to a command."""

import os
import signal
import subprocess
import sys

from tests.unit.cli.canned_agent import CannedAgent


def test_a_command_survives_harmless_signals_without_making_its_child_ignore_them(agent: CannedAgent) -> None:
    """Not even if the command has inherited an ignored signal."""
    agent.says("GET /v1/status/leader", "127.0.0.1:8300")
    agent.says("GET /v1/kv/a", [{"Key": "a"}])
    handler = "for name in USR1 USR2 ALRM; do kill -$name $PPID; done; kill -USR1 $$"
    command = ["/bin/sh", "-c", 'trap "" USR1; exec "$@"', "sh", sys.executable, "-m", "pyconsul_cli"]
    done = subprocess.run(
        [*command, "watch", "-type=key", "-key=a", handler],
        env={**os.environ, **agent.environ, "SHELL": "/bin/sh"},
        capture_output=True,
        timeout=60,
        check=False,
    )
    assert (done.returncode, done.stderr) == (1, b"Error executing handler: signal: user defined signal 1\n")


WORK = """
import os, signal, sys
from pyconsul_cli.signals import outlasting_the_terminal
with outlasting_the_terminal():
    print("begun", flush=True)
    sys.stdin.read()
    print("to a terminal that is gone", flush=True)
    try:
        signal.raise_signal(signal.SIGTERM)
    except KeyboardInterrupt:
        sys.exit(7)
"""


def test_code_shielded_from_terminal_hangup_keeps_running_but_is_interrupted_by_sigterm() -> None:
    ours, theirs = os.openpty()
    with subprocess.Popen([sys.executable, "-c", WORK], stdin=subprocess.PIPE, stdout=theirs) as child:
        os.close(theirs)
        with os.fdopen(ours, "rb") as terminal:
            assert terminal.readline().strip() == b"begun"
        child.send_signal(signal.SIGHUP)
    assert child.returncode == 7
