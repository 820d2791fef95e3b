"""``pyconsul migrate -agents``: client agents of Consul get other servers, while programs hold locks and wait."""

import random
import re
import sys
import threading
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from compat.real_consul.consul_release import Old
from compat.real_consul.fleet import nodes_synced_to_consul
from compat.real_consul.moving_fleet import HOSTS, Fleet, add_entry_of_a_later_kind, put
from pyconsul.server.leadership.lost_members import LOST_SECONDS
from tests.kit.processes import (
    MANAGEMENT,
    PYCONSUL,
    AgentProcess,
    create_certificates,
    run_command,
    wait_for,
    wait_until_healthy,
)
from tests.support import history
from tests.support.load import last_reads, under_load
from tests.support.netns import reason_against
from tests.support.soak import scaled
from tests.support.wan import LocalNetwork

pytestmark = [pytest.mark.timeout(2400), pytest.mark.storage]  # Consul may have to be built

REASON = reason_against()
ALIVE = 1


@pytest.mark.slow
def test_running_consul_agents_migrate_to_our_servers_and_back(consul: str, tmp_path: Path) -> None:
    with ExitStack() as stack:
        fleet = Fleet(stack, tmp_path, consul)
        hosts, old = fleet.hosts, fleet.servers
        before = hosts[0].request("GET", "/v1/kv/lock/?recurse")
        answers: list[Any] = []

        def follow() -> None:
            """As programs do: an error or no change is a reason to ask again."""
            path = f"/v1/kv/lock/?recurse&wait=20s&index={before.headers['x-consul-index']}"
            while not answers:
                try:
                    found = hosts[1].request("GET", path, timeout_s=60)
                except OSError:  # the test has failed
                    return
                if found.status != 200:
                    threading.Event().wait(0.2)
                elif found.json() != before.json():
                    answers.append(found.json())

        follower = threading.Thread(target=follow, daemon=True)
        follower.start()
        fleet.move(fleet.start.servers("new", PYCONSUL))
        # Who waited gets the next change.
        assert put(hosts[0], f"/v1/kv/lock/host0?release={fleet.sessions['host0']}", "free")
        follower.join(60)
        assert answers and "Session" not in answers[0][0]
        assert put(hosts[0], f"/v1/kv/lock/host0?acquire={fleet.sessions['host0']}", "mine")
        # Agents report to the new servers.
        put(hosts[1], "/v1/agent/check/fail/service:web")
        wait_for("the check is known", lambda: fleet.passing() == HOSTS - 1)
        put(hosts[1], "/v1/agent/check/pass/service:web")
        wait_for("the check is known", lambda: fleet.passing() == HOSTS)

        # The old servers start again, as after a power cut: they find each other, but no agent.
        for server in old:
            server.start()
        wait_for("they have a leader", old[0].leader_address)
        put(hosts[0], "/v1/kv/after", "new")
        assert fleet.servers[2].kv_get("after") == b'"new"'
        assert old[0].kv_get("after") is None
        assert set(old[0].members()) <= {server.name for server in old}
        assert all(hosts[0].members()[server.name] != ALIVE for server in old)
        for server in old:
            server.close()

        fleet.move(fleet.start.servers("last", fleet.consul))


@pytest.mark.slow
def test_failed_migration_is_rolled_back_by_restarting_the_old_servers(consul: str, tmp_path: Path) -> None:
    with ExitStack() as stack:
        fleet = Fleet(stack, tmp_path, consul)
        before = fleet.locks()
        new = fleet.start.servers("new", PYCONSUL)

        def read(line: str) -> None:
            if "Nobody can write" in line:
                new[0].close()

        code, output = fleet.migrate(new, read=read)
        assert code == 1
        start_again(fleet, output)
        # Consul's leader ends the sessions of nodes that it does not know yet, if it is elected before the join.
        assert "sessions and locks may end" in output
        for now, then in zip(fleet.locks(), before, strict=True):
            released = {name: value for name, value in then.items() if name != "Session"}
            assert now in (then, released | {"ModifyIndex": now["ModifyIndex"]})


SLOW_COPIES = """
import sys, time
from pyconsul_cli.main import main
from pyconsul_cli.migration import cutover

def upload(*arguments, fast=cutover.upload):
    response = fast(*arguments)
    time.sleep({seconds})
    return response

cutover.upload = upload
sys.exit(main())
"""


@pytest.mark.slow
def test_agents_keep_their_locks_when_migration_takes_longer_than_the_lost_member_timeout(consul, tmp_path):
    """The target has their nodes from its first moment, and its servers have restarted before."""
    with ExitStack() as stack:
        fleet = Fleet(stack, tmp_path, consul)
        new = fleet.start.servers("new", PYCONSUL)
        for server in new:
            server.restart()
        wait_until_healthy(new[0])
        fleet.program = (sys.executable, "-c", SLOW_COPIES.format(seconds=LOST_SECONDS + 5))
        fleet.move(new)


def can_write(host: AgentProcess) -> bool:
    return host.request("PUT", "/v1/kv/after", b"1").body == b"true"


def start_again(fleet: Fleet, output: str) -> AgentProcess:
    """Starts the old servers as the command says. Returns the first."""
    names, agent = re.findall(r"in this order: (.+)\. Then run on .+: consul join (.+)", output)[0]
    servers = {server.name: server for server in fleet.servers}
    again = [servers[name] for name in names.split(", ")]
    for server in again:
        server.wait_exit()
        server.start()
    wait_for("it joins", lambda: again[0].request("PUT", f"/v1/agent/join/{agent}").status == 200)
    for host in fleet.hosts:
        wait_for("writes work", partial(can_write, host))
    return again[0]


