"""The kit for tests with real agent processes. Import all of it from here; its core is ``pyconsul.testing.processes``.

    def test_a_client_agent_sees_a_write(tmp_path):
        with whole_cluster(tmp_path, 1, acl_flags(), MANAGEMENT) as cluster:
            client = cluster.start_client(2)
            call_api(cluster.leader(), "PUT", "/v1/kv/a", b"1")
            wait_for("the client reads it", lambda: client.kv_get("a") == b"1")

plain servers       fixtures: ``one_server``, ``three_servers``; per module, ``shared_server``, ``shared_servers``
servers with flags  ``whole_cluster``; ``Cluster`` to change or start them one by one
elections           ``three_servers``, or ``failover=True``; all other clusters are patient with a starved server
client agents       ``Cluster.start_client``; ``new_client`` to change it first, or if it is not meant to join
any other layout    ``agent_at`` on an ``AddressBlock``, in ``closing_agents``
ACLs and TLS        ``acl_flags``, ``new_token``, ``create_certificates``
requests            ``call_api``, ``json_or_none``; ``AgentProcess.request`` for the status and the headers
commands            ``command_output``; ``run_command`` if it may fail; ``running`` for any program in the background
logs                ``wait_for_log``; ``AgentProcess.log`` only for what must not be there
faults              an agent's ``kill9`` and ``pause``; in tests/support, netns.py, wan.py, shifted_clock.py

Agents are forked where that is possible (processes_forking.py), so a cluster of its own costs a test little.
"""

import json
import os
import re
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Protocol

from pyconsul.testing.processes import (
    CLOCK,
    DEADLINE_S,
    HTTP_PORT,
    LOG_TAIL_LINES,
    POLL_EVERY_S,
    PYCONSUL,
    AddressBlock,
    AgentProcess,
    Response,
    WaitedTooLong,
    assert_never_blocked,
    request,
    sees,
    wait_for,
)
from tests.kit.processes_cluster import Cluster, synced_nodes, whole_cluster

__all__ = [
    "CLOCK", "HTTP_PORT", "LOG_TAIL_LINES", "MANAGEMENT", "POLL_EVERY_S", "PYCONSUL", "AddressBlock", "AgentProcess",
    "Cluster", "Response", "WaitedTooLong", "acl_flags", "agent_at", "call_api", "closing_agents", "command_output",
    "cpu_seconds", "create_certificates", "json_or_none", "memory_bytes", "new_token", "raft_stats", "request",
    "run_command", "running", "sees", "synced_nodes", "wait_for", "wait_for_log", "wait_until_healthy", "wan_members",
    "whole_cluster",
]  # fmt: skip

MANAGEMENT = "11111111-2222-3333-4444-555555555555"
"""The secret of the token that may do everything."""
TIMEOUT_SECONDS = 30.0


class HasLog(Protocol):
    """An agent, a container or another process whose output is kept."""

    def log(self) -> str: ...


def wait_for_log(
    source: HasLog | Path | Callable[[], str],
    *expected: str | re.Pattern[str],
    count: int = 1,
    deadline_s: float = DEADLINE_S,
) -> str:
    """Waits until a log has each text or pattern at least ``count`` times, and returns the whole log.

    Agents write their log from a thread, so a line can appear after the response to the request that caused it.
    Lines keep their order: to show that one is absent, wait for a later one, and search the result.

    ``source`` is a process, a file, or a function that reads the log. Raises WaitedTooLong.
    """
    assert expected, "nothing to wait for"
    log, missing = "", list(expected)

    def occurrences(each: str | re.Pattern[str]) -> int:
        return log.count(each) if isinstance(each, str) else len(each.findall(log))

    def has_all() -> bool:
        nonlocal log, missing
        if isinstance(source, Path):
            log = source.read_text(errors="replace")
        else:
            log = source() if callable(source) else source.log()
        missing = [each for each in expected if occurrences(each) < count]
        return not missing

    try:
        wait_for(f"the log of {getattr(source, 'name', 'the process')} has all expected lines", has_all, deadline_s)
    except WaitedTooLong as error:
        lines = [str(error), *(f"missing: {each!r}, found {occurrences(each)} of {count} times" for each in missing)]
        lines += ["--- the end of the log", *log.splitlines()[-LOG_TAIL_LINES:]]
        raise WaitedTooLong("\n".join(lines)) from None
    return log


def agent_at(
    name: str,
    address: str,
    folder: Path,
    *flags: str,
    prefix: Sequence[str] = (),
    program: Sequence[str] = PYCONSUL,
    token: str = "",
) -> AgentProcess:
    """An agent with a node name, addresses and a data directory, not started. ``program`` may be Consul, too."""
    agent = AgentProcess(name, address, folder, [], prefix, program)
    agent.arguments = [f"-node={name}", f"-data-dir={agent.data_dir}", f"-bind={address}", f"-client={address}", *flags]
    agent.token = token
    return agent


