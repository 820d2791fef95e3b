"""The web UI shows and creates keys with a TTL. It makes none permanent by accident, and no permanent key temporary."""

import json
import re
from pathlib import Path

import pytest

from tests.kit.processes import MANAGEMENT, call_api
from tests.ui.key_changes import fill, prepare, prepare_import
from tests.ui.with_acls import cluster_with_acls, open_as

expect = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow

FOLDER = "dc1/kv/back/old/"


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with cluster_with_acls(tmp_path_factory.mktemp("expiring")) as cluster:
        cluster.start()
        yield cluster.agents[0]
    cluster.assert_no_tracebacks()


@pytest.fixture
def agent(server):
    fill(server, 1)
    call_api(server, "PUT", "/v1/expiring/back/old/cache?ttl=1h", 1)
    yield server
    call_api(server, "DELETE", "/v1/erase/back/?recurse")


def has_ttl(agent):
    entries = call_api(agent, "GET", "/v1/kv/back/?recurse")
    return {each["Key"].removeprefix("back/"): "Expires" in each for each in entries}


@pytest.mark.parametrize("change", ["Move", "Copy"])
def test_a_move_or_copy_skips_a_key_with_a_ttl(tab, agent, change):
    page = open_as(tab, MANAGEMENT, FOLDER)
    prepare(page, change, 2).click()
    expect(page.get_by_text("Skipped, because the key has a TTL")).to_be_visible()
    assert has_ttl(agent) == {"new/0000": False, "old/cache": True} | ({"old/0000": False} if change == "Copy" else {})


def test_undo_does_not_bring_back_a_deleted_key_that_had_a_ttl(tab, agent):
    page = open_as(tab, MANAGEMENT, FOLDER)
    prepare(page, "Delete", 2).click()
    page.locator(".toast").get_by_role("button", name="Undo").click()
    expect(page.get_by_text("Skipped, because the key has a TTL")).to_be_visible()
    assert has_ttl(agent) == {"old/0000": False}


def test_an_import_over_a_key_with_a_ttl_writes_a_permanent_key(tab, agent):
    page = open_as(tab, MANAGEMENT, FOLDER)
    button = prepare_import(page, ["back/old/cache"])
    expect(page.get_by_role("dialog")).to_contain_text("1 of them has a TTL")
    button.click()
    expect(page.locator(".toast").get_by_role("button", name="Undo")).to_be_visible()
    assert has_ttl(agent) == {"old/0000": False, "old/cache": False}


def test_an_export_leaves_out_and_counts_the_keys_with_a_ttl(tab, agent):
    page = open_as(tab, MANAGEMENT, FOLDER)
    with page.expect_download() as download:
        page.get_by_role("button", name="Export").click()
    assert [each["key"] for each in json.loads(Path(download.value.path()).read_text())] == ["back/old/0000"]
    expect(page.locator(".toast")).to_contain_text("but not 1 with a TTL")


def test_a_key_is_created_with_a_ttl_which_the_pages_show_and_saving_keeps(tab, agent):
    page = open_as(tab, MANAGEMENT, "dc1/kv/back/create?name=pass")
    page.get_by_label("TTL").fill("a while")
    page.get_by_role("button", name="Create the key").click()
    expect(page.get_by_role("alert")).to_contain_text("a while")
    page.get_by_label("TTL").fill("10m")
    page.get_by_role("button", name="Create the key").click()
    expect(page.locator(".facts time")).to_contain_text(re.compile("in (9|10) min"))
    [created] = call_api(agent, "GET", "/v1/kv/back/pass")
    page.get_by_role("button", name="Edit").click()
    page.get_by_role("textbox", name="Value of").fill("edited")
    page.get_by_role("button", name="Save and close").click()
    expect(page.get_by_text("Saved back/pass")).to_be_visible()
    assert call_api(agent, "GET", "/v1/kv/back/pass")[0]["Expires"] == created["Expires"]
    expect(tab.open("dc1/kv/back/").get_by_role("row").filter(has_text="pass")).to_contain_text("expires")


@pytest.mark.parametrize("for_ever", [False, True], ids=["with a new TTL", "for ever"])
def test_saving_a_key_that_has_expired_meanwhile_asks_how_long_it_lives(tab, agent, for_ever):
    page = open_as(tab, MANAGEMENT, f"{FOLDER}cache/edit")
    page.get_by_role("button", name="Edit").click()
    page.get_by_role("textbox", name="Value of").fill("edited")
    call_api(agent, "PUT", "/v1/expiring/back/old/cache?ttl=1ms", 1)
    expect(page.get_by_text("This key was deleted elsewhere")).to_be_visible()
    page.get_by_role("button", name="Save", exact=True).click()
    expect(page.get_by_role("button", name="Save mine")).to_be_disabled()
    if for_ever:
        page.get_by_label("Keep it for ever").check()
    else:
        page.get_by_label("TTL").fill("1h")
    page.get_by_role("button", name="Save mine").click()
    expect(page.get_by_text("Saved back/old/cache")).to_be_visible()
    assert has_ttl(agent)["old/cache"] is not for_ever


def test_saving_over_a_value_that_has_got_a_ttl_meanwhile_warns_that_it_expires(tab, agent):
    page = open_as(tab, MANAGEMENT, f"{FOLDER}0000/edit")
    page.get_by_role("button", name="Edit").click()
    page.get_by_role("textbox", name="Value of").fill("edited")
    call_api(agent, "PUT", "/v1/expiring/back/old/0000?ttl=1h", 2)
    page.get_by_role("button", name="Save", exact=True).click()
    expect(page.get_by_text("If you save over it, your value expires too")).to_be_visible()
