"""Signals that Consul survives do no harm to agents and commands, and SIGUSR1 makes an agent write its metrics."""

import os
import signal
import subprocess
import sys
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest

from pyconsul_cli.signals import HARMLESS
from tests.kit.processes import PYCONSUL, AgentProcess, Cluster, wait_for, wait_for_log

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")]


def harmless() -> list[int]:
    return [*(getattr(signal, name) for name in HARMLESS), signal.SIGRTMIN + 1, signal.SIGRTMAX]


def has(status: str, field: str, number: int) -> bool:
    """Whether a signal is in a mask of /proc/PID/status."""
    return bool(int(status.partition(f"{field}:")[2].split()[0], 16) >> (number - 1) & 1)


def bombard(pid: int) -> None:
    """Sends all of them, from the first moment at which the program runs."""
    wait_for("it has begun", lambda: has(Path(f"/proc/{pid}/status").read_text(), "SigCgt", signal.SIGRTMAX))
    for number in (*harmless(), signal.SIGPIPE, signal.SIGXFSZ):
        os.kill(pid, number)


def log_after_sigusr1(agent: AgentProcess) -> str:
    agent.signal(signal.SIGUSR1)
    return agent.log()


def test_agents_and_commands_survive_harmless_signals_without_making_children_ignore_them(tmp_path: Path) -> None:
    def note(name: str) -> str:
        return f"cat /proc/self/status > {tmp_path}/{name}.new; mv {tmp_path}/{name}.new {tmp_path}/{name}"

    watch = f'-hcl=watches = [{{ type = "event", args = ["sh", "-c", "{note("configured")}"] }}]'
    with Cluster(tmp_path, 1) as cluster, ExitStack() as stack:
        agents = [cluster.agents[0], cluster.new_client(2, [watch])]
        for agent in agents:
            agent.start(wait=False)
            bombard(agent.pid)
        cluster.wait_until_whole()
        environ = {**os.environ, "CONSUL_HTTP_ADDR": agents[0].http_url}
        commands = []
        for words in (
            ["monitor"],
            ["watch", "-type=nodes", note("watch")],
            ["lock", "a", f"{note('lock')}; sleep 600"],
        ):
            commands.append(stack.enter_context(subprocess.Popen([*PYCONSUL, *words], env=environ)))
            stack.callback(commands[-1].terminate)
            bombard(commands[-1].pid)
        for name in ("configured", "watch", "lock"):
            status = wait_for(f"the child of {name} has run", (tmp_path / name).read_text)
            assert not [number for number in (*harmless(), signal.SIGPIPE) if has(status, "SigIgn", number)]
        for pid in (*(agent.pid for agent in agents), *(command.pid for command in commands)):
            bombard(pid)
        for agent in agents:
            wait_for_log(partial(log_after_sigusr1, agent), " UTC][G] 'consul.runtime.")
        assert [command.poll() for command in commands] == [None] * 3
        assert agents[1].request("GET", "/v1/kv/a/.lock").json()[0]["Session"]
    cluster.assert_no_tracebacks()
