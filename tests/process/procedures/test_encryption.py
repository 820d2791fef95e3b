"""The procedures of docs/operate/tls.md."""

import itertools
import re
import shutil
import threading
from pathlib import Path

import pytest

from tests.kit.processes import AgentProcess, call_api, create_certificates, wait_for, wait_for_log
from tests.process.procedures.bystander import Bystander
from tests.process.procedures.configured_cluster import ConfiguredCluster, configured_cluster
from tests.support.procedure import Procedure

pytestmark = [pytest.mark.access_control, pytest.mark.slow, pytest.mark.timeout(900)]

PAGE = "operate/tls.md"
CA = "consul-agent-ca.pem"


def test_tls_is_enabled_and_its_ca_replaced_without_interruption(tmp_path: Path) -> None:
    files = create_certificates(tmp_path / "tls")
    # The servers reconnect at each step. Beside other tests, the handshakes can outlast the default election timeout.
    with configured_cluster(tmp_path, failover=False) as cluster:
        with (
            Procedure(PAGE, "TLS between agents", tmp_path, {"/etc/consul": files}) as page,
            cluster.bystander(page) as bystander,
        ):
            with Writers(cluster.agents) as writers:
                enable_tls(cluster, page, bystander, writers)
            assert not [each for each in writers.failed if "EOF" in each], "a connection was closed too early"
            for server in cluster.agents:
                assert writers.confirmed <= set(call_api(server, "GET", "/v1/kv/load/?keys&consistent"))
        with (
            Procedure(PAGE, "Rotate certificates or the CA", tmp_path) as page,
            cluster.bystander(page) as bystander,
        ):
            replace_ca(cluster, page, bystander, files)


def enable_tls(cluster: ConfiguredCluster, page: Procedure, bystander: Bystander, writers: Writers) -> None:
    plaintext = cluster.new_client(10)
    plaintext.start()
    wait_for("an agent without TLS is served", lambda: plaintext.kv_get("bystander/key"))
    lines = page.configuration().splitlines()
    left_out = {"verify_incoming", "verify_outgoing", "verify_server_hostname"}
    for step, settings in enumerate([(), ("verify_outgoing", "verify_server_hostname"), ("verify_incoming",)], 1):
        bystander.step(step)
        left_out -= {page.span(setting) for setting in settings}
        text = "\n".join(line for line in lines if line.split()[0] not in left_out)
        for agent in cluster.everyone:
            cluster.configure(agent, text.replace("dc1-server", "dc1-client") if agent is cluster.client else text)
            page.run("reload", agent)
            writers.wait_for_more()
    wait_for("the agent without TLS is refused", lambda: plaintext.request("GET", "/v1/kv/a").status == 500)
    wait_for_log(lambda: "".join(server.log() for server in cluster.agents), "verify_incoming is set")
    plaintext.terminate()


def replace_ca(cluster: ConfiguredCluster, page: Procedure, bystander: Bystander, files: Path) -> None:
    new = create_certificates(files.with_name("new"))
    old_ca, new_ca = (files / CA).read_text(), (new / CA).read_text()
    page.leave_out("systemctl reload", because="it only sends SIGHUP")
    page.leave_out("pyconsul tls cert create", because="create_certificates runs it, for the new CA")

    def reload_all() -> None:
        for agent in cluster.everyone:
            page.run("pyconsul reload", agent)

    bystander.step(1)
    page.says("Append the new CA's certificate")
    (files / CA).write_text(old_ca + new_ca)
    reload_all()
    bystander.step(2)
    page.says("Install certificates that the new CA has signed")
    for file in new.glob("dc1-*.pem"):
        shutil.copy(file, files)
    reload_all()
    bystander.step(3)
    page.says("Remove the old CA")
    (files / CA).write_text(new_ca)
    reload_all()
    newcomer = cluster.new_client(11, [f"-config-dir={cluster.folder / cluster.client.name}"])
    newcomer.start()
    wait_for("an agent that knows only the new CA is served", lambda: newcomer.kv_get("bystander/key"))


@pytest.mark.explore
def test_gossip_is_encrypted_and_its_key_rotated_with_only_the_documented_interruptions(tmp_path: Path) -> None:
    with configured_cluster(tmp_path) as cluster:
        with Procedure(PAGE, "Gossip encryption", tmp_path) as page, cluster.bystander(page) as bystander:
            keys = {"OLD_KEY": page.run("keygen").strip(), "NEW_KEY": page.run("keygen").strip()}
            encrypt_gossip(cluster, page, bystander, keys["OLD_KEY"])
        with Procedure(PAGE, "Rotate the gossip key", tmp_path, keys) as page, cluster.bystander(page):
            page.run("-install", cluster.client)
            assert f"{keys['NEW_KEY']} [4/4]" in page.run("-list", cluster.client)
            page.run("-use", cluster.client)
            page.run("-remove", cluster.client)
            assert set(re.findall(r"(\S+) \[\d", page.run("-list", cluster.client))) == {keys["NEW_KEY"]}
            cluster.wait_until_whole()


def encrypt_gossip(cluster: ConfiguredCluster, page: Procedure, bystander: Bystander, key: str) -> None:
    """Each step has a file, which overrides those of earlier steps."""
    for step, directions in enumerate([("incoming", "outgoing"), ("outgoing",), ("incoming",)], 1):
        bystander.step(step)
        settings = [f'encrypt = "{key}"', *(page.span(f"encrypt_verify_{each}") for each in directions)]
        for agent in cluster.everyone:
            cluster.configure(agent, "\n".join(settings), f"{step}.hcl")
        cluster.rolling_restart(bystander)
    plaintext = cluster.new_client(10)
    plaintext.start()
    for agent in cluster.everyone:
        assert plaintext.request("PUT", f"/v1/agent/join/{agent.address}").status == 500
    plaintext.terminate()


class Writers:
    """One client for each agent, that writes one key after the other."""

    def __init__(self, agents: list[AgentProcess]) -> None:
        self.confirmed: set[str] = set()
        self.failed: list[str] = []
        self._counts = dict.fromkeys((agent.name for agent in agents), 0)
        self._end = threading.Event()
        self._threads = [threading.Thread(target=self._write, args=(agent,)) for agent in agents]

    def _write(self, agent: AgentProcess) -> None:
        for number in itertools.count():
            if self._end.is_set():
                return
            key = f"load/{agent.name}-{number}"
            answer = agent.request("PUT", f"/v1/kv/{key}", b"x", timeout_s=60)
            if answer.status == 200:
                self.confirmed.add(key)
                self._counts[agent.name] += 1
            else:
                self.failed.append(f"{key}: {answer.body!r}")

    def wait_for_more(self) -> None:
        """Until some more writes through each agent are confirmed."""
        before = dict(self._counts)
        wait_for("writes go on", lambda: all(count > before[name] + 20 for name, count in self._counts.items()))

    def __enter__(self) -> Writers:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._end.set()
        for thread in self._threads:
            thread.join()
        print(f"{len(self.confirmed)} writes confirmed, {len(self.failed)} failed: {self.failed[:10]}")
