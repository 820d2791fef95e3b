"""Lists that are updated after a change equal those that are derived afresh, and their readers share the work."""

import asyncio
import gc
import weakref
from collections.abc import Iterator
from random import Random
from typing import Any

import pytest

from pyconsul.api.acl_filter import FilteredStore, acl_filtered
from pyconsul.api.catalog import encoded_lists
from pyconsul.api.catalog.queries import NodesQuery, SharedCatalogQuery
from pyconsul.dns import search
from pyconsul.dns.names import CONNECT, SERVICE, ParsedName
from pyconsul.dns.search import InstanceCache
from pyconsul.model.catalog import CRITICAL, PASSING, Check, Node, Service
from pyconsul.model.prepared_query import PreparedQuery, ServiceQuery
from pyconsul.state import service_names
from pyconsul.state.cache import Cache
from pyconsul.state.catalog import Catalog
from pyconsul.state.changes import changed_rows
from pyconsul.state.derived import SharedWork
from pyconsul.state.fsm.commands import CoordinateBatch, PreparedQuerySet, Register
from tests.kit.memory import MemoryAgent, reply_of
from tests.support.seeds import seeded_random
from tests.unit.api.guarded_agent import SomeTokens

READS_ALL = 'node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }'
LIMITS = ('node "n3"', 'node_prefix "n1"', 'service "db"', 'service "web"', 'service "Web"', 'node "elsewhere"')
NODES = [f"n{number}" for number in range(12)] + ["N3", "n1-a", "é"]
SERVICES = ("web", "web", "web", "Web", "web b", "db", "gate")
QUERIES = {
    "plain": ServiceQuery("web"),
    "chosen": ServiceQuery("WEB", only_passing=True, tags=["v1", "!v2"], node_meta={"rack": "1"}, near="n2"),
    "mesh": ServiceQuery("web", connect=True),
}
TARGETS = (
    *(f"/v1/catalog/{path}" for path in ("nodes", "nodes?near=n2", "nodes?filter=Meta.rack==1", "connect/web")),
    *(f"/v1/catalog/services{query}" for query in ("", "?node-meta=rack:1", "?filter=ServicePort==1")),
    *(f"/v1/catalog/service/web{query}" for query in ("", "?tag=v1&near=n4", "?merge-central-config")),
    *(f"/v1/health/service/web{query}" for query in ("", "?passing", "?near=n2", "?filter=Node.Meta.rack==1")),
    *(f"/v1/health/state/{path}" for path in ("any", "critical", "any?node-meta=rack:1", "passing?near=n4")),
    *(f"/v1/health/{path}" for path in ("checks/web", "connect/web", "ingress/web", "node/n3")),
    *(f"/v1/internal/ui/{path}" for path in ("services", "services?filter=Service.Port==1", "nodes")),
    *(f"/v1/query/{name}/execute{query}" for name in QUERIES for query in ("", "?limit=2&filter=Service.Port==1")),
)
CALLS = (("Health.ServiceNodes", {"ServiceName": "web"}), ("Internal.ServiceDump", {}), ("Catalog.ListServices", {}))


def random_write(random: Random) -> tuple[str, str, Any]:
    """Returns a request that changes the catalog or a gateway, or that fails."""
    node, id_, check_id = random.choice(NODES), random.choice(["a", "A", "b", "c"]), random.choice("xyz")
    service: dict[str, Any] = {
        "ID": id_,
        "Service": random.choice(SERVICES),
        "Port": random.choice([1, 2]),
        "Tags": random.sample(["v1", "V1", "v2", "<\n>"], random.randrange(3)),
    }
    if service["Service"] == "gate":
        service["Kind"] = random.choice(["terminating-gateway", "ingress-gateway"])
    elif random.random() < 0.2:
        service |= {"Kind": "connect-proxy", "Proxy": {"DestinationServiceName": random.choice(["web", "Web", "gone"])}}
    status = random.choice(["passing", "passing", "warning", "critical"])
    check = {
        "Node": node,
        "CheckID": check_id,
        "Name": "c",
        "ServiceID": random.choice(["", id_, id_]),
        "Status": status,
    }
    place = {
        "Node": node,
        "ID": random.choice(["", "", "", f"{random.choice('ab') * 8}-0000-0000-0000-000000000000"]),
        "Address": f"10.0.0.{random.randrange(3)}",
        "NodeMeta": {"rack": random.choice("12")},
        "SkipNodeUpdate": random.random() < 0.6,
    }
    behind = [{"Name": random.choice(["web", "db", "*"])}]
    steps = [
        {"Check": {"Verb": "set", "Check": check}},
        {"Node": {"Verb": "get", "Node": {"Node": random.choice(NODES)}}},
    ]
    return random.choice([
        *[("PUT", "/v1/catalog/register", place | {"Service": service, "Check": check})] * 5,
        *[("PUT", "/v1/catalog/register", place | more) for more in ({}, {"Service": service}, {"Check": check})],
        ("PUT", "/v1/catalog/deregister", {"Node": node, **random.choice([{}, {"ServiceID": id_}, {"CheckID": "x"}])}),
        ("PUT", "/v1/txn", steps),
        ("PUT", "/v1/config", random.choice([
            {"Kind": "terminating-gateway", "Name": "gate", "Services": behind},
            {"Kind": "ingress-gateway", "Name": "gate", "Listeners": [{"Port": 80, "Services": [{"Name": "web"}]}]},
        ])),
    ])  # fmt: skip