def acl_flags(**settings: str | bool) -> list[str]:
    """ACLs that deny by default, with MANAGEMENT as the agents' own token. ``settings``: keys of the block ``acl``."""
    keys = {"enabled": True, "default_policy": "deny", **settings}
    text = " ".join(f"{name} = {json.dumps(value)}" for name, value in keys.items())
    return ["-hcl", f'acl {{ {text} tokens {{ initial_management = "{MANAGEMENT}" agent = "{MANAGEMENT}" }} }}']


def new_token(agent: AgentProcess, name: str, rules: str, **policy: Any) -> str:
    """The secret of a new token, whose policy has this name, these rules and further fields."""
    call_api(agent, "PUT", "/v1/acl/policy", {"Name": name, "Rules": rules, **policy})
    return str(call_api(agent, "PUT", "/v1/acl/token", {"Policies": [{"Name": name}]})["SecretID"])


def create_certificates(folder: Path, *flags: str) -> Path:
    """Runs ``tls cert create`` in the folder with each string of flags, by default for a server and for a client.

    The folder and its CA are created if they are missing. Returns the folder.
    """
    folder.mkdir(exist_ok=True)
    commands = [] if (folder / "consul-agent-ca.pem").exists() else ["ca create"]
    commands += [f"cert create {each}" for each in flags or ("-server", "-client")]
    for command in commands:
        subprocess.run([*PYCONSUL, "tls", *command.split()], cwd=folder, check=True)
    return folder


def call_api(agent: AgentProcess, method: str, path: str, body: Any = None, token: str | None = None) -> Any:
    """The JSON response to a request that must succeed. A body that is not ``bytes`` is sent as JSON."""
    if not isinstance(body, bytes):
        body = b"" if body is None else json.dumps(body).encode()
    response = agent.request(method, path, body, TIMEOUT_SECONDS, token)
    assert response.status == 200, f"{method} {path} at {agent.name}: {response}"
    return response.json() if response.body else None


def json_or_none(agent: AgentProcess, path: str) -> Any:
    """The JSON response to a GET; None for any status but 200."""
    response = agent.request("GET", path)
    return response.json() if response.status == 200 else None


def raft_stats(agent: AgentProcess) -> dict[str, str]:
    return dict(call_api(agent, "GET", "/v1/agent/self")["Stats"]["raft"])


def wait_until_healthy(agent: AgentProcess, token: str | None = None) -> None:
    """Waits until autopilot calls all servers healthy. A new leader does not do so before its first update."""
    wait_for(
        f"{agent.name} calls all servers healthy",
        lambda: agent.request("GET", "/v1/operator/autopilot/health", token=token).status == 200,
    )


def wan_members(agent: AgentProcess) -> dict[str, int]:
    """Like ``AgentProcess.members``, for the WAN pool."""
    return {member["Name"]: member["Status"] for member in call_api(agent, "GET", "/v1/agent/members?wan=1")}


def command_output(agent: AgentProcess, *arguments: str) -> str:
    """The stdout of ``pyconsul ARGUMENTS`` against the agent. The command must succeed."""
    done = run_command(*arguments, address=agent.address)
    assert done.returncode == 0, done
    return done.stdout


@contextmanager
def running(command: Sequence[str], log: Path, user: str | None = None) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a program until the block is left. Its output is printed then, which pytest shows if the test fails."""
    with log.open("ab") as output:
        process = subprocess.Popen(command, stdout=output, stderr=output, stdin=subprocess.DEVNULL, user=user)
    try:
        yield process
    finally:
        process.terminate()
        try:
            process.wait(TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
        print(f"--- {command[0]}\n{log.read_text(errors='replace')[-4000:]}")


def memory_bytes(agent: AgentProcess, field: str = "VmRSS") -> int:
    """The resident memory, or another field of /proc/PID/status, such as its peak ``VmHWM``."""
    return int(Path(f"/proc/{agent.pid}/status").read_text().partition(f"{field}:")[2].split()[0]) * 1024


def cpu_seconds(agent: AgentProcess) -> float:
    """User and system time since its start."""
    fields = Path(f"/proc/{agent.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


@contextmanager
def closing_agents(agents: Sequence[AgentProcess]) -> Iterator[None]:
    """Kills the agents and prints the ends of their logs when the ``with`` block ends.

    Unless the block raised, it also asserts that no log shows a traceback or a long stall of the event loop.
    """
    try:
        yield
    finally:
        for agent in agents:
            agent.close()
            agent.show_log()
    for agent in agents:
        assert "Traceback (most recent call last)" not in agent.log()
    assert_never_blocked(agents)


def run_command(
    *arguments: str,
    address: str = "",
    prefix: Sequence[str] = (),
    program: Sequence[str] = PYCONSUL,
    deadline_s: float = 60.0,
) -> subprocess.CompletedProcess[str]:
    """Runs ``pyconsul ARGUMENTS``, against the agent at ``address`` if given.

    Returns the completed process, with its exit code and its captured output. A nonzero exit code does not raise.
    """
    environment = {name: value for name, value in os.environ.items() if not name.startswith("CONSUL_")}
    if address:
        environment["CONSUL_HTTP_ADDR"] = f"{address}:{HTTP_PORT}"
    return subprocess.run(
        [*prefix, *program, *arguments],
        env=environment,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=deadline_s,
        check=False,
    )
