"""Rules that hold on every page. Pages are found by their links, so a new one is tested without being named."""

import re
from collections.abc import Iterator
from typing import Any

import pytest

from tests.kit.processes import MANAGEMENT, AgentProcess, call_api
from tests.support.browser_settings import DESKTOP
from tests.ui.late_answers import outlast_an_attempt
from tests.ui.seeding import DOCKER_KEYS, ENGINES, check, put, put_many, register, register_engine, session
from tests.ui.site_under_test import ASKED, BrowserTab
from tests.ui.with_acls import cluster_with_acls, open_as, token_with, write

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = [pytest.mark.slow, pytest.mark.access_control, pytest.mark.timeout(1800)]

WITHOUT_LINKS = (
    "overview", "docker", "kv/app/create", "kv/app/?deleted=1", "kv/app/?below=1&q=secret", "kv/secret/pw",
    "intentions/create", "search?q=secret", "acls/tokens/create", "acls/policies/create", "acls/roles/create",
    "load?tab=memory&prefix=secret/", "acls/tokens/00000000-0000-0000-0000-000000000002",
)  # fmt: skip
"""The first page, those that only a button or a typed address leads to, and a token that is not in use."""

SEES_A_PART = """
    key_prefix "app/" { policy = "write" }  key_prefix "app/secret" { policy = "deny" }
    key_prefix "docker/nodes/" { policy = "read" }  key "docker/" { policy = "read" }
    service "web" { policy = "write" intentions = "write" }  node "outside" { policy = "read" }  operator = "read"
"""
SEES_ALL_BUT_A_PART = """
    key_prefix "" { policy = "read" }  key_prefix "secret/" { policy = "deny" }
    key_prefix "app/secret" { policy = "deny" }  key_prefix "docker/network/v1.0/endpoint/" { policy = "deny" }
    service_prefix "" { policy = "read" }  service "secret" { policy = "deny" }
    node_prefix "" { policy = "read" }  node "secret" { policy = "deny" }
    session_prefix "" { policy = "read" }  session "docker1" { policy = "deny" }
    event_prefix "" { policy = "read" }  event "secret" { policy = "deny" }  operator = "read"  acl = "read"
"""
ABSENCE = re.compile(r"\b(no|none|nothing|not|never|nobody)\b|(^|\(| )0($|\)| (?!%|B|s$))", re.IGNORECASE)
MODESTY = re.compile(r"may (not )?(see|read|write)|permission|hidden|not logged in|not be checked|not checked", re.I)


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    """Has something of every kind, and of most kinds something that is called secret."""
    with cluster_with_acls(tmp_path_factory.mktemp("all")) as cluster:
        cluster.start()
        agent = cluster.agents[0]
        register_engine(agent, ENGINES[0])
        put_many(agent, [{"Verb": "set", "Key": each["key"], "Value": each["value"]} for each in DOCKER_KEYS])
        for key, value in (("app/motd", b"hi"), ("app/motd", b"hello"), ("secret/pw", b"1"), ("app/secret-old", b"2")):
            put(agent, key, value)
        call_api(agent, "DELETE", "/v1/kv/app/secret-old")
        put(agent, "app/lock", b"", f"?acquire={session(agent, name='secret')}")
        put(agent, "app/secret", b"3")
        register(agent, "outside", {"Service": "web"}, check("web"))
        register(agent, "secret", {"Service": "secret", "Tags": ["secret"]}, check("secret", "critical"))
        write(agent, "connect/intentions/exact?source=secret&destination=secret", {"Action": "deny"})
        write(agent, "event/fire/secret")
        write(agent, "acl/role", {"Name": "readers"})
        write(agent, "acl/policy", {"Name": "anything"})
        call_api(agent, "POST", "/v1/operator/raft/verify")
        yield agent
    cluster.assert_no_tracebacks()


def show(tab: BrowserTab, path: str) -> Any:
    page = tab.open(path)
    expect(page.locator("main .loading")).to_have_count(0)
    outlast_an_attempt(page)
    expect(page.locator("main .loading")).to_have_count(0)
    return page


def shape_of(path: str) -> str:
    """Pages of one shape show the same kind of thing. Those with the word secret differ from the others."""
    return re.sub(r"\d+", "N", re.sub(r"(?<=kv/docker/).*|(?<=[/=])[0-9a-f-]{36,}", "…", path))


@pytest.fixture(scope="module")
def pages(browser: Any, agent: AgentProcess) -> list[str]:
    """One address of each shape."""
    found = {shape_of(f"dc1/{path}"): f"dc1/{path}" for path in WITHOUT_LINKS}
    queue = list(found.values())
    with BrowserTab(browser, agent.http_url, DESKTOP) as tab:
        open_as(tab, MANAGEMENT, "settings")
        for path in queue:
            links = (
                show(tab, path).locator("a[href^='/ui/']").evaluate_all("all => all.map((a) => a.getAttribute('href'))")
            )
            for link in (each.removeprefix("/ui/") for each in links):
                if shape_of(link) not in found and not re.search(r"load\?.*(prefix|server)=", link):
                    found[shape_of(link)] = link
                    queue.append(link)
    assert {"dc1/sessions", "dc1/kv/app/?view=history", "dc1/nodes/secret/lock-sessions"} <= set(queue)
    return queue