class Site:
    """A server with ACL tokens of three kinds, whose reads can be made with its caches or without any."""

    def __init__(self) -> None:
        self.agent, self.dns = MemoryAgent(), InstanceCache()
        self.tokens = SomeTokens(all=READS_ALL, some=f'{READS_ALL} node "n3" {{ policy = "deny" }}')
        self.agent.api.resolver, self.agent.token = self.tokens, "managing"
        for name, query in QUERIES.items():
            self.agent.apply(PreparedQuerySet(PreparedQuery(name, name, service=query), True))

    async def read(self, what: Any, token: str) -> Any:
        """Reads a target, a method of Consul's RPC, or the instances for a DNS name or a prepared query."""
        self.agent.api.random = seeded_random(1)
        if isinstance(what, str):
            return await self.agent.fetch("GET", what, token=token)
        if what in CALLS:
            return await self.agent.call(what[0], **what[1], Token=token)
        store = acl_filtered(self.tokens.resolve(token), self.agent.store)
        found = (
            self.dns.matching(store, what) if isinstance(what, ServiceQuery) else self.dns.healthy(store, what, False)
        )
        return (await found() if callable(found) else found).items

    async def read_afresh(self, what: Any, token: str) -> Any:
        """Reads without any cache, and through the token's own ACL filter."""
        api = self.agent.api
        caches = api.cache, api.lists, api.list_work, self.dns
        api.cache, api.lists, api.list_work, self.dns = Cache(0), Cache(0), SharedWork(), InstanceCache()
        try:
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(encoded_lists, "SHORT_ROWS_MAX", 10**9)
                patch.setattr(FilteredStore, "for_service", lambda store, name: store)
                for kind in (SharedCatalogQuery, NodesQuery):
                    patch.setattr(kind, "is_unfiltered_for", lambda query, authorizer: False)
                return await self.read(what, token)
        finally:
            api.cache, api.lists, api.list_work, self.dns = caches

    def register(self, number: int, status: str = PASSING) -> None:
        node, check = Node("", f"n{number}", "10.0.0.1", "dc1"), Check("", "c", "c", status, service_id="a")
        self.agent.apply(Register(node, Service("", "a", "web", ["v1"], port=1), [check], False))


NAMES = (ParsedName(SERVICE, "web"), ParsedName(SERVICE, "web", "v1"), ParsedName(CONNECT, "web"))
READS = (*TARGETS, *CALLS, *NAMES, *QUERIES.values())


