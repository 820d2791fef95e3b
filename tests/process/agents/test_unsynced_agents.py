"""Agents that must not or cannot sync, as ``doctor`` sees them from another agent."""

import json
from functools import partial
from pathlib import Path
from subprocess import CompletedProcess

import pytest

from tests.kit.processes import (
    MANAGEMENT,
    AgentProcess,
    Cluster,
    acl_flags,
    new_token,
    run_command,
    wait_for,
    wait_for_log,
)

pytestmark = pytest.mark.slow

PROMETHEUS = 'telemetry { prometheus_retention_time = "1m", disable_hostname = true }'
WEB = json.dumps({"Name": "web", "Check": {"TTL": "1h", "Status": "passing"}}).encode()


def command(agent: AgentProcess, token: str, *words: str) -> CompletedProcess[str]:
    return run_command(*words, f"-token={token}", address=agent.address)


def doctor(agent: AgentProcess) -> str:
    return command(agent, agent.token, "doctor").stdout


def test_an_agent_with_a_duplicate_node_id_does_not_change_or_deregister_the_live_node(tmp_path: Path) -> None:
    with Cluster(tmp_path, size=1) as cluster:
        cluster.start()
        server, live = cluster.agents[0], cluster.start_client(2, name="app")
        live.request("PUT", "/v1/agent/service/register", WEB)
        before = wait_for("web passes", lambda: server.request("GET", "/v1/health/service/web?passing").json())
        clone = cluster.new_client(3, ["-node", "app", "-node-id", (live.data_dir / "node-id").read_text()])
        clone.start()
        wait_for_log(clone, "belongs to the agent at")
        wait_for("doctor names both", lambda: f"{live.address} and {clone.address} have the same" in doctor(live))
        assert clone.terminate() == 0
        wait_for("the conflict is over", lambda: "have the same" not in doctor(server))
        [after] = server.request("GET", "/v1/health/service/web?passing").json()
        assert after["Service"] == before[0]["Service"]
    cluster.assert_no_tracebacks()


def test_an_agent_syncs_despite_a_wrong_catalog_address_but_its_duplicate_does_not(tmp_path: Path) -> None:
    with Cluster(tmp_path, size=1) as cluster:
        cluster.start()
        server, live = cluster.agents[0], cluster.start_client(2, name="app")
        clone = cluster.new_client(3, ["-node", "app", "-node-id", (live.data_dir / "node-id").read_text()])
        misaddress = partial(server.request, "PUT", "/v1/catalog/register", b'{"Node": "app", "Address": "127.0.0.1"}')
        misaddress()
        live.kill9()
        live.start()
        live.request("PUT", "/v1/agent/service/register", WEB)
        wait_for("web is listed", lambda: misaddress() and server.request("GET", "/v1/catalog/service/web").json())
        misaddress()
        clone.start()
        wait_for_log(clone, "belongs to the agent at")
        assert "belongs to the agent at" in command(clone, "", "services", "register", "-name=cloned").stderr
        assert set(server.request("GET", "/v1/catalog/node/app").json()["Services"]) == {"web"}
    cluster.assert_no_tracebacks()


@pytest.mark.access_control
def test_a_check_syncs_only_if_its_token_allows_it_and_doctor_reports_a_failed_disk_write(tmp_path: Path) -> None:
    checks = [
        {"id": name, "name": name, "service_id": "web", "ttl": "1h", "token": token}
        for name, token in (("allowed", MANAGEMENT), ("denied", "anonymous"), ("unknown", "no such token"))
    ]
    config = tmp_path / "web.json"
    config.write_text(json.dumps({"service": {"name": "web", "token": MANAGEMENT}, "checks": checks}))
    with Cluster(tmp_path, size=1, extra=[*acl_flags(), "-hcl", PROMETHEUS], token=MANAGEMENT) as cluster:
        cluster.start()
        server = cluster.agents[0]
        cluster.start_client(2, ["-config-file", str(config)])
        [web] = wait_for("web is listed", lambda: server.request("GET", "/v1/health/service/web").json())
        created = {each["CheckID"]: each["CreateIndex"] for each in web["Checks"] if each["ServiceID"]}
        assert created == {"allowed": web["Service"]["CreateIndex"]}

        (server.data_dir / "checks" / "owners").touch()
        assert server.request("PUT", "/v1/agent/maintenance?enable=true").status == 500
        assert "a restart may lose changes: cannot write" in doctor(server)
        assert b"consul_agent_sync_failing 1" in server.request("GET", "/v1/agent/metrics?format=prometheus").body
        (server.data_dir / "checks" / "owners").unlink()
        assert server.request("PUT", "/v1/agent/maintenance?enable=true").status == 200
        assert "a restart may lose changes" not in doctor(server)
    cluster.assert_no_tracebacks()


@pytest.mark.access_control
def test_doctor_reports_a_deleted_service_token_until_the_service_is_registered_again(tmp_path: Path) -> None:
    with Cluster(tmp_path, size=1, extra=acl_flags(), token=MANAGEMENT) as cluster:
        cluster.start()
        server, client = cluster.agents[0], cluster.start_client(2, ["-hcl", PROMETHEUS])
        made = server.request("PUT", "/v1/acl/token", b'{"ServiceIdentities": [{"ServiceName": "web"}]}').json()
        client.token = made["SecretID"]
        assert client.request("PUT", "/v1/agent/service/register", WEB).status == 200
        client.token = MANAGEMENT
        server.request("DELETE", f"/v1/acl/token/{made['AccessorID']}")
        client.request("PUT", "/v1/agent/check/fail/service:web")
        assert "refuse the registration of service web: ACL not found" in doctor(client)
        assert b"consul_agent_sync_failing 1" in client.request("GET", "/v1/agent/metrics?format=prometheus").body
        wait_for("the server knows of it", lambda: f"{client.name} cannot sync" in doctor(server))
        assert f"refuse changes from {client.name}," in command(server, MANAGEMENT, "health").stderr
        client.request("PUT", "/v1/agent/service/register", WEB)
        wait_for("it syncs again", lambda: "cannot sync" not in doctor(server))
    cluster.assert_no_tracebacks()


