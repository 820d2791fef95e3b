"""README's section "Secured", word for word, on three hosts; then new certificates and keys while keys are written."""

import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.kit.processes import AgentProcess, closing_agents, wait_for, wait_for_log
from tests.support import netns
from tests.support.paths import ROOT
from tests.support.tutorial import NODES, console_script

pytestmark = [pytest.mark.gate, pytest.mark.access_control]

README = ROOT / "README.md"
MARKER = "a-value-that-nobody-may-see"
CONTROL = "a-text-that-was-sent-in-clear"

SCP = """#!/bin/sh
# scp [-r] SOURCE root@HOST:/FOLDER; the hosts' file systems are folders here
[ "$1" = -r ] && shift
to=${2#root@}
mkdir -p "$HOSTS/${to%%:*}${to#*:}"
exec cp -r "$1" "$HOSTS/${to%%:*}${to#*:}"
"""

WRITER = """
import http.client, ssl, sys, threading
marker, authority, token, *addresses = sys.argv[1:]
stop = threading.Event()
threading.Thread(target=lambda: (sys.stdin.read(), stop.set())).start()
context = ssl.create_default_context(cafile=authority)
count = 0
while not stop.is_set():
    link = http.client.HTTPSConnection(addresses[count % 3], 8501, context=context, timeout=60)
    link.request("PUT", f"/v1/kv/n/{count}", marker, {"X-Consul-Token": token})
    answer = link.getresponse()
    said = answer.status, answer.read().strip()
    link.close()
    if said != (200, b"true"):
        sys.exit(f"write {count}: {said}")
    count += 1
print(count)
"""

LISTENER = """
import json, socket, sys, threading
texts = [text.encode() for text in sys.argv[1:]]
found, packets = dict.fromkeys(sys.argv[1:], 0), 0
link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
link.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 24)
link.settimeout(0.1)
stop = threading.Event()
threading.Thread(target=lambda: (sys.stdin.read(), stop.set())).start()
print("listening", flush=True)
while not stop.is_set():
    try:
        data = link.recv(65536)
    except TimeoutError:
        continue
    packets += 1
    for text in texts:
        found[text.decode()] += text in data
print(json.dumps([packets, found]))
"""


class Operator:
    """A shell on one of the hosts' network, in a folder that is empty at first."""

    def __init__(self, folder: Path, namespace: str) -> None:
        self.folder = folder
        self.hosts = folder.parent / "hosts"
        programs = folder.parent / "bin"
        for each in (folder, self.hosts, programs):
            each.mkdir()
        (programs / "scp").write_text(SCP)
        (programs / "scp").chmod(0o755)
        (programs / "pyconsul").symlink_to(console_script()[0])
        self.prefix = [*netns.in_namespace(namespace), "setpriv", "--pdeathsig=KILL"]
        own = {name: text for name, text in os.environ.items() if not name.startswith("CONSUL_")}
        self.environ = {**own, "PATH": f"{programs}:{os.environ['PATH']}", "HOSTS": str(self.hosts)}

    def run(self, script: str) -> subprocess.CompletedProcess[str]:
        command = [*self.prefix, "bash", "-ec", script]
        return subprocess.run(
            command, cwd=self.folder, env=self.environ, capture_output=True, text=True, timeout=60, check=False
        )

    def succeed(self, script: str) -> str:
        done = self.run(script)
        assert done.returncode == 0, f"{script}: {done}"
        return done.stdout

    def copy(self, said: str) -> None:
        """Runs the lines that ``pyconsul secure`` has printed."""
        lines = re.findall(r"^    (scp .*)$", said, re.MULTILINE)
        assert all(f"root@{address}:" in "".join(lines) for address in netns.ADDRESSES)
        self.succeed("\n".join(lines))

    @contextmanager
    def beside(self, script: str, *arguments: str, namespace: str = "") -> Iterator[subprocess.Popen[str]]:
        """A Python program that runs meanwhile, and ends when its standard input does."""
        prefix = netns.in_namespace(namespace) if namespace else self.prefix
        command = [*prefix, sys.executable, "-c", script, *arguments]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
            try:
                yield process
            finally:
                process.kill()


def result(process: subprocess.Popen[str]) -> str:
    said, _ = process.communicate(timeout=60)
    assert process.returncode == 0
    return said


def agents_of(operator: Operator, namespaces: Sequence[str]) -> list[AgentProcess]:
    """As the service starts them: in the folder with their configuration."""
    agents = []
    for name, namespace, address in zip(NODES, namespaces, netns.ADDRESSES, strict=True):
        host = operator.hosts / address
        prefix = [*netns.in_namespace(namespace), "setpriv", "--pdeathsig=KILL", "env", "-C", f"{host}/etc/pyconsul.d"]
        agent = AgentProcess(name, address, host, [], prefix, console_script())
        agent.arguments = ["-config-dir=.", f"-data-dir={agent.data_dir}"]
        agents.append(agent)
    return agents


