"""Client agents of Consul use our servers as theirs."""

import asyncio
import json
import os
import subprocess
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from compat.real_consul.fleet import KEY, XDS, client_agent, connect, is_reached
from compat.real_consul.proxy_configuration import CLUSTERS, ENDPOINTS, LISTENERS, LOCAL, configuration
from pyconsul.rpc.wire.grpc_server import STREAMS_MAX
from tests.kit.processes import AgentProcess, call_api, wait_for, wait_for_log

pytestmark = [pytest.mark.gate, pytest.mark.slow, pytest.mark.timeout(2400)]  # Consul may have to be built


@pytest.fixture
def server(start: Callable[..., AgentProcess]) -> AgentProcess:
    return start(f"-encrypt={KEY}")


@pytest.fixture
def agent(consul: str, server: AgentProcess, tmp_path: Path) -> Iterator[AgentProcess]:
    acl = {"enabled": True, "tokens": {"agent": server.token}}
    config = {"retry_join": [server.address], "encrypt": KEY, "acl": acl, "ports": {"grpc": XDS}}
    with ExitStack() as stack:
        started = client_agent(stack, [consul], tmp_path, "host1", server.token, **config)
        wait_for("host1 is registered", lambda: "host1" in server.healthy_nodes())
        yield started


def test_consul_client_agent_can_use_catalog_kv_snapshots_and_acls_of_our_servers(
    consul: str, server: AgentProcess, agent: AgentProcess, tmp_path: Path
) -> None:
    environment = {**os.environ, "CONSUL_HTTP_ADDR": agent.http_url, "CONSUL_HTTP_TOKEN": server.token}

    def command(*arguments: str) -> str:
        done = subprocess.run([consul, *arguments], env=environment, capture_output=True, check=False, text=True)
        assert done.returncode == 0, done
        return done.stdout

    # Services of the host are in the catalog, and changes come by subscription.
    service = {"Name": "web", "Port": 80, "Check": {"TTL": "10m", "Status": "passing"}}
    assert agent.request("PUT", "/v1/agent/service/register", json.dumps(service).encode()).status == 200
    found = wait_for("web is in the catalog", lambda: server.request("GET", "/v1/health/service/web").json())
    assert [check["Status"] for check in found[0]["Checks"]] == ["passing", "passing"]
    first = agent.request("GET", "/v1/health/service/web?index=1")
    assert first.headers["x-consul-query-backend"] == "streaming"
    failing = threading.Timer(0.5, agent.request, ("PUT", "/v1/agent/check/fail/service:web"))
    failing.start()
    index = first.headers["x-consul-index"]
    changed = agent.request("GET", f"/v1/health/service/web?wait=60s&index={index}", timeout_s=60).json()
    failing.join()
    assert "critical" in [check["Status"] for check in changed[0]["Checks"]]

    # Keys, locks, events, snapshots, certificates.
    command("kv", "put", "a/b", "one")
    assert command("kv", "get", "a/b") == "one\n"
    assert "done" in command("lock", "job", "echo done")
    command("event", "-name=deploy", "now")
    wait_for("the event is here", lambda: agent.request("GET", "/v1/event/list").json())
    command("snapshot", "save", str(tmp_path / "backup"))
    command("snapshot", "restore", str(tmp_path / "backup"))
    assert "BEGIN CERTIFICATE" in agent.request("GET", "/v1/agent/connect/ca/leaf/web").json()["CertPEM"]

    # Access control is that of the servers, also for what the agent answers by itself.
    secret = command("acl", "token", "create", "-service-identity=web", "-format=json").split('"SecretID": "')[1][:36]
    agent.token = secret
    assert agent.request("GET", "/v1/acl/token/self").status == 200
    agent.token = server.token
    assert set(agent.members()) == set(server.members()) == {"host1", server.name}


