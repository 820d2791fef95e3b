"""The procedures of docs/operate/access-control.md."""

import re
import shlex
import signal
import subprocess
from pathlib import Path

import pytest

import pyconsul
from tests.kit.processes import (
    MANAGEMENT,
    PYCONSUL,
    acl_flags,
    call_api,
    new_token,
    wait_for,
    wait_for_log,
    whole_cluster,
)
from tests.process.procedures.bystander import RULES, Bystander
from tests.process.procedures.configured_cluster import ConfiguredCluster, configured_cluster
from tests.support.procedure import Procedure

pytestmark = pytest.mark.access_control

PAGE = "operate/access-control.md"
RESET_FILE = "acl-bootstrap-reset"


def secret_in(output: str) -> str:
    [secret] = re.findall(r"(?m)^SecretID: +(\S+)$", output)
    return secret


@pytest.mark.slow
@pytest.mark.explore
@pytest.mark.timeout(900)
def test_acls_are_enabled_and_tokens_replaced_with_only_the_documented_interruptions(tmp_path: Path) -> None:
    with configured_cluster(tmp_path) as cluster:
        with Procedure(PAGE, "Enabling ACLs", tmp_path) as page, cluster.bystander(page) as bystander:
            agent_token = enable_acls(cluster, page, bystander)
        token = bystander.token
        with Procedure(PAGE, "Replacing an agent's token", tmp_path) as page, cluster.bystander(page, token):
            replace_agent_token(cluster, page, agent_token)
        heading = "Recovering from a lost management token"
        with Procedure(PAGE, heading, tmp_path) as page, cluster.bystander(page, token):
            recover_management_token(cluster, page)


def enable_acls(cluster: ConfiguredCluster, page: Procedure, bystander: Bystander) -> str:
    """Returns the agents' token."""
    client = cluster.client
    page.leave_out("pyconsul secure", because="it is for new clusters")
    page.placeholders |= dict.fromkeys(("1c4d5bd7-…", "7f3c1c52-…", "5e0a9b14-…"), "…")  # Secrets are random.
    bystander.step(1)
    allowing = page.configuration()
    for agent in cluster.everyone:
        cluster.configure(agent, allowing)
    bystander.step(2)
    page.says("rolling restart, servers first")
    cluster.rolling_restart(bystander)
    bystander.step(3)
    management = page.placeholders["1c4d5bd7-…"] = secret_in(page.run("acl bootstrap", client))
    page.run("export")
    for agent in cluster.everyone:
        agent.token = management
    bystander.step(4)
    page.run("policy create", client)
    agent_token = page.placeholders["7f3c1c52-…"] = secret_in(page.run("token create", client))
    for agent in cluster.everyone:
        cluster.configure(agent, page.span("tokens { agent"), "token.hcl")
        page.run("reload", agent)
    bystander.step(5)
    page.says("Register each service again with a token")
    bystander.token = new_token(client, "web", RULES)
    bystander.register()
    bystander.step(6)
    page.placeholders["5e0a9b14-…"] = secret_in(page.run("token create", client))
    for agent in cluster.everyone:
        cluster.configure(agent, page.span("tokens { dns"), "dns.hcl")
        page.run("reload", agent)
    bystander.step(7)
    for agent in cluster.everyone:
        cluster.configure(agent, allowing.replace('default_policy = "allow"', page.span("default_policy")))
    cluster.rolling_restart(bystander)
    assert [agent.request("PUT", "/v1/kv/a", token="").status for agent in cluster.everyone] == [403] * 4
    assert [call_api(agent, "GET", "/v1/catalog/services", token="") for agent in cluster.everyone] == [{}] * 4
    return agent_token


def replace_agent_token(cluster: ConfiguredCluster, page: Procedure, old: str) -> None:
    client = cluster.client
    new = call_api(client, "PUT", "/v1/acl/token", {"Policies": [{"Name": "agents"}]})["SecretID"]
    page.placeholders["SECRET"] = new
    for agent in cluster.everyone:
        page.run("set-agent-token", agent)
        cluster.configure(agent, f'acl {{ tokens {{ agent = "{new}" }} }}', "token.hcl")
        page.run("reload", agent)
    page.says("Delete the old token last")
    delete_token(cluster, old)
    cluster.configure(client, 'node_meta { rack = "7" }', "meta.hcl")
    page.run("reload", client)
    wait_for("the agent updates its node", lambda: call_api(client, "GET", "/v1/catalog/nodes?node-meta=rack:7"))


