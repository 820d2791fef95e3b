"""The procedures of backups.md, while a program at a client agent keeps working."""

import re
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.kit.processes import (
    MANAGEMENT,
    PYCONSUL,
    AgentProcess,
    Cluster,
    call_api,
    running,
    wait_for,
    whole_cluster,
)
from tests.process.procedures.bystander import DNS, KINDS, LOCK, Bystander
from tests.support.procedure import Procedure

pytestmark = [pytest.mark.slow, pytest.mark.explore, pytest.mark.timeout(900)]

PAGE = "operate/backups.md"
DNS_TOKEN = "22222222-2222-3333-4444-555555555555"
ACLS = f'acl {{ enabled = true default_policy = "deny" tokens {{ agent = "{MANAGEMENT}" default = "{DNS_TOKEN}" }} }}'
FIRST_TOKEN = f'-hcl=acl {{ tokens {{ initial_management = "{MANAGEMENT}" }} }}'


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Three servers and a client agent with ACLs. backup.snap has the keys app/a and other, but not the bystander."""
    with whole_cluster(tmp_path, 3, ["-hcl", ACLS, FIRST_TOKEN], MANAGEMENT) as cluster:
        client = cluster.start_client(9)
        cluster.wait_until_whole()
        rules = 'node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }'
        call_api(client, "PUT", "/v1/acl/policy", {"Name": "dns", "Rules": rules})
        call_api(client, "PUT", "/v1/acl/token", {"SecretID": DNS_TOKEN, "Policies": [{"Name": "dns"}]})
        for key in ("app/a", "other"):
            client.kv_put(key, b"saved")
        with Procedure(PAGE, "Backup and restore", tmp_path) as page:
            page.run("save", at=client)
            assert "KVS" in page.run("inspect")
        yield cluster


def modify_index(agent: AgentProcess, key: str) -> int:
    return int(call_api(agent, "GET", f"/v1/kv/{key}")[0]["ModifyIndex"])


def test_a_restore_in_place_takes_back_only_what_came_after_the_snapshot(cluster: Cluster, tmp_path: Path) -> None:
    [client] = cluster.clients
    page = Procedure(PAGE, "Restore a snapshot", tmp_path)
    with page, Bystander(client, page, server=cluster.agents[0]) as bystander:
        client.kv_put("later", b"")
        before = modify_index(client, "later")
        bystander.allow(LOCK, "is gone, including newer sessions and their locks")
        bystander.allow(DNS, "after the snapshot are missing from DNS until their agents next sync")
        page.run("restore", at=client)
        assert (client.kv_get("app/a"), client.kv_get("later")) == (b"saved", None)
        page.says("Indexes keep rising")
        client.kv_put("later", b"")
        assert modify_index(client, "later") > before
    assert (LOCK, 0) in bystander.seen


def test_a_restore_into_a_new_cluster_brings_back_keys_and_tokens(cluster: Cluster, tmp_path: Path) -> None:
    [client] = cluster.clients
    server = cluster.agents[0]
    page = Procedure(PAGE, "Restore into a new cluster", tmp_path)
    with page, Bystander(client, page, server=server) as bystander:
        words = "Until the restore, DNS and writes fail or meet an empty store, and locks are lost"
        bystander.allow(KINDS, words, steps=(1, 2, 3, 4))
        bystander.step(1)
        page.says("Start the servers with empty data directories")
        for lost in cluster.agents:
            lost.kill9()
            shutil.rmtree(lost.data_dir)
            lost.arguments.remove(FIRST_TOKEN)
        for new in cluster.agents:
            new.start()
        cluster.leader()

        bystander.step(2)
        printed = wait_for("ACLs can be bootstrapped", lambda: page.run("pyconsul acl bootstrap", at=server))
        page.leave_out("secured/operator.token", because="this cluster was not made by pyconsul secure")
        page.environment["CONSUL_HTTP_TOKEN"] = re.findall(r"SecretID: +(\S+)", printed)[0]

        bystander.step(3)
        is_alive = re.compile(rf"{client.name} +\S+ +alive")
        wait_for("the client agent has joined", lambda: is_alive.search(page.run("members", at=server)), 180)

        bystander.step(4)
        page.run("restore", at=server)
        page.says("programs at the servers must register their services again")
        bystander.register(at=server)
        bystander.wait_until_served()

        bystander.step(5)
        page.says("with a token of the old cluster")
        page.environment["CONSUL_HTTP_TOKEN"] = MANAGEMENT
        page.run("save", at=server)
        assert client.kv_get("app/a") == b"saved"
        assert modify_index(client, "bystander/key") > 1_000_000
        cluster.wait_until_whole()


def test_one_prefix_comes_back_from_a_backup_without_any_interruption(cluster: Cluster, tmp_path: Path) -> None:
    """The temporary server shares its address with an agent that has the default ports."""
    [client] = cluster.clients
    call_api(client, "DELETE", "/v1/kv/app/?recurse")
    for key in ("app/new", "other"):
        client.kv_put(key, b"later")
    page = Procedure(PAGE, "Restore only some keys", tmp_path, {"127.0.0.1": client.address})
    with page, Bystander(client, page, server=cluster.agents[0]):
        _, *arguments = shlex.split(page.command("agent -dev").partition(">")[0])
        addresses = [f"-bind={client.address}", f"-client={client.address}"]
        with running([*PYCONSUL, *arguments, *addresses], tmp_path / "dev.log") as temporary:
            for words in ("ready", "restore", "export", "leave", "import"):
                page.run(words, at=client)
            wait_for("the temporary server has ended", lambda: temporary.poll() is not None)
    assert [client.kv_get(key) for key in ("app/a", "app/new", "other")] == [b"saved", b"later", b"later"]
