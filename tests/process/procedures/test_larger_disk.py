"""Moving a server's data as systemd.md says, while a program at a client agent keeps working."""

import re
import shlex
from pathlib import Path

import pytest

from tests.kit.processes import Cluster, call_api, running, wait_for
from tests.process.procedures.bystander import KINDS, WRITE, Bystander
from tests.support import netns
from tests.support.procedure import Procedure

pytestmark = [pytest.mark.slow, pytest.mark.explore, pytest.mark.timeout(900)]


def test_a_server_keeps_its_data_and_its_identity_on_a_new_disk(tmp_path: Path) -> None:
    """The server's host is a mount namespace, and the disk a directory."""
    if reason := netns.reason_against():
        pytest.skip(reason)
    disk, mnt, ready = tmp_path / "disk", tmp_path / "mnt", tmp_path / "ready"
    disk.mkdir()
    mnt.mkdir()
    hold_namespace = ["unshare", "--mount", "sh", "-c", f"touch {ready}; exec sleep infinity"]
    with running(hold_namespace, tmp_path / "host.log") as host, Cluster(tmp_path, 3, failover=True) as cluster:
        wait_for("the namespace exists", ready.exists)
        enter = ["nsenter", f"--target={host.pid}", "--mount"]
        server, client = cluster.agents[0], cluster.new_client(9)
        server.command = [*enter, *server.command]
        cluster.start()
        client.start()
        cluster.wait_until_whole()
        node_id = call_api(server, "GET", "/v1/agent/self")["Config"]["NodeID"]
        if cluster.leader() is not server:
            call_api(server, "POST", f"/v1/operator/raft/transfer-leader?id={node_id}")
        client.kv_put("kept", b"1")
        paths = {"/dev/sdb1": f"--bind {disk}", "/mnt": mnt, "/var/lib/private/pyconsul": server.data_dir}
        page = Procedure("operate/systemd.md", "Move the data to a larger disk", tmp_path, paths)

        def run_on_host(words: str) -> None:
            done = page.shell(f"{shlex.join(enter)} {page.command(words)}")
            assert done.returncode == 0, done

        with page, Bystander(client, page, server=server) as bystander:
            bystander.allow(WRITE, "writes in flight can fail", steps=(1, 2))
            bystander.allow(KINDS, "Programs at this server get no answers, and can lose their locks", [2], at=server)
            bystander.step(1)
            page.run("transfer-leader", at=server)

            bystander.step(2)
            run_on_host("mount /dev/sdb1 /mnt")
            page.command("systemctl stop")
            server.terminate()
            for words in ("cp ", "umount", "mv ", "mkdir", "mount /dev/sdb1 /var"):
                run_on_host(words)
            page.command("systemctl start")
            server.start()
            bystander.wait_until_served()

            bystander.step(4)
            is_healthy = re.compile(r"Healthy: +true\nFailure Tolerance: +1\n")
            wait_for("the server is healthy", lambda: is_healthy.match(page.run("autopilot state", at=client)))
            run_on_host("rm ")
        assert call_api(server, "GET", "/v1/agent/self")["Config"]["NodeID"] == node_id
        assert server.kv_get("kept", "stale") == b"1"
        assert (disk / "raft").is_dir() and not any(server.data_dir.iterdir())
    cluster.assert_no_tracebacks()