@pytest.mark.access_control
@pytest.mark.parametrize("deleted", ["service", "operator"])
def test_maintenance_needs_the_token_of_the_service_or_of_the_operator(tmp_path: Path, deleted: str) -> None:
    with Cluster(tmp_path, size=1, extra=acl_flags(), token=MANAGEMENT) as cluster:
        cluster.start()
        server, client = cluster.agents[0], cluster.start_client(2)
        identity = b'{"ServiceIdentities": [{"ServiceName": "web"}]}'
        made = {each: server.request("PUT", "/v1/acl/token", identity).json() for each in ("service", "operator")}

        def listed(query: str = "") -> list[object]:
            return server.request("GET", f"/v1/health/service/web{query}").json()

        client.token = made["service"]["SecretID"]
        assert client.request("PUT", "/v1/agent/service/register", WEB).status == 200
        wait_for("web passes", lambda: listed("?passing"))
        if deleted == "service":
            server.request("DELETE", f"/v1/acl/token/{made['service']['AccessorID']}")
        client.token = made["operator"]["SecretID"]
        assert client.request("PUT", "/v1/agent/service/maintenance/web?enable=true").status == 200
        assert listed() and not listed("?passing")
        assert not any(client.token in each.read_text() for each in (client.data_dir / "checks").glob("*.json"))
        client.token = MANAGEMENT
        if deleted == "operator":  # the catalog loses the service, and gets it back with its maintenance
            server.request("DELETE", f"/v1/acl/token/{made['operator']['AccessorID']}")
            server.request(
                "PUT", "/v1/catalog/deregister", json.dumps({"Node": client.name, "ServiceID": "web"}).encode()
            )
            assert client.request("PUT", "/v1/agent/check/warn/service:web").status == 200
            assert listed() and not listed("?passing")
            assert client.request("PUT", "/v1/agent/check/pass/service:web").status == 200
            assert not listed("?passing")
        assert client.request("PUT", "/v1/agent/service/maintenance/web?enable=false").status == 200
        assert listed("?passing")
    cluster.assert_no_tracebacks()


@pytest.mark.access_control
@pytest.mark.parametrize("agent_token", [MANAGEMENT, ""], ids=["agent token", "no agent token"])
def test_maintenance_that_failed_to_sync_can_be_enabled_and_disabled_with_a_valid_token(
    tmp_path: Path, agent_token: str
) -> None:
    with Cluster(tmp_path, size=1, extra=acl_flags(), token=MANAGEMENT) as cluster:
        cluster.start()
        server, client = cluster.agents[0], cluster.start_client(2)
        assert client.request("PUT", "/v1/agent/token/agent", json.dumps({"Token": agent_token}).encode()).status == 200
        made = server.request("PUT", "/v1/acl/token", b'{"ServiceIdentities": [{"ServiceName": "web"}]}').json()
        passing = partial(server.request, "GET", "/v1/health/service/web?passing")
        client.token = made["SecretID"]
        assert client.request("PUT", "/v1/agent/service/register", WEB).status == 200
        server.request("DELETE", f"/v1/acl/token/{made['AccessorID']}")
        assert client.request("PUT", "/v1/agent/service/maintenance/web?enable=true").status == 200  # it is cached
        assert bool(passing().json()) == (not agent_token), "the agent token stands in for the deleted one"
        client.token = MANAGEMENT
        assert client.request("PUT", "/v1/agent/service/maintenance/web?enable=true").status == 200
        assert not passing().json()
        assert client.request("PUT", "/v1/agent/service/maintenance/web?enable=false").status == 200
        assert passing().json()
    cluster.assert_no_tracebacks()


@pytest.mark.access_control
def test_the_warning_about_an_unsynced_service_is_shown_only_to_a_token_for_that_service(tmp_path: Path) -> None:
    with Cluster(tmp_path, size=1, extra=acl_flags(), token=MANAGEMENT) as cluster:
        cluster.start()
        server, client = cluster.agents[0], cluster.start_client(2)
        web, db = (new_token(server, name, f'service "{name}" {{ policy = "write" }}') for name in ("web", "db"))
        done = command(client, web, "services", "register", "-name=web")
        assert (done.returncode, done.stdout, done.stderr) == (0, "Registered service: web\n", "")
        assert "Warning" not in command(client, web, "health", "-service=web").stderr
        server.kill9()
        done = command(client, web, "services", "register", "-name=web", "-port=80")
        assert (done.returncode, done.stdout) == (0, "Registered service: web\n")
        assert done.stderr.startswith('Warning: service "web" may be missing or outdated in the catalog')
        client.token = web
        assert "x-pyconsul-warnings" in client.request("GET", "/v1/agent/services").headers
        client.token = db
        assert "x-pyconsul-warnings" not in client.request("GET", "/v1/agent/services").headers
    cluster.assert_no_tracebacks()