@pytest.mark.slow
def test_a_cluster_secured_as_documented_renews_its_certificates_under_load(tmp_path: Path) -> None:
    if reason := netns.reason_against():
        pytest.skip(reason)
    section = README.read_text().partition("\n## Secured\n")[2].partition("\n## ")[0]
    make, use = re.findall(r"^```\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)
    with netns.three_hosts() as namespaces:
        operator = Operator(tmp_path / "operator", namespaces[2])
        said = operator.succeed(make)
        operator.copy(said)
        agents = agents_of(operator, namespaces)
        with closing_agents(agents):
            for agent in agents:
                agent.start(wait=False)
            wait_for(
                "all vote", lambda: operator.run(f"{use}pyconsul operator raft list-peers").stdout.count("true") == 3
            )
            said = operator.succeed(use)
            assert [name for name in NODES if f"\n{name} " in said] == list(NODES)
            assert said.endswith("Checked docker1, docker2, docker3.\nNo problems found.\n")
            refused = operator.run(". secured/use.sh; unset CONSUL_HTTP_TOKEN_FILE; pyconsul kv get x")
            assert refused.returncode == 1 and "Permission denied" in refused.stderr
            replace_all_while_written(operator, namespaces[0])
            agents[2].kill9()
            assert_nobody_is_locked_out(operator)


def replace_all_while_written(operator: Operator, namespace: str) -> None:
    """No write fails, and nothing can be read on the way."""
    token = (operator.folder / "secured/operator.token").read_text().strip()
    switch = namespace.rpartition("h")[0] + "sw"
    written = [MARKER, str(operator.folder / "secured/ca.pem"), token, *netns.ADDRESSES]
    with (
        operator.beside(LISTENER, MARKER, token, *NODES, CONTROL, namespace=switch) as listener,
        operator.beside(WRITER, *written) as writer,
    ):
        assert listener.stdout is not None and listener.stdout.readline() == "listening\n"
        operator.succeed(f"echo {CONTROL} > /dev/udp/{netns.ADDRESSES[0]}/9")
        before = certificates(operator)
        operator.copy(operator.succeed("pyconsul secure secured -renew"))
        wait_for("all agents have new certificates", lambda: not before & certificates(operator))
        operator.copy(operator.succeed("pyconsul secure secured -rotate"))
        count = int(result(writer))
        packets, found = json.loads(result(listener))
    keys = operator.succeed(". secured/use.sh; pyconsul kv get -keys n/").split()
    assert len(keys) == count > 0
    assert packets > count
    assert found == {MARKER: 0, token: 0, **dict.fromkeys(NODES, 0), CONTROL: found[CONTROL]} and found[CONTROL]
    assert "No problems found." in operator.succeed(". secured/use.sh; pyconsul doctor")


def assert_nobody_is_locked_out(operator: Operator) -> None:
    """A new gossip key has to wait until docker3 is back."""
    use = ". secured/use.sh; pyconsul"
    wait_for("docker3 is missed", lambda: re.search("docker3 .* (failed|left) ", operator.run(f"{use} members").stdout))
    before = (operator.folder / "secured/cluster.json").read_text()
    refused = operator.run("pyconsul secure secured -rotate")
    assert refused.returncode == 1 and refused.stderr.startswith("docker3 does not run, and would be locked out")
    assert (operator.folder / "secured/cluster.json").read_text() == before
    found = operator.run(f"{use} doctor")
    assert found.returncode == 2 and found.stdout.startswith("1. The server docker3 has "), found
    assert "\n2. " not in found.stdout


def certificates(operator: Operator) -> set[str]:
    """Those that the agents show for HTTPS."""
    script = "import ssl, sys; print(*(ssl.get_server_certificate((a, 8501)) for a in sys.argv[1:]), sep='|')"
    return set(operator.succeed(f'"{sys.executable}" -c "{script}" {" ".join(netns.ADDRESSES)}').split("|"))


@pytest.mark.slow
def test_a_client_agent_joins_a_local_cluster_started_by_cluster_up_secure(
    tmp_path: Path, own_network: list[str]
) -> None:
    log, program = tmp_path / "log", console_script()[0]
    command = [*own_network, program, "cluster", "up"]
    with log.open("w") as said:
        cluster = subprocess.Popen([*command, "-secure", "-n=2"], cwd=tmp_path, stdout=said, stderr=said)
    folder = tmp_path / "pyconsul-cluster/secured"

    def run(script: str) -> subprocess.CompletedProcess[str]:
        asked = [*own_network, "bash", "-ec", f". {folder}/use.sh; {program} {script}"]
        return subprocess.run(asked, capture_output=True, text=True, timeout=60, check=False)

    try:
        wait_for_log(log, "Ctrl-C stops all agents")
        made = run(f"secure {folder} -client web1=127.0.0.9")
        assert made.returncode == 0, made
        client = AgentProcess("web1", "127.0.0.9", tmp_path, [], own_network)  # started anywhere, as without systemd
        client.arguments = [
            f"-config-dir={folder}/web1/etc/pyconsul.d",
            f"-data-dir={client.data_dir}",
            "-retry-interval=1s",
        ]
        with closing_agents([client]):
            client.start(wait=False)
            wait_for("the client agent is registered", lambda: "web1 " in run("catalog nodes").stdout)
            done = run("doctor")
            note, _, rest = done.stdout.rpartition("\n\n")
            assert (done.returncode, rest) == (0, "Checked node1, node2, web1.\nNo problems found.\n"), done
            assert "for up to 30 days" in note and "Every token that may write the key" in note
    finally:
        cluster.send_signal(signal.SIGINT)
        cluster.wait(60)
    wait_for_log(log, "This token may do everything.")
