"""Access control of a real cluster: through a leader, a follower and a client agent, and while no server answers."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from pyconsul.api.routes import ROUTES
from tests.kit.processes import (
    MANAGEMENT,
    AgentProcess,
    Cluster,
    acl_flags,
    call_api,
    new_token,
    request,
    wait_for,
    wait_for_log,
    whole_cluster,
)
from tests.support.permissions_table import IDS, SITE, TABLE, TOKENS, complaint, with_ids

pytestmark = pytest.mark.access_control

FLAGS = ("-log-level=trace", *acl_flags())

RIGHTS = {
    f"{method.decode()} {route.template}": endpoint.declared.permission
    for route in ROUTES
    for method, endpoint in route.endpoints.items()
}


def prepare(agent: AgentProcess) -> dict[str, str]:
    """Fills the cluster and this agent with what the table asks for. Returns the IDs of what has one."""
    ids: dict[str, str] = {}
    for method, path, body in SITE:
        answer = call_api(agent, method, path, body)
        if path in IDS:
            ids[path] = answer["ID"]
    for path, shown in (("/v1/coordinate/nodes", b"n1"), ("/v1/event/list", b"deploy")):
        wait_for(f"{agent.name} shows {shown!r}", lambda: shown in agent.request("GET", path).body)  # noqa: B023
    return ids


def complaints(agent: AgentProcess, secrets: dict[str, str], ids: dict[str, str]) -> list[str]:
    """Asks everything with each token: first what changes nothing."""
    found = []
    for token in ("", "unknown", "reading", "writing"):
        for name in sorted(TABLE, key=lambda name: not name.startswith("GET")):
            request, method = TABLE[name], name.partition(" ")[0]
            if request.endless or (request.upsets and token == "writing"):
                continue
            path = with_ids(request.target, ids)
            answer = agent.request(method, path, request.data, token=secrets.get(token, token))
            text = answer.body.decode(errors="replace")
            wrong = complaint(RIGHTS[name], request, method, token, answer.status, text)
            if wrong:
                who = f"{agent.name} with {token or 'no'} token"
                found.append(f"{name} at {who}: {wrong}: {answer.status} {text[:200]}")
    return found


@pytest.mark.gate
@pytest.mark.slow
def test_every_endpoint_enforces_acls_at_every_kind_of_agent(tmp_path: Path) -> None:
    with Cluster(tmp_path, 3, FLAGS, token=MANAGEMENT) as cluster:
        cluster.start()
        client = cluster.start_client(9)
        leader = cluster.leader()
        secrets = {name: new_token(leader, name, rules) for name, rules in TOKENS.items()}
        for agent in (leader, cluster.followers()[0], client):
            assert complaints(agent, secrets, prepare(agent)) == []
        for agent in (*cluster.agents, client):
            for secret in (MANAGEMENT, *secrets.values()):
                assert secret not in agent.log(), f"{agent.name} logs a secret"
    cluster.assert_no_tracebacks()


def test_a_revoked_token_is_refused_everywhere_and_cached_tokens_work_without_servers(tmp_path: Path) -> None:
    with Cluster(tmp_path, 1, FLAGS, token=MANAGEMENT) as cluster:
        cluster.start()
        server = cluster.agents[0]
        secret = new_token(server, "web", 'service_prefix "web" { policy = "write" } key "a" { policy = "write" }')
        files = f"""
            performance {{ rpc_hold_timeout = "100ms" }}
            services {{ name = "without-token" }}
            services {{ name = "web-of-a-file" token = "{secret}" }}
        """
        client = cluster.start_client(9, ["-hcl", files])
        found = "/v1/catalog/service/web-of-a-file"
        wait_for("the token of the file was used", lambda: server.request("GET", found).json())
        wait_for_log(client, "Registration of service without-token blocked")
        registered = client.request("PUT", "/v1/agent/service/register", b'{"Name": "web"}', token=secret)
        assert registered.status == 200, registered
        wait_for("the catalog has the service", lambda: server.request("GET", "/v1/catalog/service/web").json())
        assert client.request("PUT", "/v1/kv/a", b"1", token=secret).status == 200
        accessor = server.request("GET", "/v1/acl/token/self", token=secret).json()["AccessorID"]
        call_api(server, "DELETE", f"/v1/acl/token/{accessor}", None)
        for agent in (server, client):
            refused = agent.request("PUT", "/v1/kv/a", b"2", token=secret)
            assert (refused.status, b"ACL not found" in refused.body) == (403, True), f"{agent.name}: {refused}"
        assert client.request("GET", "/v1/agent/service/web").status == 200
        server.terminate()
        assert client.request("GET", "/v1/agent/service/web").status == 200, "what is known of tokens holds"
        assert client.request("GET", "/v1/agent/service/web", token="").status == 403


@pytest.mark.gate
@pytest.mark.slow
def test_a_leader_that_dies_during_the_bootstrap_leaves_one_management_token(tmp_path: Path) -> None:
    allowing = ("-hcl", 'acl { enabled = true default_policy = "allow" }')
    with whole_cluster(tmp_path, 3, allowing, failover=True) as cluster:
        leader, followers = cluster.leader(), cluster.followers()
        with ThreadPoolExecutor(8) as pool:
            asking = [pool.submit(followers[n % 2].request, "PUT", "/v1/acl/bootstrap", b"", 60.0) for n in range(8)]
            leader.kill9()
            answers = [each.result() for each in asking]
        given = [answer.json()["SecretID"] for answer in answers if answer.status == 200]
        followers[0].wait_for_leader()
        again = followers[0].request("PUT", "/v1/acl/bootstrap")
        if again.status == 200:
            given.append(again.json()["SecretID"])
        else:  # by one of those answers, which may have been lost with the leader
            assert again.status == 403 and b"no longer allowed (reset index: " in again.body
        for secret in given:
            tokens = request(followers[1].address, "GET", "/v1/acl/tokens?consistent", token=secret).json()
            assert sum(each["Description"] == "Bootstrap Token (Global Management)" for each in tokens) == 1
        assert len(given) <= 1