def test_templated_policies_hold_at_a_consul_agent_that_lacks_them_and_survive_its_updates(
    start: Callable[..., AgentProcess], consul: str, tmp_path: Path
) -> None:
    server, name = start('-hcl=acl { default_policy = "deny" }'), 'Web "1".é'
    acl = {"enabled": True, "default_policy": "deny", "tokens": {"agent": server.token}}
    templated = {"TemplatedPolicies": [{"TemplateName": "builtin/service", "TemplateVariables": {"Name": name}}]}
    role = call_api(server, "PUT", "/v1/acl/role", {"Name": "r", **templated})
    with ExitStack() as stack:
        agent = client_agent(stack, [consul], tmp_path, "host1", server.token, retry_join=[server.address], acl=acl)
        wait_for("host1 is registered", lambda: "host1" in server.healthy_nodes())
        for grants in (templated, {"Roles": [{"ID": role["ID"]}]}):
            token = call_api(server, "PUT", "/v1/acl/token", grants)
            path = f"/v1/acl/token/{token['AccessorID']}"
            call_api(agent, "PUT", path, {**call_api(agent, "GET", path), "Description": "changed"})
            for service, status in ((name, 200), ("Web", 403)):
                body = json.dumps({"Name": service}).encode()
                assert (
                    agent.request("PUT", "/v1/agent/service/register", body, token=token["SecretID"]).status == status
                )


def test_consul_agent_gets_updates_with_more_subscriptions_than_the_grpc_stream_limit(
    server: AgentProcess, agent: AgentProcess
) -> None:
    def instances(name: str) -> Any:
        return agent.request("GET", f"/v1/health/service/{name}?cached", timeout_s=60).json()

    names = [f"name{number}" for number in range(STREAMS_MAX + 100)]
    with ThreadPoolExecutor(30) as threads:
        assert not any(threads.map(instances, names))
    wait_for_log(server, "limit=grpc.streams")
    for name in (names[0], names[-1]):
        entry = {"Node": "external", "Address": "127.0.0.1", "Service": {"Service": name}}
        assert server.request("PUT", "/v1/catalog/register", json.dumps(entry).encode()).status == 200
        wait_for(f"the view of {name} has the change", partial(instances, name))


@pytest.fixture
def connected(consul: str, agent: AgentProcess) -> Iterator[str]:
    with ExitStack() as stack:
        yield connect(stack, consul, agent, agent)


def test_sidecars_of_a_consul_agent_follow_intentions_and_get_routes_from_our_servers(
    agent: AgentProcess, connected: str
) -> None:
    wait_for("web reaches db", lambda: is_reached(connected))
    rule = "/v1/connect/intentions/exact?source=web&destination=db"
    assert agent.request("PUT", rule, b'{"Action": "deny"}').status == 200
    wait_for("the intention holds", lambda: not is_reached(connected))

    def write(**entry: Any) -> None:
        assert agent.request("PUT", "/v1/config", json.dumps(entry).encode()).json() is True

    write(Kind="proxy-defaults", Name="global", Config={"protocol": "http"})
    write(
        Kind="service-resolver", Name="db", Subsets={"v1": {"OnlyPassing": True}}, Failover={"*": {"Service": "spare"}}
    )
    write(Kind="service-splitter", Name="db", Splits=[{"Weight": 50, "ServiceSubset": "v1"}, {"Weight": 50}])
    write(Kind="service-router", Name="db", Routes=[{"Destination": {"Service": "other"}}])

    def routes() -> dict[str, list[str]] | None:
        """None until all of them have come to the agent."""
        found = asyncio.run(configuration(agent.address, XDS, "web-sidecar-proxy", agent.token))
        services = {name.partition(".default.")[0].rpartition("~")[2] for name in found[CLUSTERS]}
        return found if services == {LOCAL, "db", "v1.db", "other"} else None

    found = wait_for("its routes have come", routes)
    assert found[ENDPOINTS] and set(found[ENDPOINTS]) < set(found[CLUSTERS])
    assert any(name.startswith("db:") for name in found[LISTENERS])
