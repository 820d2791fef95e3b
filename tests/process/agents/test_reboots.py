"""Discovery and locks after hosts have been down."""

import socket

import pytest

from tests.kit.processes import call_api, sees, wait_for, whole_cluster


def passing(agent, name):
    return [each["Node"]["Node"] for each in call_api(agent, "GET", f"/v1/health/service/{name}?passing")]


@pytest.mark.gate
def test_after_an_agent_leaves_and_restarts_only_checks_of_running_services_pass(tmp_path):
    with whole_cluster(tmp_path, 1) as cluster, socket.create_server(("127.0.0.1", 0)) as alive:
        [server], client = cluster.agents, cluster.start_client(2)
        with socket.create_server(("127.0.0.1", 0)) as dying:
            for name, listener in (("alive", alive), ("dead", dying)):
                check = {"TCP": f"127.0.0.1:{listener.getsockname()[1]}", "Interval": "1000h", "Status": "passing"}
                service = {"Name": name, "Check": check | {"FailuresBeforeCritical": 3}}
                call_api(client, "PUT", "/v1/agent/service/register", service)
            wait_for("both pass", lambda: passing(server, "alive") and passing(server, "dead"))
            client.terminate()
        wait_for("it has left", lambda: client.name not in server.catalog())
        client.start()
        assert call_api(client, "GET", "/v1/agent/checks")["service:dead"]["Status"] == "critical"
        wait_for("the one that runs passes", lambda: passing(server, "alive"))
        wait_for("the other is listed", lambda: call_api(server, "GET", "/v1/catalog/service/dead"))
        assert not passing(server, "dead")


@pytest.mark.slow
@pytest.mark.consensus
def test_a_restarted_leader_rejoins_live_hosts_and_releases_the_lock_of_a_dead_host(tmp_path):
    """More hosts than a rejoin asks, and none of them knows the server or another."""
    with whole_cluster(tmp_path, 1) as cluster:
        [server], (lost, *others) = cluster.agents, [cluster.start_client(number) for number in range(2, 14)]
        names = {each.name for each in (server, *others)}
        wait_for("all are registered", lambda: server.healthy_nodes() == names | {lost.name})
        for each in (lost, *others):
            session = call_api(each, "PUT", "/v1/session/create")["ID"]
            each.kv_put(f"lock/{each.name}?acquire={session}", b"")
        for each in (server, lost, *others):
            each.kill9()
        for each in others:
            (each.data_dir / "serf/local.snapshot").unlink()
            position = each.arguments.index("-retry-join")
            del each.arguments[position : position + 2]
            each.start()
        server.start()
        wait_for("the lost host has failed", lambda: server.leader_address() and server.healthy_nodes() == names, 90)
        assert sees(server, names)
        held = {each["Key"] for each in call_api(server, "GET", "/v1/kv/lock?recurse") if "Session" in each}
        assert held == {f"lock/{each.name}" for each in others}
