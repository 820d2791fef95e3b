"""Maintenance, deregistration and force-leave in the web UI: by which agent, with which token, and in a race."""

import json
import os
import re
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest

from tests.kit.processes import MANAGEMENT, PYCONSUL, AgentProcess, Cluster, call_api, wait_for
from tests.support.browser_settings import DESKTOP
from tests.ui.accessibility import OF_COLOURS, violations
from tests.ui.site_under_test import BrowserTab
from tests.ui.with_acls import cluster_with_acls, open_as, token_with, write

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

ODD = "-a  b'c\"/$HOME%41?x#y"
READ = 'node_prefix "" { policy = "read" } service_prefix "" { policy = "read" } '
ACTIONS = re.compile("maintenance|Deregister|Force leave|Remove from")
ASKS_TO_WRITE = re.compile('"(node|service)","Segment":"[^"]*","Access":"write"')
PATIENT = "gossip_lan { suspicion_mult = 10 }"
"""A busy machine is no failure. The first tests run while the killed agent is suspected."""
LEFT, FAILED = 3, 4


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """The server docker1, and the client agents ``near`` and ``lost``, which is killed. All have instances of web."""
    with cluster_with_acls(tmp_path_factory.mktemp("actions"), "-hcl", PATIENT) as cluster:
        server, near, lost = cluster.agents[0], cluster.new_client(2, name="near"), cluster.new_client(3, name="lost")
        server.start()
        for client in (near, lost):
            client.start(wait=False)
        for client in (near, lost):
            client.wait_until_serving()
        cluster.wait_until_whole()
        for agent in (server, near, lost):
            register(agent, ODD, "critical")
            register(agent, "web-1", "passing")
        wait_for("all instances are in the catalog", lambda: len(instances(server)) == 6)
        lost.kill9()
        yield cluster
    cluster.assert_no_tracebacks()


@pytest.fixture
def site(browser: object, cluster: Cluster) -> Iterator[BrowserTab]:
    """The web UI of the server."""
    with BrowserTab(browser, cluster.agents[0].http_url, DESKTOP) as opened:
        yield opened


def register(agent: AgentProcess, service_id: str, status: str) -> None:
    write(agent, "agent/service/register", {"Name": "web", "ID": service_id, "Check": {"TTL": "1h", "Status": status}})


def register_external(agent: AgentProcess, status: str, port: int = 80) -> None:
    check = {"CheckID": "c", "Name": "c", "Status": status, "ServiceID": "ext"}
    service = {"Service": "outer", "ID": "ext", "Port": port}
    write(agent, "catalog/register", {"Node": "outside", "Address": "192.0.2.1", "Service": service, "Check": check})


def instances(agent: AgentProcess, name: str = "web") -> set[tuple[str, str]]:
    return {(each["Node"], each["ServiceID"]) for each in call_api(agent, "GET", f"/v1/catalog/service/{name}")}


def maintenance(agent: AgentProcess) -> dict[str, str]:
    """The reasons by service ID, which is empty for the node."""
    checks = call_api(agent, "GET", "/v1/agent/checks").values()
    return {each["ServiceID"]: each["Notes"] for each in checks if "_maintenance" in each["CheckID"]}


def instance_path(node: str, service_id: str, name: str = "web") -> str:
    return f"dc1/services/{name}/instances/{node}/{quote(service_id, safe='')}/health-checks"


def ask_for(site: BrowserTab, action: str, picture: str = "") -> Any:
    """Opens a dialog. One with a ``picture`` is checked for accessibility, and saved if PYCONSUL_DIALOGS is set."""
    site.page.get_by_role("button", name=action, exact=True).click()
    dialog = site.page.get_by_role("dialog")
    expect(dialog).to_be_visible()
    if picture:
        assert violations(site.page) == []
        for look in site.looks():
            assert dialog.evaluate("dialog => dialog.scrollWidth <= dialog.clientWidth"), look
            if look == "phone-dark":
                assert violations(site.page, OF_COLOURS) == []
            if folder := os.environ.get("PYCONSUL_DIALOGS"):
                site.page.screenshot(path=Path(folder) / f"action-{picture}-{look}.png")
    return dialog


def confirm(dialog: Any) -> None:
    dialog.locator(".dialog-actions button").last.click()


def run_command(dialog: Any, agent: AgentProcess) -> None:
    """Runs the command as it is displayed, in a shell."""
    command = dialog.locator(".command code").inner_text().replace("pyconsul", shlex.join(PYCONSUL), 1)
    environment = {**os.environ, "CONSUL_HTTP_ADDR": agent.http_url, "CONSUL_HTTP_TOKEN": MANAGEMENT}
    subprocess.run(["sh", "-c", command], env=environment, check=True, timeout=60)


