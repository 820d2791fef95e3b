"""Plays recorded conversations in tests: which scenarios a set-up can show, and what of each differs."""

import concurrent.futures
import itertools
import json
import re
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import quote

from compat.replay.conform_match import Late, Mismatch
from compat.replay.conform_run import Run, connection_to

HERE = Path(__file__).parent
KV = HERE / "recordings" / "kv"
AGENT = HERE / "recordings" / "agent"
CATALOG = HERE / "recordings" / "catalog"

OWN_SERVICES = [
    "agent-anti-entropy",
    "agent-check-newer",
    "agent-check-register",
    "agent-join-leave",
    "agent-maintenance",
    "agent-members",
    "agent-members-filter",
    "agent-metrics-host",
    "agent-self",
    "agent-service-health",
    "agent-service-maintenance",
    "agent-service-read",
    "agent-service-register",
    "agent-version",
]
AGENT_FILES = [*OWN_SERVICES, "agent-check-alias", "agent-check-ttl", "agent-check-kinds-slow"]
"""The recordings in AGENT that are played against one real server."""

REFUSED_WRITES = {"http-methods": ("double slashes are cleaned by redirect", "a redirected PUT did not write")}
"""By file: the scenarios with writes to a path that is not normalized. Consul redirects those, and pyconsul refuses."""
HIDDEN_QUERIES = {
    "agent-check-kinds-slow": (
        "http_check_follows_status_codes", "http_check_times_out", "failures_before_critical", "success_before_passing",
        "success_threshold_holds_for_warnings", "check_flapping_wakes_readers",
    )
}  # fmt: skip
"""By file: the scenarios in which an HTTP check's output has a URL with a query. pyconsul hides the query."""
EMPTY_PEERS = {"peers": ("a_peer_that_is_not_there",)}
"""By file: the scenarios in which Consul's catalog ignores ``?peer``. pyconsul returns no local instance for it."""

Results = dict[tuple[str, str], str]
"""What differs, by file and scenario; "" when it holds."""


def files(folder: Path) -> list[str]:
    """The names of the recordings in a folder."""
    return sorted(file.stem for file in folder.glob("*.json"))


def scenarios_of(name: str, tags: set[str], nodes: int = 1) -> list[dict[str, Any]]:
    """The scenarios of a file that so many servers with this set-up can show, with the responses that pyconsul owes."""
    [path] = [path for folder in (KV, AGENT, CATALOG) if (path := folder / f"{name}.json").exists()]
    found = json.loads(path.read_text())
    for scenario in found:
        if scenario["name"] in REFUSED_WRITES.get(name, ()):
            _expect_refused_writes(scenario)
        if scenario["name"] in HIDDEN_QUERIES.get(name, ()):
            _expect_hidden_queries(scenario)
        if scenario["name"] in EMPTY_PEERS.get(name, ()):
            _expect_empty_peers(scenario)
    return [one for one in found if one.get("cluster", 1) <= nodes and set(one.get("needs", [])) <= tags]


def _expect_refused_writes(scenario: dict[str, Any]) -> None:
    """Makes each write of a scenario expect a 400 that names the path to which Consul redirects."""
    for step in scenario["steps"]:
        if step["method"] != "GET":
            meant = step["expect"]["headers"]["Location"]
            headers = {"Content-Type": "text/plain; charset=utf-8"}
            step["expect"] = {"status": 400, "headers": headers, "body": f"Nothing was done: <any> the path {meant}"}


def _expect_hidden_queries(scenario: dict[str, Any]) -> None:
    """Makes each output of a check, which these scenarios select as ``o``, expect ``***`` in place of a URL's query."""
    for step in scenario["steps"]:
        body = step.get("expect", {}).get("body")
        if isinstance(body, dict) and "o" in body:
            body["o"] = re.sub(r'\?[^\s:"]+', "?***", body["o"], count=1)


def _expect_empty_peers(scenario: dict[str, Any]) -> None:
    """Makes each read of a peer's service or node in the catalog expect nothing."""
    for step in scenario["steps"]:
        if step["method"] == "GET" and step["path"].startswith("/v1/catalog/"):
            del step["view"]
            step["expect"]["body"] = [] if "/service/" in step["path"] else None


def play(nodes: Sequence[str], scenario: dict[str, Any], attempts: int = 3) -> str:
    """What differs; "" when it holds. ``nodes``: addresses, the leader's first.

    A busy machine can make any answer late, so that counts only if it happens in each attempt.
    """
    try:
        with closing(Run(scenario, nodes)) as run:
            run.play()
    except Late as why:
        return play(nodes, scenario, attempts - 1) if attempts > 1 else str(why)
    except Mismatch as why:
        return str(why)
    return ""


def play_all(names: Sequence[str], nodes: Sequence[str], tags: set[str], parallel: int = 32) -> Results:
    """Plays all scenarios of the files; those that share state with others come last, one by one.

    What differs is played again alone, up to three times: a busy machine can be too slow for a scenario in which a
    short TTL runs.
    """
    chosen = [(name, scenario) for name in names for scenario in scenarios_of(name, tags, len(nodes))]
    together = [item for item in chosen if not item[1].get("serial")]
    results: Results = {}
    with concurrent.futures.ThreadPoolExecutor(parallel) as pool:
        for item, why in zip(together, pool.map(lambda one: play(nodes, one[1], attempts=1), together), strict=True):
            results[item[0], item[1]["name"]] = why
    remove_services(nodes)
    for name, scenario in chosen:
        key = name, scenario["name"]
        for _ in range(3):
            if results.get(key) == "":
                break
            if results.get(key):
                remove_services(nodes)
            results[key] = play(nodes, scenario, attempts=1)
    return results


def remove_services(nodes: Sequence[str], token: str = "") -> None:
    """Scenarios that were broken off leave services and checks of the agent behind; some count them."""
    headers = {"X-Consul-Token": token}
    for node, kind in itertools.product(nodes, ("service", "check")):
        with closing(connection_to(node, 30)) as connection:
            connection.request("GET", f"/v1/agent/{kind}s", headers=headers)
            answer = connection.getresponse()
            text = answer.read()
            for each in json.loads(text) if answer.status == 200 else ():
                connection.request("PUT", f"/v1/agent/{kind}/deregister/{quote(each, safe='')}", headers=headers)
                connection.getresponse().read()


def summary(results: Results) -> str:
    held = sum(not why for why in results.values())
    return f"{held} of {len(results)} scenarios hold"


def judge(results: Results, file: str = "") -> None:
    """Fails if any scenario differs. ``file``: of that file only."""
    mine = {scenario: why for (name, scenario), why in results.items() if file in ("", name)}
    assert mine, f"nothing was played of {file}"
    differing = [f"{scenario}: {why}" for scenario, why in mine.items() if why]
    print(f"{file or 'all'}: {len(mine) - len(differing)} of {len(mine)} scenarios hold")
    assert not differing, "\n".join(differing)