def from_printed_config(fleet: Fleet, name: str, program: tuple[str, ...], folder: Path) -> list[AgentProcess]:
    printed = run_command(
        "migrate", f"-from={fleet.servers[0].http_url}", f"-remote-token={MANAGEMENT}", "-print-config"
    )
    assert printed.returncode == 0, printed
    file = folder / f"{name}.hcl"
    file.write_text(printed.stdout)
    return fleet.start.servers(
        name, program, f"-config-file={file}", f'-hcl=acl {{ tokens {{ master = "{MANAGEMENT}" }} }}'
    )


@pytest.mark.slow
def test_old_consul_cluster_migrates_to_servers_configured_by_print_config(old_consul: Old, tmp_path: Path) -> None:
    with ExitStack() as stack:
        fleet = Fleet(stack, tmp_path, old_consul.program, 2, servers=1)
        new = from_printed_config(fleet, "new", PYCONSUL, tmp_path)
        put(fleet.servers[0], "/v1/agent/service/register", {"Name": "billing"})
        wait_for("it is known", lambda: fleet.servers[0].request("GET", "/v1/catalog/service/billing").json())
        code, output = fleet.migrate(new, "-check")
        assert code == 2 and "service 'billing' on old1 ends" in output
        assert new[0].kv_get("lock/host0") is None
        fleet.move(new)
        assert "old1" not in new[0].catalog()
        assert not any("pyconsul-migrate" in node["Meta"] for node in new[0].request("GET", "/v1/catalog/nodes").json())


@pytest.mark.soak
def test_old_three_server_consul_cluster_migrates_to_our_servers_and_back(old_consul: Old, tmp_path: Path) -> None:
    with ExitStack() as stack:
        fleet = Fleet(stack, tmp_path, old_consul.program)
        fleet.move(fleet.start.servers("new", PYCONSUL))
        last = from_printed_config(fleet, "last", fleet.consul, tmp_path)
        entry = add_entry_of_a_later_kind(fleet.servers[0], old_consul)
        code, output = fleet.migrate(last)
        assert code == 1 and f"cannot restore config entries of the kind {entry.partition('/')[0]}" in output
        assert fleet.servers[0].request("DELETE", f"/v1/config/{entry}").status == 200
        fleet.move(last)
        wait_for("the CA signs", lambda: last[0].request("GET", "/v1/agent/connect/ca/leaf/db").status == 200)


@pytest.mark.soak
def test_migration_reports_an_agent_with_an_untrusted_certificate_and_can_be_rolled_back(
    consul: str, tmp_path: Path
) -> None:
    """One agent's certificate is of a CA that only the old servers trust, and the command is shown another one."""
    other = create_certificates(tmp_path / "other", "-client")
    with ExitStack() as stack:
        fleet = Fleet(stack, tmp_path, consul, 1, servers=1)
        new = fleet.start.servers("new", PYCONSUL)
        with (tmp_path / "consul-agent-ca.pem").open("a") as file:
            file.write((other / "consul-agent-ca.pem").read_text())
        put(fleet.servers[0], "/v1/agent/reload")
        files = [f"{other}/dc1-client-consul-0{end}.pem" for end in ("", "-key")]
        own = '-hcl=cert_file = "{}" key_file = "{}"'.format(*files)
        odd = fleet.start.start("odd", fleet.consul, fleet.servers[0].address, fleet.start.security("client"), own)
        fleet.hosts.append(odd)
        wait_for("it is synced", lambda: "odd" in nodes_synced_to_consul(fleet.servers[0]), 180)

        code, output = fleet.migrate(new, f"-agent-cert={files[0]}", f"-agent-key={files[1]}")
        assert code == 1 and "does not accept the agent's certificate" in output and "leaves" not in output
        code, output = fleet.migrate(new)
        assert code == 1 and "its ca_file lacks" in output and "leaves" not in output
        usual = tmp_path / "dc1-client-consul-0"
        code, output = fleet.migrate(new, f"-agent-cert={usual}.pem", f"-agent-key={usual}-key.pem")
        assert code == 1 and "These have not come: odd\n" in output and "Moved" not in output

        put(fleet.hosts[0], "/v1/kv/since", 1)
        saved = new[0].request("GET", "/v1/snapshot").body
        for server in new:
            assert run_command("leave", f"-http-addr={server.http_url}", f"-token={MANAGEMENT}").returncode == 0
            server.wait_exit()
        assert start_again(fleet, output).request("PUT", "/v1/snapshot", saved).status == 200
        assert odd.kv_get("since") == b"1"
        assert fleet.locks()[0]["Session"] == fleet.sessions["host0"]


@pytest.mark.soak
@pytest.mark.skipif(REASON is not None, reason=str(REASON))
def test_migrating_many_agents_and_back_under_load_keeps_the_history_consistent(consul: str, tmp_path: Path) -> None:
    chance, book = random.Random(1), history.Book()
    with ExitStack() as stack:
        fleet = Fleet(stack, tmp_path, consul, scaled(20, at_least=HOSTS), LocalNetwork(stack))
        for name, program in (("pyconsul", PYCONSUL), ("consul", fleet.consul)):
            servers = fleet.start.servers(name, program)
            with under_load(fleet.hosts, book, chance, 3):
                fleet.move(servers)
        last_reads([fleet.hosts[0], fleet.servers[0]], book)
        book.save(tmp_path / "history.jsonl")
        counts = history.judge(history.load(tmp_path / "history.jsonl"))
        print(counts)
        assert counts["answered"] and counts["locks held"]