def wait_until_lost(cluster: Cluster) -> None:
    server = cluster.agents[0]
    wait_for("lost has failed", lambda: server.members()["lost"] == FAILED and "lost" not in gossiping(server), 120)


def gossiping(agent: AgentProcess) -> set[str]:
    return {
        each["Node"] for each in call_api(agent, "GET", "/v1/health/state/passing") if each["CheckID"] == "serfHealth"
    }


@pytest.mark.parametrize("service_id", [ODD, ""], ids=["instance", "node"])
def test_maintenance_can_be_started_and_ended_on_the_agent_that_serves_the_ui(
    browser: object, cluster: Cluster, service_id: str
) -> None:
    server, near = cluster.agents[0], cluster.clients[0]
    rule = 'service "web"' if service_id else 'node "near"'
    token = token_with(server, READ + rule + ' { policy = "write" }')
    with BrowserTab(browser, near.http_url, DESKTOP) as site:
        open_as(site, token, instance_path("near", service_id) if service_id else "dc1/nodes/near")
        dialog = ask_for(site, "Start maintenance", "maintenance" if service_id else "")
        dialog.get_by_label("Reason").fill("new disk & <b>")
        assert site.writes == []
        site.page.keyboard.press("Enter")
        expect(dialog).to_have_count(0)
        assert (maintenance(near), maintenance(server)) == ({service_id: "new disk & <b>"}, {})
        confirm(ask_for(site, "End maintenance"))
        expect(site.page.get_by_role("button", name="Start maintenance")).to_be_visible()
        assert maintenance(near) == {}


def test_an_action_for_another_agent_is_shown_as_a_command(site: BrowserTab, cluster: Cluster) -> None:
    """The server has an instance with the same ID."""
    server, near = cluster.agents[0], cluster.clients[0]
    page = open_as(site, MANAGEMENT, instance_path("near", ODD))
    dialog = ask_for(site, "Start maintenance", "command")
    expect(dialog).to_contain_text("Only the agent of near can do this")
    dialog.get_by_label("Reason").fill("it's $(late)")
    run_command(dialog, near)
    page.keyboard.press("Escape")
    assert (maintenance(near), maintenance(server)) == ({ODD: "it's $(late)"}, {})
    expect(ask_for(site, "End maintenance")).to_contain_text("pyconsul maint -disable -service='-a")
    page.keyboard.press("Escape")
    run_command(ask_for(site, "Deregister"), near)
    expect(page.get_by_text("There is no such instance")).to_be_visible()
    assert ("docker1", ODD) in instances(server)
    site.open("dc1/nodes/near")
    expect(ask_for(site, "Start maintenance").locator(".command code")).to_have_text("pyconsul maint -enable")
    assert site.writes == []
    register(near, ODD, "critical")


def test_a_dead_instance_is_deregistered_at_its_own_agent(site: BrowserTab, cluster: Cluster) -> None:
    server = cluster.agents[0]
    register(server, "dead/1", "critical")
    page = open_as(site, MANAGEMENT, instance_path("docker1", "dead/1"))
    confirm(ask_for(site, "Deregister", "deregister"))
    expect(page.get_by_text("Deregistered dead/1 from docker1")).to_be_visible()
    assert "dead/1" not in call_api(server, "GET", "/v1/agent/services")  # or anti-entropy would bring it back


@pytest.mark.access_control
def test_action_buttons_depend_on_token_permissions_and_health_status(site: BrowserTab, cluster: Cluster) -> None:
    server = cluster.agents[0]
    wait_until_lost(cluster)
    other = token_with(server, READ + 'service "db" { policy = "write" } node "near" { policy = "write" }')
    nodes = token_with(server, READ + 'node "docker1" { policy = "write" } node "lost" { policy = "write" }')
    for token, path, offered in (
        (other, instance_path("docker1", ODD), []),
        (other, instance_path("lost", ODD), []),
        (other, "dc1/nodes/lost", []),
        (nodes, instance_path("docker1", ODD), []),
        (nodes, instance_path("lost", ODD), ["Deregister"]),
        (nodes, "dc1/nodes/lost", ["Start maintenance"]),
        (MANAGEMENT, instance_path("docker1", "web-1"), ["Start maintenance"]),
    ):
        with site.page.expect_response(lambda response: ASKS_TO_WRITE.search(response.request.post_data or "")):
            page = open_as(site, token, path)
        expect(page.get_by_role("link", name="Health checks")).to_be_visible()
        page.evaluate("fetch('/v1/status/leader').then(() => new Promise(requestAnimationFrame))")
        expect(page.get_by_role("button", name=ACTIONS), path).to_have_text(offered)
        assert "Read-only" not in site.main_text()