def lines_of(tab: BrowserTab, path: str) -> set[str]:
    """What the page says, also when the user looks for the word secret."""
    page = show(tab, path)
    text = tab.main_text()
    for field in page.locator("main .filter-input, main input[list]").all():
        if field.is_enabled():
            field.fill("secret")
            outlast_an_attempt(page)
            text += "\n" + tab.main_text()
    return set(text.splitlines())


def test_no_page_claims_an_absence_or_a_zero_for_what_is_hidden(browser, agent, pages):
    """A claim is wrong if the administrator's page does not make it too."""
    wrong = {}
    secrets = [MANAGEMENT, token_with(agent, SEES_A_PART), token_with(agent, SEES_ALL_BUT_A_PART)]
    with (
        BrowserTab(browser, agent.http_url, DESKTOP) as whole,
        BrowserTab(browser, agent.http_url, DESKTOP) as part,
        BrowserTab(browser, agent.http_url, DESKTOP) as most,
    ):
        for tab, secret in zip((whole, part, most), secrets, strict=True):
            tab.page.on("dialog", lambda question: question.accept())
            open_as(tab, secret, "settings")
        for path in pages:
            claims = {line for tab in (part, most) for line in lines_of(tab, path) if ABSENCE.search(line)}
            if claims := {line for line in claims if not MODESTY.search(line)}:
                wrong[path] = sorted(claims - lines_of(whole, path))
    assert {path: lines for path, lines in wrong.items() if lines} == {}


class LateNetwork:
    """Once ``is_late``, the reads of checks wait. No write reaches the agent, so all pages find the same data."""

    def __init__(self, page: Any) -> None:
        self.is_late = False
        self.held: list[Any] = []
        page.route("**/v1/**", self._route)

    def _route(self, route: Any) -> None:
        request = route.request
        if request.method != "GET" and not request.url.endswith(ASKED):
            route.fulfill(status=400, body="refused by the test")
        elif self.is_late and "stale" not in request.url and request.method == "GET":
            self.held.append(route)
        else:
            route.fallback()

    def answer(self) -> None:
        self.is_late = False
        while self.held:
            self.held.pop().continue_()


def fill_in(within: Any) -> None:
    for number, field in enumerate(within.locator("form input:not([type]):enabled, form textarea:enabled").all()):
        if field.is_editable() and not field.input_value():
            field.fill(f"typed{number}")
    if (choices := within.locator("form input[type=radio]:enabled:not(:checked)")).count():
        choices.first.check()


def test_nothing_is_written_after_the_user_has_left_a_page(tab, pages):
    """Presses each button once, confirms its dialog if there is one, and leaves while the answers are late."""
    page = tab.page
    page.on("dialog", lambda question: question.accept())
    network = LateNetwork(page)
    open_as(tab, MANAGEMENT, "settings")
    buttons = page.locator(
        "main .button:is(button):visible:not(.icon-only, [disabled], [aria-disabled], [aria-pressed])"
    )
    tried, interrupted = set(), set()

    def prepare(path: str) -> list[str]:
        show(tab, path)
        fill_in(page.locator("main"))
        return [re.sub(r"\s+", " ", each) for each in buttons.all_inner_texts()]

    for path in (each for each in pages if each.startswith("dc1/") and "load" not in each):
        kind = re.sub(r"^dcN/(acls/\w+|\w+).*?(/create|/edit|view=history|deleted)?$", r"\1\2", shape_of(path))
        for label in prepare(path):
            if (kind, label) in tried or label.startswith("Copy ") or label not in (labels := prepare(path)):
                continue
            tried.add((kind, label))
            button = buttons.nth(labels.index(label))
            network.is_late = True
            button.click()
            if (confirm := page.locator(".dialog-actions :is(.primary, .danger):not([aria-disabled])")).count():
                confirm.click()
            was_checking = page.locator("[aria-busy=true]").count() > 0
            page.get_by_role("link", name="Settings", include_hidden=True).first.dispatch_event("click")
            leave, arrived = (
                page.get_by_role("button", name="Leave", exact=True),
                page.locator("h1", has_text="Settings"),
            )
            expect(leave.or_(arrived)).to_be_visible()
            if leave.count():
                leave.click()
            expect(arrived).to_be_visible()
            sent = list(tab.writes)
            network.answer()
            outlast_an_attempt(page)
            assert (tab.writes, tab.path) == (sent, "settings"), f"{label} on {path}"
            assert page.evaluate("sessionStorage.getItem('pyconsul:token')") == MANAGEMENT, f"{label} on {path}"
            if was_checking:
                interrupted.add((kind, label))
    assert {
        ("acls/policies", "Save"), ("acls/roles", "Save"), ("acls/tokens", "Save"), ("acls/tokens", "Clone"),
        ("acls/tokens", "Use it for this page"), ("intentions", "Save"), ("intentions/create", "Create"),
    } <= interrupted  # fmt: skip
