"""The cache of instances behind DNS answers: what it keeps alive, what fits, and which tokens share its entries."""

from __future__ import annotations

import gc
import tracemalloc

import pytest

from pyconsul.acl.authorizer import Authorizer
from pyconsul.acl.resolver import ResolvedToken
from pyconsul.acl.rules import parse_rules
from pyconsul.api.acl_filter import acl_filtered
from pyconsul.dns import search
from pyconsul.dns.names import SERVICE, ParsedName
from pyconsul.dns.search import InstanceCache
from pyconsul.model.catalog import PASSING, Check, Node, Service
from pyconsul.state.store import Store

READS_ALL = 'node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }'


def store_with(names, instances=1, text_bytes=0):
    """``text_bytes``: the size of each instance's tag, metadata, proxy settings and check output."""
    store = Store()
    catalog = store.catalog
    catalog.node_table.put(Node("", "host", "10.0.0.1", "dc1"))
    for name in names:
        for number in range(instances):
            id_, address = f"{name}-{number}", f"10.1.{number // 256}.{number % 256}"
            tag, meta, proxy, output = (id_.ljust(text_bytes, each) for each in "abcd")
            tagged = {f"{side}_ipv4": {"Address": address, "Port": 80} for side in ("lan", "wan")}
            catalog.service_table.put(
                Service("host", id_, name, [tag], address, {"a": meta}, 80, tagged_addresses=tagged, proxy={"a": proxy})
            )
            catalog.check_table.put(Check("host", id_, "", PASSING, output=output, service_id=id_, service_name=name))
    return store


async def instances_of(cache, store, name):
    found = cache.healthy(store, ParsedName(SERVICE, name), False)
    return await found() if callable(found) else found


@pytest.mark.parametrize("instances", [1, 40])
async def test_removed_services_with_long_texts_take_no_more_memory_than_the_caches_limit(instances, monkeypatch):
    monkeypatch.setattr(search, "CACHE_BYTES_MAX", 512 * 1024)
    cache, names = InstanceCache(), [f"preview-{number}" for number in range(2000 // instances)]
    tracemalloc.start()
    try:
        store = store_with(names, instances, text_bytes=4000)
        for name in names:
            assert len(await instances_of(cache, store, name)) == instances
        del store
        gc.collect()
        with_cache, _ = tracemalloc.get_traced_memory()
        del cache
        kept = with_cache - tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert search.CACHE_BYTES_MAX / 2 < kept < search.CACHE_BYTES_MAX


@pytest.mark.parametrize(("services", "instances"), [(12_000, 1), (1, 24_573)])
async def test_many_services_and_one_large_service_stay_cached_when_asked_for_in_turn(services, instances):
    names = [f"web-{number}" for number in range(services)]
    cache, store = InstanceCache(), store_with(names, instances)
    first = [await instances_of(cache, store, name) for name in names]
    assert all([await instances_of(cache, store, name) is found for name, found in zip(names, first, strict=True)])


@pytest.mark.access_control
async def test_only_tokens_that_may_read_the_whole_catalog_share_their_entries():
    cache, store = InstanceCache(), store_with(["web"])

    async def seen_with(rules):
        token = ResolvedToken("", Authorizer(parse_rules(rules), default=False))
        return await instances_of(cache, acl_filtered(token, store), "web")

    shared = await seen_with(READS_ALL)
    assert len(shared) == 1
    assert await seen_with(f'{READS_ALL} node "own" {{ policy = "write" }}') is shared
    assert await seen_with(f'{READS_ALL} service "db" {{ policy = "deny" }}') == shared
    for denied in ('node "host"', 'node "HOST"', 'service "web"'):
        assert await seen_with(f'{READS_ALL} {denied} {{ policy = "deny" }}') == []
