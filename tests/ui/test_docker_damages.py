"""What Docker damaged is explained, its cure looked at and made; what changes meanwhile is left alone."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.kit.processes import AgentProcess, Cluster, json_or_none
from tests.support.browser_settings import DESKTOP, PHONE
from tests.ui.accessibility import violations
from tests.ui.seeding import DN, DOCKER_KEYS, LOCK_FLAGS, get, put, put_many
from tests.ui.seeding import NETWORK as SOUND
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

REMOVED, MISCOUNTED = "e5" * 32, "f6" * 32
NETWORK, COUNT = f"{DN}network/{REMOVED}/", f"{DN}endpoint_count/{MISCOUNTED}/"


@pytest.fixture
def damaged(seeded: Cluster) -> Iterator[AgentProcess]:
    """A network that was removed halfway, and one without containers that Docker counts one for."""
    agent = seeded.agents[0]
    values = {
        NETWORK: {"id": REMOVED, "name": "half", "networkType": "overlay", "inDelete": True},
        f"{DN}network/{MISCOUNTED}/": {"id": MISCOUNTED, "name": "idle", "networkType": "overlay"},
        COUNT: {"Count": 1},
    }
    for key, value in values.items():
        put(agent, key, json.dumps(value).encode(), f"?flags={LOCK_FLAGS}")
    yield agent
    put_many(agent, [{"Verb": "delete", "Key": key} for key in values])


def test_a_repair_is_previewed_and_applied(site: BrowserTab, damaged: AgentProcess) -> None:
    page = site.open("dc1/docker")
    region = page.get_by_role("region", name="Damaged")
    expect(region).to_contain_text("Network half was removed only halfway")
    expect(region).to_contain_text("Every Docker engine that starts crashes until this is cured.")
    region.get_by_role("button", name="Look at the cure").first.click()
    dialog = page.get_by_role("dialog", name="Network half was removed only halfway")
    expect(dialog).to_contain_text(f"Delete {NETWORK}")
    assert site.writes == []
    dialog.get_by_role("button", name="Make this change").click()
    expect(page.get_by_text("Cured: Network half was removed only halfway")).to_be_visible()
    expect(region).not_to_contain_text("half was removed")
    assert json_or_none(damaged, f"/v1/kv/{NETWORK}") is None
    region.get_by_role("button", name="Look at the cure").click()
    dialog = page.get_by_role("dialog", name="Network idle has 0 endpoints, but Docker counts 1")
    expect(dialog.get_by_label(f"Change of {COUNT}")).to_contain_text('"Count": 0')
    dialog.get_by_role("button", name="Make this change").click()
    expect(region).to_have_count(0)
    count = get(damaged, COUNT)
    assert count is not None
    assert (count["Value"], count["Flags"]) == (b'{"Count":0}', LOCK_FLAGS)


def test_a_repair_of_keys_that_changed_meanwhile_does_nothing(site: BrowserTab, damaged: AgentProcess) -> None:
    page = site.open(f"dc1/docker/networks/{MISCOUNTED}")
    page.get_by_role("button", name="Look at the cure").click()
    put(damaged, COUNT, b'{"Count":2}')
    dialog = page.get_by_role("dialog")
    dialog.get_by_role("button", name="Make this change").click()
    expect(dialog).to_contain_text("Its keys have changed since they were shown")
    count = get(damaged, COUNT)
    assert count is not None and count["Value"] == b'{"Count":2}'


@pytest.mark.parametrize("moment", ["before_the_check", "after_the_check"])
def test_a_repair_does_nothing_if_the_deleted_network_has_returned(browser: Any, tmp_path: Path, moment: str) -> None:
    with Cluster(tmp_path, size=1, extra=["-ui"]) as cluster:
        cluster.start()
        agent, key = cluster.agents[0], f"{DN}network/{SOUND}/"
        put_many(agent, [{"Verb": "set", "Key": each["key"], "Value": each["value"]} for each in DOCKER_KEYS])
        names, network = json_or_none(agent, f"/v1/kv/{DN}?keys"), get(agent, key)
        assert network is not None
        put_many(agent, [{"Verb": "delete", "Key": key}])

        def restore_first(route: Any) -> None:
            put(agent, key, network["Value"])
            route.continue_()

        with BrowserTab(browser, agent.http_url, DESKTOP) as site:
            page = site.open("dc1/docker")
            page.get_by_role("button", name="Cure all").click()
            if moment == "before_the_check":
                put(agent, key, network["Value"])
            else:
                page.route("**/v1/txn", restore_first, times=1)
            page.get_by_role("dialog").get_by_role("button", name="Make these").click()
            expect(page.get_by_role("dialog")).to_contain_text("Its keys have changed since they were shown")
            assert len(site.writes) == (moment == "after_the_check")
        assert json_or_none(agent, f"/v1/kv/{DN}?keys") == names


def test_networks_are_not_shown_as_sound_before_the_check_has_answered(site: BrowserTab) -> None:
    networks = site.page.get_by_role("table", name="Networks")
    with site.held_back("**/docker-damages*"):
        site.open("dc1/docker")
        expect(networks).to_contain_text("checking for damage")
    expect(networks).not_to_contain_text("checking for damage")


@pytest.mark.parametrize(("scheme", "size"), [("light", PHONE), ("dark", DESKTOP)])
def test_docker_repair_page_and_dialog_have_no_accessibility_violations(
    browser: Any, damaged: AgentProcess, scheme: str, size: dict[str, int]
) -> None:
    with BrowserTab(browser, damaged.http_url, size, scheme) as site:
        page = site.open("dc1/docker")
        page.get_by_role("button", name="Cure all 2").click()
        page.get_by_text("Delete").first.click()
        expect(page.get_by_label(f"Value of {NETWORK}")).to_be_visible()
        assert violations(page) == []
        assert page.evaluate("document.documentElement.scrollWidth") <= size["width"]
        page.keyboard.press("Escape")
        expect(page.get_by_role("button", name="Cure all 2")).to_be_focused()
        assert violations(page) == []


def test_a_second_attempt_to_cure_all_makes_only_the_cures_that_are_left(
    site: BrowserTab, damaged: AgentProcess
) -> None:
    sent: list[Any] = []

    def fail_the_second(route: Any) -> None:
        sent.append(route)
        if len(sent) == 2:
            route.fulfill(status=500, body="No cluster leader")
        else:
            route.continue_()

    page = site.open("dc1/docker")
    page.route("**/v1/txn", fail_the_second)
    page.get_by_role("button", name="Cure all 2").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_role("button", name="Make these 2 changes").click()
    expect(dialog).to_contain_text("Already cured: 1 of 2.")
    dialog.get_by_role("button", name="Make this change").click()
    expect(page.get_by_text("Cured 2 damages")).to_be_visible()
    count = get(damaged, COUNT)
    assert count is not None and count["Value"] == b'{"Count":0}'


def test_networks_are_not_shown_as_sound_if_the_check_fails(site: BrowserTab) -> None:
    site.page.route("**/docker-damages*", lambda route: route.fulfill(status=500, body="out of memory"))
    page = site.open("dc1/docker")
    expect(page.locator(".notice").filter(has_text="could not be checked for damage")).to_contain_text("out of memory")
    expect(page.get_by_role("table", name="Networks")).to_contain_text("not checked for damage")
    page.get_by_role("link", name="Overview").click()
    expect(page.locator("section").filter(has_text="3 engines")).to_contain_text("not checked for damage")


def test_a_repair_that_lacks_a_permission_says_so(site: BrowserTab, damaged: AgentProcess) -> None:
    refusal = {"Results": None, "Errors": [{"OpIndex": 0, "What": "Permission denied"}]}
    page = site.open(f"dc1/docker/networks/{MISCOUNTED}")
    page.route("**/v1/txn", lambda route: route.fulfill(status=409, json=refusal))
    page.get_by_role("button", name="Look at the cure").click()
    page.get_by_role("button", name="Make this change").click()
    expect(page.get_by_role("dialog").get_by_role("alert")).to_have_text(f"{COUNT}: Permission denied")