def test_external_instance_is_not_deregistered_if_it_changed_since_the_dialog_opened(
    site: BrowserTab, cluster: Cluster
) -> None:
    server = cluster.agents[0]
    register_external(server, "critical")
    token = token_with(server, READ + 'service "outer" { policy = "write" }')
    page = open_as(site, token, instance_path("outside", "ext", "outer"))
    expect(ask_for(site, "Start maintenance")).to_contain_text("outside has none")
    page.keyboard.press("Escape")
    dialog = ask_for(site, "Deregister")
    for status, port, said in (("passing", 80, "ext came back to life"), ("critical", 81, "ext was registered anew")):
        register_external(server, status, port)
        confirm(dialog)
        expect(dialog.get_by_role("alert")).to_contain_text(f"Nothing was done: {said}")
    assert site.writes == []
    register_external(server, "critical")
    confirm(dialog)
    expect(page.get_by_text("Deregistered ext from outside")).to_be_visible()
    assert instances(server, "outer") == set()


def test_rejected_maintenance_request_shows_its_error_in_the_dialog(site: BrowserTab, cluster: Cluster) -> None:
    server, near = cluster.agents[0], cluster.clients[0]
    token = token_with(server, READ + 'service "web" { policy = "write" }')
    page = open_as(site, token, instance_path("docker1", "web-1"))
    dialog = ask_for(site, "Start maintenance")

    def balance_to_near(route: Any) -> None:
        answer = near.request("PUT", route.request.url.removeprefix(site.base))
        route.fulfill(status=answer.status, body=answer.body)

    page.route("**/v1/agent/service/maintenance/**", balance_to_near, times=1)
    confirm(dialog)
    expect(dialog.get_by_role("alert")).to_contain_text('is for the agent of node "docker1", but reached "near"')
    [policy] = server.request("GET", "/v1/acl/token/self", token=token).json()["Policies"]
    write(server, f"acl/policy/{policy['ID']}", {**policy, "Rules": READ})
    confirm(dialog)
    expect(dialog.get_by_role("alert")).to_contain_text("lacks permission 'service:write'")
    assert maintenance(server) == maintenance(near) == {}


def test_force_leave_does_nothing_if_the_failed_server_has_recovered(site: BrowserTab, cluster: Cluster) -> None:
    failed = [{**each, "Status": FAILED} for each in call_api(cluster.agents[0], "GET", "/v1/agent/members")]
    site.page.route("**/v1/agent/members?*", lambda route: route.fulfill(body=json.dumps(failed)))  # the page's polls
    open_as(site, MANAGEMENT, "dc1/nodes/docker1")
    dialog = ask_for(site, "Force leave", "force-leave")
    expect(dialog).to_contain_text("The leader removes it from Raft")
    confirm(dialog)
    expect(dialog.get_by_role("alert")).to_contain_text("docker1 came back to life")
    assert site.writes == []


def test_failed_node_can_have_an_instance_deregistered_be_forced_to_leave_and_be_pruned(
    browser: object, cluster: Cluster
) -> None:
    """By the web UI of another client agent. It removes the node, so it is the last test."""
    server, near = cluster.agents[0], cluster.clients[0]
    wait_until_lost(cluster)
    with BrowserTab(browser, near.http_url, DESKTOP) as site:
        page = open_as(site, MANAGEMENT, instance_path("lost", "web-1"))
        expect(ask_for(site, "Start maintenance")).to_contain_text("It has failed, so this has to wait")
        page.keyboard.press("Escape")
        confirm(ask_for(site, "Deregister"))
        expect(page.get_by_text("Deregistered web-1 from lost")).to_be_visible()
        assert {node for node, service_id in instances(server) if service_id == "web-1"} == {"docker1", "near"}

        open_as(site, token_with(server, READ + 'operator = "write"'), "dc1/nodes/lost")
        confirm(ask_for(site, "Force leave"))
        wait_for("lost has left", lambda: server.members()["lost"] == LEFT and "lost" not in server.catalog())
        site.open("dc1/nodes/lost")
        confirm(ask_for(site, "Remove from members"))
        wait_for("lost is pruned", lambda: "lost" not in near.members())
