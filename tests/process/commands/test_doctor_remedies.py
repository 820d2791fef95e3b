"""Each command that ``doctor`` prints is run as printed: the problem must end, and the data must stay.

Certificates, and what ``secure`` prints, are in tests/process/procedures/test_secured_cluster.py.
"""

import json
import re
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from pyconsul_cli.commands.keygen import new_key
from tests.kit.processes import (
    MANAGEMENT,
    AgentProcess,
    Cluster,
    acl_flags,
    agent_at,
    call_api,
    closing_agents,
    new_token,
    run_command,
    wait_for,
    whole_cluster,
)
from tests.process.servers import key_dropping_agent
from tests.support import netns
from tests.support.procedure import Procedure

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

DEADLINE_SECONDS = 120
KEY, OTHER_KEY = new_key(), new_key()
UNKNOWN = "99999999-2222-3333-4444-555555555555"
DNS_RULES = 'node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }'


def pyconsul(agent: AgentProcess, *words: str) -> tuple[int, str]:
    """Runs a command on the agent's host."""
    prefix = ["env", f"CONSUL_HTTP_TOKEN={agent.token}", *agent.command[:-4]]
    done = run_command(*words, address=agent.address, prefix=prefix)
    return done.returncode, done.stdout + done.stderr


def diagnosis(agent: AgentProcess, problem: str) -> str:
    """Waits until ``doctor`` names the problem, and returns what it says from there on."""

    def said() -> str:
        output = pyconsul(agent, "doctor")[1]
        assert problem in output, output
        return output[output.index(problem) :].partition("\n\n")[0]

    return wait_for(f"doctor names {problem!r}", said, DEADLINE_SECONDS)


def follow(agent: AgentProcess, said: str, command: str, code: int = 0, **placeholders: object) -> str:
    """Runs a command that ``said`` has in full."""
    assert re.search(rf"pyconsul {re.escape(command)}(?! -| [A-Z]{{2}}|[\w=])", said), said
    words = [re.sub(r"\b[A-Z]{3,}\b", lambda name: str(placeholders[name[0]]), word) for word in command.split()]
    exit_code, output = pyconsul(agent, *words)
    assert exit_code == code, output
    return output


