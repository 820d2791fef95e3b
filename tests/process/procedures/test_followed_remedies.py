"""Commands that agents print as remedies are run as printed, and short recipes of the manual from their pages."""

import json
import re
import shlex
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from pyconsul.gossip.join_remedy import join_remedy
from tests.kit.processes import (
    PYCONSUL,
    AddressBlock,
    AgentProcess,
    Cluster,
    agent_at,
    call_api,
    closing_agents,
    command_output,
    create_certificates,
    run_command,
    running,
    wait_for,
    wait_for_log,
    wan_members,
    whole_cluster,
)
from tests.support.procedure import Procedure

pytestmark = [pytest.mark.slow, pytest.mark.explore]


def printed_command(agent: AgentProcess, cause: str) -> list[str]:
    """The arguments of the command that the agent names for lack of a leader, once it gives this cause."""

    def named() -> str:
        told = call_api(agent, "GET", "/v1/status/leaderless")
        assert cause in told["Cause"], told
        return str(told["Command"])

    return shlex.split(wait_for(f"{agent.name} names a command", named, 120))[1:]


def test_the_suggested_join_command_brings_leaderless_servers_into_a_cluster(tmp_path: Path) -> None:
    with Cluster(tmp_path, 2) as cluster:
        first, second = cluster.agents
        late = cluster.add(agent_at("late", cluster.block.address(3), tmp_path, "-server"))
        first.start()
        second.start()
        command_output(second, *printed_command(first, "waits for 1 more server"))
        cluster.leader().kv_put("kept", b"1")
        late.start()
        words = printed_command(late, "belongs to no cluster")
        command_output(late, *(word.replace("ADDRESS", first.address) for word in words))
        wait_for("it has the cluster's data", lambda: late.kv_get("kept", "stale") == b"1")


def test_the_suggested_command_yields_a_leader_after_the_bootstrap_server_has_died(tmp_path: Path) -> None:
    """It insists on TLS, so its log reaches no other server."""
    with Cluster(tmp_path, 2) as cluster:
        first, second = cluster.agents
        founder = cluster.add(agent_at("founder", cluster.block.address(3), tmp_path, "-server", "-bootstrap"))
        ca_file = create_certificates(tmp_path / "tls") / "consul-agent-ca.pem"
        founder.arguments += ["-hcl", f'tls {{ defaults {{ ca_file = "{ca_file}" verify_outgoing = true }} }}']
        founder.start()
        for agent in (first, second):  # both while it runs: a server that joins later does not learn of a suspect
            agent.start()
            command_output(agent, "join", founder.address)
        founder.kill9()
        command_output(first, *printed_command(first, "has begun a cluster"))
        wait_for("the others have a leader", lambda: first.request("PUT", "/v1/kv/a").status == 200, 120)


def test_a_join_of_the_wrong_port_or_pool_is_corrected_and_keys_are_copied_between_datacenters(tmp_path: Path) -> None:
    with AddressBlock() as block, closing_agents(agents := []):
        for number, datacenter in enumerate(("lyon", "paris"), 1):
            flags = ("-server", "-bootstrap", f"-datacenter={datacenter}")
            agents.append(agent_at(datacenter, block.address(number), tmp_path, *flags))
            agents[-1].start()
            wait_for("it takes writes", lambda: agents[-1].request("PUT", "/v1/kv/own", b"1").status == 200)
        lyon, paris = agents
        words = [f"{paris.address}:8500"]
        for _ in ("the port", "the pool"):
            remedy = join_remedy(run_command("join", *words, address=lyon.address).stderr, False)
            assert remedy
            words = ["-wan"] * remedy.wan + [remedy.host]
        command_output(lyon, "join", *words)
        wait_for("both are federated", lambda: len(wan_members(paris)) == 2)
        assert (lyon.voters(), paris.voters()) == ({"lyon"}, {"paris"})

        lyon.kv_put("app/color", b"1")
        with Procedure("operate/several-datacenters.md", "Copy keys", tmp_path, {"127.0.0.2": paris.address}) as page:
            page.run("kv export", at=lyon)
            assert paris.kv_get("app/color") == b"1"
            words = [*shlex.split(page.command("migrate"))[1:], f"-http-addr={lyon.http_url}"]
        with subprocess.Popen([*PYCONSUL, *words], stdin=subprocess.PIPE) as following:
            lyon.kv_put("app/b", b"2")
            wait_for("the new key is copied", lambda: paris.kv_get("app/b"))
            call_api(lyon, "DELETE", "/v1/kv/app/color")
            wait_for("the deletion is copied", lambda: paris.kv_get("app/color") is None)
            following.communicate(b"\n")
        assert (following.returncode, paris.kv_get("own")) == (0, b"1")


def test_an_external_service_is_checked_and_its_failure_is_reported(tmp_path: Path) -> None:
    reports, notify, log = tmp_path / "reports", tmp_path / "notify", tmp_path / "watch.log"

    def last_report() -> list[str]:
        return [check["ServiceName"] for check in json.loads(reports.read_text().splitlines()[-1])]

    reports.write_text("")
    with whole_cluster(tmp_path, 1) as cluster, socket.create_server((cluster.block.address(7), 0)) as service:
        [agent], (host, port) = cluster.agents, service.getsockname()
        names = {"10.0.0.7": host, "5432": port, "localhost": agent.address, "10s": "1s"}
        with Procedure("reference/http/catalog.md", "External services", tmp_path, names) as page:
            page.environment["no_proxy"] = "*"
            page.run("curl")
        wait_for("it is healthy", lambda: call_api(agent, "GET", "/v1/health/service/db?passing"))
        handler = {"./notify": f"-http-addr={agent.http_url} 'tee -a {reports} | {sys.executable} {notify}'"}
        with Procedure("use-with/prometheus.md", "Be notified of failing checks", tmp_path, handler) as page:
            words = shlex.split(page.command("watch"))[1:]
            notify.write_text(page.configuration())
        with running([*PYCONSUL, *words], log):
            wait_for("the first report is empty", lambda: re.match(r"\[\]\n", reports.read_text()))
            service.close()
            wait_for("the failure is reported", lambda: last_report() == ["db"])
            wait_for_log(log, " is critical: ")
