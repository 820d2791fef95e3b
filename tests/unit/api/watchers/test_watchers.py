"""Every blocking endpoint under random writes (docs/guarantees.md, "Blocking queries"), and deliberate bugs."""

import re
from collections.abc import Sequence

import pytest

from pyconsul.api import record_filter
from pyconsul.api.catalog import lists
from pyconsul.api.catalog.prepared_queries import GetQuery, ListQuery
from pyconsul.api.endpoint import BlockingRead, Route
from pyconsul.api.router import Router
from pyconsul.api.shared_results import SharedResults
from pyconsul.rpc.consul.endpoints import ALL_ROUTES
from pyconsul.state.acl import AclTables
from pyconsul.state.cache import Cache
from pyconsul.state.kv import KVTable
from pyconsul.state.tombstones import Tombstones
from pyconsul.state.watch import Watches
from tests.support.seeds import first_seed
from tests.unit.api.watchers import reads, writes
from tests.unit.api.watchers.checker import ASLEEP, DISTURBED, FALLEN, OUTDATED, SAME_INDEX, Checker

pytestmark = pytest.mark.virtual_time

AREAS = {
    "keys": (reads.KEYS, [writes.keys]),
    "sessions": (reads.SESSIONS, [writes.sessions, writes.sessions, writes.catalog]),
    "catalog": (reads.CATALOG, [writes.catalog]),
    "mesh": (reads.MESH, [writes.catalog, writes.mesh]),
    "config": (reads.CONFIG, [writes.mesh]),
    "access": (reads.ACCESS, [writes.access]),
    "agent": (reads.AGENT, [writes.agent]),
}
"""Reads, and the writes that concern them."""


@pytest.fixture(autouse=True)
def filters_have_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """Their budget is real CPU time, which one garbage collection can use up."""
    monkeypatch.setattr(record_filter, "SECONDS_MAX", 60.0)


def uncovered(routes: Sequence[Route]) -> set[str]:
    """The endpoints that take an index or a hash, and that no read reaches."""
    found = {
        each.route
        for route in routes
        for each in route.endpoints.values()
        if {"index", "hash"} & {*each.declared.parameters}
    }
    router = Router(routes)
    for read in reads.ALL:
        method, _, path = read.target.partition("?")[0].rpartition(" ")
        route, _ = router.find(path.encode())
        found.discard(f"{method or 'GET'} {route.template}")
    return found - {"GET /v1/stream"}  # it resumes from its index: stream/test_property.py


async def test_the_watcher_tests_cover_every_blocking_endpoint() -> None:
    new = Route("/v1/new", GET=BlockingRead(lists.nodes, "", ""))
    found = uncovered([*ALL_ROUTES, new])
    assert found == {"GET /v1/new"}, (
        f"for each of {sorted(found - {'GET /v1/new'})}, add a request to tests/unit/api/watchers/reads.py, "
        "and a write that wakes it to writes.py"
    )


@pytest.mark.gate
@pytest.mark.parametrize("area", AREAS)
async def test_a_changed_result_has_a_higher_index_and_wakes_only_its_watchers(area: str) -> None:
    checker = Checker(*AREAS[area])
    await checker.run(first_seed(), 60)
    assert not checker.violations


@pytest.mark.slow
@pytest.mark.parametrize("area", AREAS)
async def test_blocking_query_guarantees_hold_in_long_random_runs_with_and_without_acl_filters(area: str) -> None:
    checker = Checker(*AREAS[area])
    for run in range(1, 6):
        await checker.run(first_seed() + run, 150, filtered=run % 2 == 0)
    for seed in range(10):  # fixed, because few runs reach the rarest results
        if all(checker.changes.values()):
            break
        await checker.run(seed, 150)
    assert not checker.violations
    assert not [target for target, count in checker.changes.items() if not count], "no write changes these results"


@pytest.mark.gate
@pytest.mark.slow
async def test_random_writes_to_all_kinds_of_data_wake_no_unrelated_blocking_query() -> None:
    checker = Checker(reads.ALL, [each for _, writers in AREAS.values() for each in writers])
    await checker.run(first_seed(), 200)
    assert not checker.violations


# fmt: off
BUGS = {
    "a folder misses the delete of its parent":
        (Tombstones, "largest_over", lambda self, name, above: above, "keys", "/v1/kv/a/b/?recurse", ASLEEP),
    "a folder misses the delete of all keys":
        (KVTable, "_cleared_up_to", property(lambda _: 0, lambda *_: None), "keys", "/v1/kv/a/?recurse", ASLEEP),
    "a shared result outlives a write":
        (SharedResults, "find", lambda self, key, _: Cache.find(self, key, self._version),
         "keys", "/v1/kv/?recurse", OUTDATED),
    "a query that went with its session has index 1":
        (GetQuery, "respond", ListQuery.respond, "sessions", "/v1/query/QUERY", FALLEN),
    "checks miss their node's metadata":
        (Watches, "nodes_of_checks", Watches.checks, "catalog", f"/v1/health/checks/web?{reads.RACK}", ASLEEP),
    "a filter of services misses nodes":
        (lists, "_NODE_SELECTOR", re.compile("!"), "catalog", "/v1/catalog/services?filter=NodeMeta.rack==1", ASLEEP),
    "a node's ID is taken for a name":
        (lists, "may_be_node_id", lambda text: False, "catalog", f"/v1/catalog/node/{reads.ID}", ASLEEP),
    "tokens miss the names of their policies":
        (AclTables, "read_index", AclTables.index, "access", "/v1/acl/tokens", SAME_INDEX),
    "a key is watched as all keys":
        (Watches, "key", lambda self, key, wake: self.prefix(b"", wake), "keys", "/v1/kv/a/b/1", DISTURBED),
}
"""What is replaced by what, and in which area which read must show which violation."""
# fmt: on


@pytest.mark.parametrize("bug", BUGS)
async def test_the_blocking_query_checker_detects_each_injected_bug(bug: str, monkeypatch: pytest.MonkeyPatch) -> None:
    owner, name, faulty, area, target, violation = BUGS[bug]
    monkeypatch.setattr(owner, name, faulty, raising=not isinstance(faulty, property))
    watched, writers = AREAS[area]
    for seed in range(10):
        checker = Checker([read for read in watched if read.target == target], writers)
        await checker.run(seed, 150)
        if (target, violation) in checker.violations:
            return
    pytest.fail(f"not found: {violation}")