def wait_until_cured(agent: AgentProcess, problem: str) -> None:
    def is_cured() -> bool:
        code, output = pyconsul(agent, "doctor")
        assert code != 1 and problem not in output and "no leader" not in output, output
        return True

    wait_for(f"doctor no longer names {problem!r}", is_cured, DEADLINE_SECONDS)
    assert pyconsul(agent, "kv", "get", "kept") == (0, "1\n")


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A server and a client agent, with ACLs and a gossip key."""
    with whole_cluster(tmp_path_factory.mktemp("shared"), 1, [*acl_flags(), f"-encrypt={KEY}"], MANAGEMENT) as cluster:
        cluster.start_client(9).kv_put("kept", b"1")
        yield cluster


def hide_services(cluster: Cluster) -> dict[str, object]:
    call_api(cluster.clients[0], "PUT", "/v1/agent/service/register", {"Name": "web"})
    return {"TOKEN": new_token(cluster.clients[0], "dns", DNS_RULES)}


def spoil_agent_token(cluster: Cluster) -> dict[str, object]:
    call_api(cluster.clients[0], "PUT", "/v1/agent/token/agent", {"Token": UNKNOWN})
    return {"TOKEN": MANAGEMENT}


def miss_a_new_key(cluster: Cluster) -> dict[str, object]:
    [client] = cluster.clients
    assert pyconsul(client, "keyring", f"-install={OTHER_KEY}")[0] == 0
    client.terminate()
    (client.data_dir / "serf/local.keyring").write_text(json.dumps([KEY]))
    client.start()
    return {"KEY": OTHER_KEY}


class Remedy(NamedTuple):
    """``cause`` makes the problem at the client agent, and returns the placeholders of the commands."""

    cause: Callable[[Cluster], dict[str, object]]
    problem: str
    commands: tuple[str, ...]


@pytest.mark.parametrize(
    "remedy",
    [
        Remedy(hide_services, "finds none of the registered services", ("acl set-agent-token dns TOKEN",)),
        Remedy(spoil_agent_token, "cannot sync", ("acl set-agent-token agent TOKEN",)),
        Remedy(miss_a_new_key, "Not all agents have the same keys", ("keyring -list", "keyring -install=KEY")),
    ],
    ids=lambda remedy: remedy.cause.__name__,
)
def test_the_printed_commands_end_the_problem(shared: Cluster, remedy: Remedy) -> None:
    [client] = shared.clients
    placeholders = remedy.cause(shared)
    said = diagnosis(client, remedy.problem)
    for command in remedy.commands:
        follow(client, said, command, **placeholders)
    wait_until_cured(client, remedy.problem)


def test_the_manual_section_that_doctor_cites_removes_an_old_gossip_key(tmp_path: Path) -> None:
    with whole_cluster(tmp_path, 1, [f"-encrypt={KEY}"]) as cluster:
        [server] = cluster.agents
        server.kv_put("kept", b"1")
        pyconsul(server, "keyring", f"-install={OTHER_KEY}")
        heading, file = re.findall(r'"([^"]+)" in docs/(\S+\.md)', diagnosis(server, "has 2 keys"))[0]
        with Procedure(file, heading, tmp_path, {"NEW_KEY": OTHER_KEY, "OLD_KEY": KEY}) as page:
            for words in ("-install", "-list", "-use", "-remove"):
                page.run(words, at=server)
        wait_until_cured(server, "has 2 keys")


def test_the_health_forget_and_snapshot_commands_in_doctors_notes_work_as_printed(
    shared: Cluster, tmp_path: Path
) -> None:
    [server] = shared.agents
    call_api(server, "PUT", "/v1/agent/service/register", {"Name": "down", "Check": {"TTL": "1h"}})
    assert "down" in follow(server, diagnosis(server, "with a critical check"), "health", code=2)

    server.kv_put("secret", b"1")
    follow(server, diagnosis(server, "former and deleted values"), "kv delete -forget KEY", KEY="secret")
    assert b'"Value"' not in server.request("GET", "/v1/history/secret").body

    server.kv_put("consul-snapshot/last-backup", json.dumps({"Time": "2020-01-01T00:00:00Z", "Saved": True}).encode())
    follow(server, diagnosis(server, "has saved no backup"), "snapshot save FILE", FILE=tmp_path / "now.snap")
    assert "kept" in pyconsul(server, "snapshot", "inspect", "-kvdetails", str(tmp_path / "now.snap"))[1]
    assert server.kv_get("kept") == b"1"


def test_doctor_passes_on_a_healthy_server_and_causes_no_connection_error_in_its_log(tmp_path: Path) -> None:
    with whole_cluster(tmp_path, 1) as cluster:
        [server] = cluster.agents
        code, said = pyconsul(server, "doctor")
        assert code == 0 and not re.search(r"\b0\.\d+\.\d+\b|format", said)
        server.terminate()
        assert "connection refused" not in server.log()


def test_doctor_points_to_top_which_shows_the_prefix_that_fills_the_quota(tmp_path: Path) -> None:
    with whole_cluster(tmp_path, 1, ["-hcl", "limits { quota_bytes = 4194304 }"]) as cluster:
        [server] = cluster.agents
        server.kv_put("kept", b"1")
        for number in range(7):
            server.kv_put(f"leak/{number}", bytes(500_000))
        assert "leak/" in follow(server, diagnosis(server, "The largest table"), "top")
        assert "Delete data" in diagnosis(server, "limits.quota_bytes allows")
        call_api(server, "DELETE", "/v1/kv/leak/?recurse")
        wait_until_cured(server, "limits.quota_bytes")


def test_doctors_snapshot_command_rescues_the_data_after_the_data_directory_is_deleted(tmp_path: Path) -> None:
    with Cluster(tmp_path, 1) as cluster:
        cluster.start()
        [server] = cluster.agents
        server.kv_put("kept", b"1")
        shutil.rmtree(server.data_dir)
        follow(server, diagnosis(server, "may be gone"), "snapshot save -stale FILE", FILE=tmp_path / "last.snap")
        server.kill9()
        server.start()
        server.wait_for_leader()
        assert pyconsul(server, "snapshot", "restore", str(tmp_path / "last.snap"))[0] == 0
        wait_until_cured(server, "may be gone")


def test_doctors_command_fixes_a_missing_replication_token_in_a_secondary_datacenter(
    shared: Cluster, tmp_path: Path
) -> None:
    [primary] = shared.agents
    acls = 'primary_datacenter = "dc1" acl { enabled = true default_policy = "deny" }'
    flags = ["-server", "-bootstrap", "-datacenter=dc2", f"-encrypt={KEY}", f"-retry-join-wan={primary.address}"]
    far = agent_at("far", shared.block.address(5), tmp_path, *flags, "-hcl", acls, token=MANAGEMENT)
    with closing_agents([far]):
        far.start()
        said = diagnosis(primary, "dc2 has no copy of the ACLs")
        follow(far, said, "acl set-agent-token replication TOKEN", TOKEN=MANAGEMENT)
        wait_until_cured(primary, ". dc2 ")
        assert pyconsul(far, "leave")[0] == 0


def test_doctor_reports_a_removed_server_until_it_is_pruned_and_replaced(tmp_path: Path) -> None:
    with whole_cluster(tmp_path, 3, failover=True) as cluster:
        server, (dead, _) = cluster.leader(), cluster.followers()
        server.kv_put("kept", b"1")
        dead.kill9()
        follow(server, diagnosis(server, "has left, or was removed"), "force-leave -prune NODE", NODE=dead.name)
        assert "Add a server" in diagnosis(server, "has two servers")
        cluster.add(cluster.new_agent(4, [f"-retry-join={server.address}"])).start()
        wait_until_cured(server, "Found ")


def test_verify_shows_that_a_differing_server_was_repaired(tmp_path: Path) -> None:
    (settings := tmp_path / "settings.hcl").write_text("raft_verification { repair = false }")
    with Cluster(tmp_path, 3, [f"-config-file={settings}"]) as cluster:
        server, _, faulty = cluster.agents
        faulty.command = list(key_dropping_agent.COMMAND)
        cluster.start()
        server.kv_put("kept", b"1")
        server.kv_put("dropped/key", b"1")
        wait_for("they differ", lambda: pyconsul(server, "operator", "raft", "verify")[0] == 2)
        said = diagnosis(server, f"The state of {faulty.name} differs")
        follow(server, said, "operator raft verify", code=2)
        faulty.terminate()
        settings.write_text("")
        faulty.command = server.command
        faulty.start()
        wait_for("they agree", lambda: follow(server, said, "operator raft verify"), DEADLINE_SECONDS)
        wait_until_cured(server, "differs")


def test_doctors_join_command_gives_leaderless_agents_a_leader(tmp_path: Path) -> None:
    with Cluster(tmp_path, 2) as cluster:
        first, second = cluster.agents
        first.start()
        second.start()
        follow(second, diagnosis(first, "waits for 1 more server"), f"join {first.address}")
        first.wait_for_leader()
        first.kv_put("kept", b"1")
        for number, flags, problem in ((3, ["-server"], "belongs to no cluster"), (4, [], "knows no server")):
            late = cluster.add(agent_at(f"late{number}", cluster.block.address(number), tmp_path, *flags))
            late.start()
            follow(late, diagnosis(late, problem), "join ADDRESS", ADDRESS=first.address)
            wait_until_cured(late, problem)


def test_doctors_list_peers_command_recovers_the_lost_node_id_of_a_server(tmp_path: Path) -> None:
    with whole_cluster(tmp_path, 2, failover=True) as cluster:
        server, changed = cluster.agents
        server.kv_put("kept", b"1")
        for each in cluster.agents:
            each.kill9()
        (changed.data_dir / "node-id").unlink()
        for each in cluster.agents:
            each.start()
        peers = follow(server, diagnosis(server, "another node ID"), "operator raft list-peers -stale")
        changed.arguments += ["-node-id", re.findall(rf"(\S+) +{changed.address}:8300", peers)[0]]
        changed.restart()
        wait_until_cured(server, "another node ID")


@pytest.mark.access_control
@pytest.mark.parametrize(
    ("more", "finding"),
    [("", ""), ('query_prefix "" { policy = "read" }', ""), ('key "a" { policy = "read" }', "key:read")],
)
def test_doctor_reports_a_default_token_as_a_problem_only_if_it_allows_more_than_dns(
    tmp_path: Path, more: str, finding: str
) -> None:
    if reason := netns.reason_against():
        pytest.skip(reason)
    with netns.three_hosts() as namespaces, closing_agents([server := exposed(tmp_path, namespaces[0], *acl_flags())]):
        server.token = MANAGEMENT
        server.start(wait=False)
        create = ("acl", "policy", "create", "-name=dns", f"-rules={DNS_RULES} {more}")
        wait_for("there is a leader", lambda: pyconsul(server, *create)[0] == 0)
        [token] = re.findall(r"SecretID: +(\S+)", pyconsul(server, "acl", "token", "create", "-policy-name=dns")[1])
        pyconsul(server, "acl", "set-agent-token", "default", token)
        said = pyconsul(server, "doctor")[1]
        found = re.findall(r"everybody may do this at s1: (.*), node:read, service:read\.", said)
        assert (found, "Note: Without a token" in said) == ([finding] if finding else [], not finding)
        assert "default_policy" not in said

        pyconsul(server, "acl", "set-agent-token", "default", "")
        pyconsul(server, "acl", "token", "update", "-accessor-id=anonymous", "-policy-name=dns")
        said = pyconsul(server, "doctor")[1]
        assert "anonymous token" in said and "cannot be read" not in said


def exposed(folder: Path, namespace: str, *flags: str) -> AgentProcess:
    """A single server that the network reaches."""
    prefix = [*netns.in_namespace(namespace), "setpriv", "--pdeathsig=KILL"]
    server = AgentProcess("s1", netns.ADDRESSES[0], folder, [], prefix)
    (folder / "own.hcl").write_text(f'bind_addr = "{server.address}" client_addr = "{server.address}"')
    server.arguments = ["-server", "-bootstrap", "-node=s1", f"-data-dir={server.data_dir}", *flags]
    server.arguments += [f"-config-file={folder}/own.hcl"]
    return server


def test_doctors_printed_address_settings_fix_a_server_exposed_to_the_network(tmp_path: Path) -> None:
    if reason := netns.reason_against():
        pytest.skip(reason)
    with netns.three_hosts() as namespaces, closing_agents([server := exposed(tmp_path, namespaces[0])]):
        server.start(wait=False)
        wait_for("it takes writes", lambda: pyconsul(server, "kv", "put", "kept", "1")[0] == 0)
        said = pyconsul(server, "doctor")[1]
        assert "Found 3 problems" in said and "pyconsul secure" not in said
        server.terminate()
        (tmp_path / "own.hcl").write_text("\n".join(set(re.findall(r'\w+_addr = "[^"]+"', said))))
        server.address = "127.0.0.1"
        server.start(wait=False)
        wait_until_cured(server, "Found ")