@pytest.mark.access_control
@pytest.mark.parametrize("seed", [0, 1, 2, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(3, 12))])
async def test_an_updated_list_equals_a_fresh_one(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Also with limited tokens, changed rules, restores, forgotten changes, and writes between the steps of a read."""
    random, site = Random(seed), Site()
    for module in (encoded_lists, search):
        monkeypatch.setattr(module, "ROWS_PER_UPDATE", 1)
        monkeypatch.setattr(module, "SHORT_ROWS_MAX", 1)
    for module_name in ("system.time_slices", "api.chunked_json", "api.catalog.encoded_lists"):
        monkeypatch.setattr(f"pyconsul.{module_name}.BATCH_ROWS", 3 + seed % 3 * 4)
    monkeypatch.setattr(changed_rows, "CHANGES_MAX", 6)
    agent, saved = site.agent, None

    async def write() -> None:
        await agent.fetch(*random_write(random))

    for _ in range(60):
        await write()
    agent.apply(CoordinateBatch([(node, [random.randrange(3) / 100] * 8, 0.1, 0.0, 0.0) for node in NODES[1:]]))
    for round_ in range(40):
        reads = [(what, token) for what in READS for token in ("managing", "all", "some") if random.random() < 0.6]
        overtaken = [asyncio.ensure_future(site.read(*each)) for each in random.sample(reads, 10)]
        for _ in range(random.choice([1, 1, 2, 9])):
            for _ in range(random.randrange(6)):
                await asyncio.sleep(0)
            await write()
        if round_ % 5 == 4:
            site.tokens.give("some", f'{READS_ALL} {random.choice(LIMITS)} {{ policy = "deny" }}')
        if round_ % 8 == 3:
            saved = (await agent.fetch("GET", "/v1/snapshot")).body
        if round_ % 8 == 6:
            assert (await agent.fetch("PUT", "/v1/snapshot", saved)).status == 200
        found = [await site.read(*each) for each in reads]
        await asyncio.gather(*overtaken)
        for each, result in zip(reads, found, strict=True):
            assert result == await site.read_afresh(*each), (round_, each)
            assert getattr(result, "status", 200) in ((200, 403) if each[1] == "some" else (200,))
            assert not getattr(result, "error", "")


def random_rules(random: Random) -> str:
    """Returns the rules of a token that usually may read all nodes, and some spellings of some services."""
    nodes = [
        'node_prefix "" { policy = "read" }',
        *random.sample(['node "n3" { policy = "deny" }'], random.random() < 0.2),
    ]
    if random.random() < 0.1:
        nodes = ['node_prefix "n1" { policy = "read" }']
    names = ['service "web"', 'service "Web"', 'service "db"', 'service_prefix "w"', 'service_prefix ""', 'key "k"']
    chosen = [f'{name} {{ policy = "{random.choice(["read", "write", "write", "deny"])}" }}' for name in names]
    return " ".join(nodes + random.sample(chosen, random.randrange(1, 4)))


@pytest.mark.access_control
@pytest.mark.parametrize("seed", [0, 1, 2, *(pytest.param(seed, marks=pytest.mark.gate) for seed in range(3, 9))])
async def test_a_shared_list_equals_the_one_that_the_acl_filter_of_a_random_token_gives(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A second spelling of the service, and checks that keep the former name of their instance, come and go."""
    random, site = Random(seed), Site()
    for module in (encoded_lists, search, service_names):
        monkeypatch.setattr(module, "ROWS_PER_UPDATE", 1)
    for module in (encoded_lists, search):
        monkeypatch.setattr(module, "SHORT_ROWS_MAX", seed % 2 * 100)
    for number in range(8):
        site.register(number)
    reads = [each for each in READS if "web" in str(each).lower() or "/nodes" in str(each) or "/query/" in str(each)]
    tokens = [f"token-{number}" for number in range(5)]
    for round_ in range(30):
        for token in tokens if round_ % 6 == 0 else ():
            site.tokens.give(token, random_rules(random))
        node = f"n{random.choice([2, 3, 9])}"
        place = {"Node": node, "Address": "10.0.0.1"}
        service = {"ID": "a", "Service": random.choice(["web", "web", "web", "Web", "db"])}
        check = {"CheckID": "c", "Name": "c", "ServiceID": "a", "Status": random.choice([PASSING, CRITICAL])}
        await site.agent.ask("PUT", *random.choice([
            ("/v1/catalog/register", place | {"Service": service}),
            ("/v1/catalog/register", place | {"Service": service, "Check": check}),
            ("/v1/catalog/deregister", {"Node": node}),
        ]))  # fmt: skip
        for what in random.sample(reads, 8):
            for token in tokens:
                assert await site.read(what, token) == await site.read_afresh(what, token), (round_, what, token)


INSTANCES = 600
NAMES_WEB = 'node_prefix "" { policy = "read" } service "web" { policy = "read" }'
LONG = (
    "/v1/health/service/web",
    "/v1/health/service/web?near=n2",
    "/v1/query/plain/execute",
    NAMES[0],
    QUERIES["plain"],
)
long_reads = pytest.mark.parametrize("what", LONG, ids=["health", "near", "query", "dns", "dns-query"])


@pytest.fixture
def looked_up(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The node of each instance whose checks are looked up."""
    nodes, original = [], Catalog.checks_of_instance

    def checks_of_instance(catalog: Catalog, node: str, service_id: str) -> list[Check]:
        nodes.append(node)
        return original(catalog, node, service_id)

    monkeypatch.setattr(Catalog, "checks_of_instance", checks_of_instance)
    return nodes


@pytest.fixture
async def large(looked_up: list[str], monkeypatch: pytest.MonkeyPatch) -> Site:
    """A server with a large service, which does one step of a search in each iteration of the event loop."""
    monkeypatch.setattr("pyconsul.system.time_slices.SLICE_SECONDS", 0.0)
    site = Site()
    for number in range(INSTANCES):
        site.register(number)
    looked_up.clear()
    return site


@long_reads
async def test_equal_reads_share_one_scan_and_a_change_costs_only_its_node(
    large: Site, looked_up: list[str], what: Any
) -> None:
    await asyncio.gather(*(large.read(what, token) for token in ("managing", "all") * 5))
    assert len(looked_up) == INSTANCES
    large.register(7, CRITICAL)
    looked_up.clear()
    await asyncio.gather(*(large.read(what, "all") for _ in range(10)))
    assert looked_up == ["n7"]


@long_reads
async def test_tokens_that_name_the_service_share_the_list_of_those_that_read_all(
    large: Site, looked_up: list[str], what: Any
) -> None:
    await large.read(what, "all")
    large.register(7, CRITICAL)
    looked_up.clear()
    for number in range(10):
        large.tokens.give(f"app-{number}", f'{NAMES_WEB} service "app-{number}" {{ policy = "write" }}')
        await large.read(what, f"app-{number}")
    assert looked_up == ["n7"]


@long_reads
async def test_tokens_with_the_same_rules_for_the_catalog_share_one_scan(
    large: Site, looked_up: list[str], what: Any
) -> None:
    for number in range(10):
        large.tokens.give(
            f"app-{number}", f'{NAMES_WEB} node "n3" {{ policy = "deny" }} key "{number}" {{ policy = "write" }}'
        )
        await large.read(what, f"app-{number}")
    assert len(looked_up) == INSTANCES - 1


@pytest.mark.access_control
@long_reads
async def test_an_instance_that_is_registered_during_a_shared_scan_stays_hidden(
    large: Site, looked_up: list[str], what: Any
) -> None:
    """The token may read ``web``, but not ``Web``. It waits for a scan that is outdated, and then updates that."""
    large.tokens.give("named", NAMES_WEB)
    earlier = asyncio.ensure_future(large.read(what, "all"))
    while not looked_up:
        await asyncio.sleep(0)
    large.register(0, CRITICAL)
    reading = asyncio.ensure_future(large.read(what, "named"))
    await asyncio.sleep(0)
    assert not reading.done()
    large.agent.apply(Register(Node("", "other", "10.0.0.1", "dc1"), Service("", "a", "Web", port=4321)))
    assert "4321" not in str(await reading)
    await earlier
    assert "4321" in str(await large.read(what, "all"))


@long_reads
async def test_a_read_after_a_change_updates_the_scan_under_way_and_sees_the_change(
    large: Site, looked_up: list[str], what: Any
) -> None:
    earlier = asyncio.ensure_future(large.read(what, "all"))
    while not looked_up:
        await asyncio.sleep(0)
    assert len(looked_up) < INSTANCES
    scanned = len(looked_up)
    large.register(0, CRITICAL)
    del looked_up[scanned:]
    later = await large.read(what, "all")
    await earlier
    assert len(looked_up) == INSTANCES + 1
    assert later == await large.read_afresh(what, "all")


@long_reads
async def test_a_scan_that_a_raft_snapshot_overtakes_is_not_cached_for_the_new_state(
    large: Site, looked_up: list[str], what: Any
) -> None:
    """The snapshot replaces the tables in place, and its service has the same index."""
    other = Site()
    for number in range(INSTANCES):
        other.register(number, CRITICAL)
    contents = other.agent.store.freeze()
    contents.rows = {kind: list(rows) for kind, rows in contents.rows.items()}
    looked_up.clear()
    overtaken = asyncio.ensure_future(large.read(what, "managing"))
    while not looked_up:
        await asyncio.sleep(0)
    large.agent.store.replace(contents)
    await overtaken
    assert await large.read(what, "managing") == await large.read_afresh(what, "managing")


@pytest.mark.parametrize("target", ["/v1/catalog/services", "/v1/internal/ui/services"])
async def test_a_list_of_services_reads_only_the_service_that_has_changed(
    large: Site, target: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    await large.read(target, "all")
    large.agent.apply(Register(Node("", "other", "10.0.0.1", "dc1"), Service("", "db", "db")))
    names, original = [], Catalog.instances
    monkeypatch.setattr(Catalog, "instances", lambda catalog, name: names.append(name) or original(catalog, name))
    assert b'"db"' in (await large.read(target, "all")).body
    assert names == ["db"]


@pytest.mark.access_control
@pytest.mark.parametrize("target", ["/v1/health/state/any", "/v1/catalog/services", "/v1/internal/ui/services"])
async def test_an_updated_list_says_whether_acls_still_hide_anything(large: Site, target: str) -> None:
    large.tokens.give("some", f'{READS_ALL} service_prefix "secret" {{ policy = "deny" }}')

    async def is_filtered() -> bool:
        return "X-Consul-Results-Filtered-By-Acls" in (await large.read(target, "some")).headers

    assert not await is_filtered()
    for node in ("n0", "n99"):
        service, check = Service("", "s", f"secret-{node}"), Check("", "s", "s", service_id="s")
        large.agent.apply(Register(Node("", node, "10.0.0.1", "dc1"), service, [check], False))
        assert await is_filtered()
    for node, is_any_left in (("n99", True), ("n0", False)):
        await large.agent.ask("PUT", "/v1/catalog/deregister", {"Node": node, "ServiceID": "s"})
        assert await is_filtered() is is_any_left


async def test_a_failed_dns_search_fails_each_question_and_is_not_kept(
    large: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    def healthy(catalog: Catalog, services: Any, *criteria: Any) -> Iterator[Any]:
        raise RuntimeError("broken")

    with monkeypatch.context() as patch:
        patch.setattr(search, "_healthy", healthy)
        errors = await asyncio.gather(*(large.read(NAMES[0], "all") for _ in range(3)), return_exceptions=True)
    assert [str(error) for error in errors] == ["broken"] * 3
    assert len(await large.read(NAMES[0], "all")) == INSTANCES


async def test_a_search_goes_on_when_the_question_that_began_it_is_cancelled(large: Site, looked_up: list[str]) -> None:
    first, second = (asyncio.ensure_future(large.read(NAMES[0], "all")) for _ in range(2))
    await asyncio.sleep(0)
    first.cancel()
    assert len(await second) == len(looked_up) == INSTANCES


async def test_a_list_above_the_limit_is_complete_and_not_cached(large: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(encoded_lists, "LIST_BYTES_MAX", 100_000)
    assert len((await large.read("/v1/health/state/any", "all")).json()) >= INSTANCES
    assert large.agent.api.lists.size == 0


async def test_the_items_of_a_list_take_no_room_in_the_cache_of_responses(large: Site) -> None:
    body = (await large.read("/v1/health/service/web", "all")).body
    assert len(body) < large.agent.api.cache.size < 1.1 * len(body) < large.agent.api.lists.size


async def test_the_memory_of_a_list_follows_its_updates(large: Site) -> None:
    api, target = large.agent.api, "/v1/health/state/passing"
    await large.read(target, "all")
    before = api.list_memory.used
    for number in range(100):
        large.register(number, CRITICAL)
    await large.read(target, "all")
    updated = api.list_memory.used, api.lists.size
    api.lists = Cache(api.lists.bytes_max, share=1)
    await large.read(target, "all")
    assert updated == (api.list_memory.used, api.lists.size)
    assert updated[0] < before


async def test_lists_that_stalled_clients_keep_alive_stay_within_a_budget(large: Site) -> None:
    api = large.agent.api
    await large.read("/v1/health/service/web", "all")
    api.cache, api.lists, api.list_memory.bytes_max = Cache(0), Cache(0), 3 * api.list_memory.used
    stalled = [await large.agent.respond("GET", f"/v1/health/service/web?mark={number}") for number in range(6)]
    assert api.list_memory.used == api.list_memory.bytes_max
    bodies = {(await reply_of(response)).body for response in stalled}
    assert len(bodies) == 1
    assert api.list_memory.used == 0


@pytest.mark.access_control
async def test_a_cached_list_does_not_keep_the_rules_of_a_deleted_token(large: Site) -> None:
    authorizer = weakref.ref(large.tokens.resolve("some").authorizer)
    for what in LONG:
        await large.read(what, "some")
    large.tokens.revoke("some")
    assert (await reply_of(large.agent.begin("GET", LONG[0], token="some"))).status == 403
    gc.collect()
    assert authorizer() is None
