"""Agents find each other by cloud auto-join."""

import os
import tarfile
from pathlib import Path

import pytest

from tests.kit.processes import Cluster, run_command, wait_for, wait_for_log
from tests.support import loopback_only
from tests.support.clouds import AWS_ENTRY, aws, cloud, run_instance

__all__ = ["aws", "cloud"]

pytestmark = pytest.mark.slow

SECRET = "s3cr3t"


def test_servers_form_a_cluster_without_revealing_cloud_credentials(aws, tmp_path: Path) -> None:
    entries = [
        f"exec=sh -c 'sleep 600' {SECRET}",
        f"exec=sh -c 'echo $0 >&2; exit 1' {SECRET}",
        f'provider=os password = "a {SECRET}"',
        f"provider=aws secret_access_key=a {SECRET}",
        f"{AWS_ENTRY} tag_key=role tag_value=server",
    ]
    with Cluster(tmp_path, 2, ["-log-level=trace", *(f"-retry-join={entry}" for entry in entries)]) as cluster:
        ec2, (first, second) = aws("ec2"), cluster.agents
        for agent in cluster.agents:
            run_instance(ec2, agent.address, "server")
            agent.start()
        wait_for("both vote", lambda: first.voters() == {first.name, second.name})
        wait_for_log(first, "discover-exec: sh: exit status 1", "Cannot discover address", "unknown provider os")

        archive = tmp_path / "debug"
        words = ("-capture=agent", "-capture=host", "-duration=10s", "-interval=5s", f"-output={archive}")
        assert run_command("debug", *words, address=first.address).returncode == 0
        with tarfile.open(f"{archive}.tar.gz") as files:
            told = [files.extractfile(each).read().decode() for each in files if each.isfile()]
        assert any("tag_value=server" in text for text in told)
        assert first.terminate() in (0, 1)  # while a lookup hangs
        assert not any(SECRET in text for text in (*told, first.log(), second.log()))


@pytest.mark.consensus
def test_exec_auto_join_works_for_lan_and_wan_but_not_through_the_join_endpoint(tmp_path: Path) -> None:
    with Cluster(tmp_path, 1) as cluster:
        cluster.start()
        [first] = cluster.agents
        first.kv_put("a", b"1")
        emptied = cluster.add(cluster.new_agent(2, [f"-retry-join=exec=echo {first.address}"]))
        remote = cluster.add(cluster.new_agent(3, ["-datacenter=dc2", f"-retry-join-wan=exec=echo {first.address}"]))
        emptied.start(wait=False)
        remote.start()
        wait_for("the second server has the data", lambda: emptied.kv_get("a", "stale") == b"1")
        wait_for_log(emptied, "Existing Raft peers reported by server")
        wait_for("dc2 is known", lambda: first.request("GET", "/v1/catalog/datacenters").json() == ["dc1", "dc2"])

        for entry in (f"exec=touch%20{tmp_path}/ran", "provider=aws"):
            assert first.request("PUT", f"/v1/agent/join/{entry}").status == 500
        assert not (tmp_path / "ran").exists() and "discover" not in first.log()
        refused = Path(os.environ[loopback_only.REFUSED])
        assert set(refused.read_text().split()) == {"ran", "provider=aws"}  # they were taken for host names
        refused.unlink()


def test_killing_the_agent_ends_its_running_auto_join_command(tmp_path: Path) -> None:
    os.mkfifo(fifo := tmp_path / "held")
    with Cluster(tmp_path, 1, [f"-retry-join=exec=sh -c 'sleep 600 > {fifo}; :'"], expect=3) as cluster:
        cluster.agents[0].start()
        with fifo.open() as held:
            cluster.agents[0].kill9()
            assert held.read() == ""  # its writer is gone