def delete_token(cluster: ConfiguredCluster, secret: str) -> None:
    accessor = call_api(cluster.client, "GET", "/v1/acl/token/self", token=secret)["AccessorID"]
    call_api(cluster.client, "DELETE", f"/v1/acl/token/{accessor}")


def recover_management_token(cluster: ConfiguredCluster, page: Procedure) -> None:
    client = cluster.client
    for agent in cluster.everyone:
        agent.token = ""
    page.step = 1
    refused = page.attempt("acl bootstrap", client)
    [page.placeholders["13"]] = re.findall(r"reset index: (\d+)", refused.stderr)
    assert refused.returncode == 1 and page.span("no longer allowed") in refused.stderr
    page.step = 2
    for server in cluster.agents:
        page.placeholders["/var/lib/pyconsul"] = server.data_dir
        page.run("echo")
    page.step = 3
    secret = secret_in(page.run("acl bootstrap", client))
    assert call_api(client, "PUT", "/v1/acl/policy", {"Name": "new"}, secret)
    assert not (cluster.leader().data_dir / RESET_FILE).exists()
    page.step = 4
    for server in cluster.agents:
        page.placeholders["/var/lib/pyconsul"] = server.data_dir
        page.run("rm ")
        assert not (server.data_dir / RESET_FILE).exists()
    assert page.attempt("acl bootstrap", client).returncode == 1


@pytest.mark.slow
def test_a_lost_management_token_is_recovered_in_a_secured_cluster(tmp_path: Path, own_network: list[str]) -> None:
    log, folder = tmp_path / "log", tmp_path / "pyconsul-cluster"
    command = [*own_network, *PYCONSUL, "cluster", "up"]
    with log.open("w") as said:
        cluster = subprocess.Popen([*command, "-secure"], cwd=tmp_path, stdout=said, stderr=said)
    page = Procedure(PAGE, "Recovering from a lost management token", tmp_path)

    def attempt(script: str) -> subprocess.CompletedProcess[str]:
        in_network = [*own_network, "bash", "-ec", script]
        return page.shell(f". {folder}/secured/use.sh; {shlex.join(in_network)}")

    def run_on_each_server(words: str) -> None:
        for name in ("node1", "node2", "node3"):
            page.placeholders["/var/lib/pyconsul"] = folder / name
            page.run(words)

    try:
        wait_for_log(log, "Ctrl-C stops all agents")
        with page:
            token_file = folder / page.span("operator.token")
            token_file.unlink()
            assert page.span("Error loading") in attempt(page.command("acl bootstrap")).stderr
            bootstrap = f"{page.span('unset')}; {page.command('acl bootstrap')}"
            [page.placeholders["13"]] = re.findall(r"reset index: (\d+)", attempt(bootstrap).stderr)
            run_on_each_server("echo")
            token_file.write_text(secret_in(attempt(bootstrap).stdout))
            run_on_each_server("rm ")
        assert not list(folder.glob(f"*/{RESET_FILE}"))
        done = attempt("pyconsul acl policy create -name new")
        assert done.returncode == 0, done
    finally:
        cluster.send_signal(signal.SIGINT)
        cluster.wait(60)


def test_the_policy_for_a_python_service_lets_it_register_and_lead(tmp_path: Path) -> None:
    with whole_cluster(tmp_path, 1, acl_flags(), MANAGEMENT) as cluster:
        agent = cluster.new_client(2)
        agent.start()
        cluster.wait_until_whole()
        with Procedure(PAGE, "A Python service", tmp_path) as page:
            token = new_token(agent, "shop", page.configuration())
            with_identity = secret_in(page.run("-service-identity", at=agent))
        identities = call_api(agent, "GET", "/v1/acl/token/self", token=with_identity)["ServiceIdentities"]
        assert [each["ServiceName"] for each in identities] == ["shop"]
        with pyconsul.Client(agent.http_url, token=token) as client, client.services.registered("shop", port=8080):
            wait_for("the service is healthy", lambda: call_api(agent, "GET", "/v1/health/service/shop?passing"))
            election, values = client.election("shop/leader", "host-1"), []

            def lead(_: pyconsul.Leadership) -> None:
                values.append(agent.kv_get("shop/leader"))
                election.cancel()

            election.campaign(lead)
        assert values == [b"host-1"]
        assert call_api(agent, "GET", "/v1/agent/services") == {}
        assert call_api(agent, "GET", "/v1/session/list") == []
