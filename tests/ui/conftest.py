"""A real cluster with Docker's keys in it, and a real browser (Debian's chromium) that looks at it.

Set PYCONSUL_TEST_CHROMIUM to use another browser than chromium-headless-shell or /usr/bin/chromium. Without a browser
or without playwright these tests are skipped and say so.
"""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.kit.processes import AgentProcess, Cluster
from tests.support.browser_settings import CHROMIUM, DESKTOP, FLAGS, PHONE
from tests.ui.seeding import seed_docker, seed_examples
from tests.ui.site_under_test import WAIT_MS, BrowserTab


@pytest.fixture(scope="module")
def browser() -> Iterator[object]:
    """One browser per module: playwright must be stopped before tests with an event loop of their own run."""
    sync_api = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)")
    if not Path(CHROMIUM).exists():
        pytest.skip(f"no browser at {CHROMIUM} (apt-get install chromium, or set PYCONSUL_TEST_CHROMIUM)")
    sync_api.expect.set_options(timeout=WAIT_MS)
    with sync_api.sync_playwright() as playwright:
        started = playwright.chromium.launch(executable_path=CHROMIUM, args=FLAGS)
        yield started
        started.close()


@pytest.fixture(scope="package")  # so that an error in its teardown is reported for a test of the web UI
def seeded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three servers that tests leave running and find with the same keys; what a test adds has a name of its own."""
    with Cluster(tmp_path_factory.mktemp("ui"), size=3, extra=["-ui"]) as cluster:
        cluster.start()
        seed_docker(cluster)
        seed_examples(cluster.agents[0])
        yield cluster
    cluster.assert_no_tracebacks()


@pytest.fixture
def fresh(tmp_path: Path) -> Iterator[Cluster]:
    """Three servers for a test that stops some of them."""
    with Cluster(tmp_path, size=3, extra=["-ui"], failover=True) as cluster:
        cluster.start()
        seed_docker(cluster)
        yield cluster
    cluster.assert_no_tracebacks()


@pytest.fixture
def site(browser: object, seeded: Cluster) -> Iterator[BrowserTab]:
    """The page of the first server, at a desktop's width."""
    with BrowserTab(browser, seeded.agents[0].http_url, DESKTOP) as opened:
        yield opened


@pytest.fixture
def tab(browser: object, agent: AgentProcess) -> Iterator[BrowserTab]:
    """The page of the test module's own fixture ``agent``, at a desktop's width."""
    with BrowserTab(browser, agent.http_url, DESKTOP) as opened:
        yield opened


@pytest.fixture
def phone(browser: object, seeded: Cluster) -> Iterator[BrowserTab]:
    with BrowserTab(browser, seeded.agents[0].http_url, PHONE) as opened:
        yield opened
