"""A browser's own EventSource follows ``/v1/stream``."""

import re
import shutil
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from tests.kit.processes import whole_cluster
from tests.support.paths import ROOT
from tests.ui.site_under_test import WAIT_MS

pytestmark = pytest.mark.slow

FOLLOW = """() => {
    window.seen = [];
    const source = new EventSource('/v1/stream?kv=app/');
    for (const name of ['snapshot', 'end-of-snapshot', 'change', 'reset']) {
        source.addEventListener(name, (event) => {
            seen.push([name, ...(JSON.parse(event.data).Changes ?? []).map((change) => change.KV.Key)]);
        });
    }
}"""


def test_an_event_source_resumes_after_the_agent_has_restarted(browser: Any, tmp_path: Path) -> None:
    with whole_cluster(tmp_path, 1) as cluster, closing(browser.new_page()) as page:
        agent = cluster.agents[0]
        page.set_default_timeout(WAIT_MS)
        agent.kv_put("app/a", b"")
        page.goto(f"{agent.http_url}/v1/status/leader")
        page.evaluate(FOLLOW)
        page.wait_for_function("() => seen.length >= 2")
        agent.kv_put("app/b", b"")
        page.wait_for_function("() => seen.length >= 3")

        agent.kill9()
        agent.start()
        agent.kv_put("app/c", b"")
        page.wait_for_function("() => seen.length >= 4")
        expected = [["snapshot", "app/a"], ["end-of-snapshot"], ["change", "app/b"], ["change", "app/c"]]
        assert page.evaluate("seen") == expected


def test_documented_event_source_example_gets_a_reset_event_after_a_cluster_rebuild(
    browser: Any, tmp_path: Path
) -> None:
    page = (ROOT / "docs/reference/http/stream.md").read_text()
    [example] = re.findall(r"```js\n(function follow.*?)```", page, re.S)
    with whole_cluster(tmp_path, 1) as cluster, closing(browser.new_page()) as page:
        agent = cluster.agents[0]
        page.set_default_timeout(WAIT_MS)
        page.goto(f"{agent.http_url}/v1/status/leader")
        page.evaluate(f"() => {{ window.seen = []; {example} follow((name, data) => seen.push([name, data])); }}")
        page.wait_for_function("() => seen.length >= 1")
        agent.kv_put("app/a", b"")
        page.wait_for_function("() => seen.length >= 2")

        agent.kill9()
        shutil.rmtree(agent.data_dir / "raft")
        agent.start()
        page.wait_for_function("() => seen.length >= 4")
        agent.kv_put("app/b", b"")
        page.wait_for_function("() => seen.length >= 5")
        seen = page.evaluate("seen")
        assert [name for name, _ in seen] == ["end-of-snapshot", "change", "reset", "end-of-snapshot", "change"]
        assert "rebuilt" in seen[2][1]["Reason"]
