"""The cache of instances behind DNS answers: what it keeps alive, what fits, and which tokens share its entries."""

import gc
import sys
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


async def instances_of(cache, store, name, tag="", catalog_instances=0):
    found = cache.healthy(store, ParsedName(SERVICE, name, tag), False, catalog_instances)
    return (await found() if callable(found) else found).items


def viewed_with(rules, store):
    return acl_filtered(ResolvedToken("", Authorizer(parse_rules(rules), default=False)), store)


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


async def stay_cached(cache, questions, catalog_instances):
    """Whether the questions, each a store and a service's name, get the same lists when they are asked again."""
    first = [await instances_of(cache, *each, "", catalog_instances) for each in questions]
    again = [await instances_of(cache, *each, "", catalog_instances) for each in questions]
    return all(found and found is found_again for found, found_again in zip(first, again, strict=True))


async def test_twenty_thousand_services_stay_cached_when_asked_for_in_turn():
    names = [f"web-{number}" for number in range(20_000)]
    store = store_with(names)
    assert await stay_cached(InstanceCache(), [(store, name) for name in names], len(names))


@pytest.mark.parametrize(("services", "tokens"), [(1, 38), (38, 1), (2, 19)])
async def test_lists_of_live_instances_count_only_their_copies_towards_the_limit(services, tokens, monkeypatch):
    """The real limit is about fifty times as high, and holds 38 lists of 5,000 instances."""
    monkeypatch.setattr(search, "CACHE_BYTES_MAX", search.CACHE_BYTES_MAX // 49)
    names = [f"web-{number}" for number in range(services)]
    store = store_with(names, 100)
    views = [viewed_with(f'{READS_ALL} service "db" {{ policy = "deny" }}', store) for _ in range(tokens)]
    assert await stay_cached(InstanceCache(), [(view, name) for view in views for name in names], services * 100)


async def test_a_change_of_a_service_drops_its_lists_for_tags_that_are_not_asked_for_again():
    cache, store = InstanceCache(), store_with(["web"], 2)
    of_old_build = await instances_of(cache, store, "web", "web-0")
    references = sys.getrefcount(of_old_build)
    store.catalog.service_changed(store.catalog.service("host", "web-0"), 7)
    assert len(await instances_of(cache, store, "web", "web-1")) == len(of_old_build) == 1
    assert sys.getrefcount(of_old_build) == references - 1


async def test_a_large_service_keeps_only_its_newest_outdated_lists_for_an_update(monkeypatch):
    monkeypatch.setattr(search, "OUTDATED_LISTS_MAX", 2)
    cache, store = InstanceCache(), store_with(["web"], 40)
    lists = [await instances_of(cache, store, "web", f"web-{number}") for number in range(3)]
    references = list(map(sys.getrefcount, lists))
    store.catalog.service_changed(store.catalog.service("host", "web-0"), 7)
    await instances_of(cache, store, "web")
    assert list(map(sys.getrefcount, lists)) == [references[0] - 1, *references[1:]]


async def test_questions_for_unknown_tags_of_a_large_service_cache_only_a_few_empty_lists():
    cache, store = InstanceCache(), store_with(["web"], 40)
    tags = [f"unknown-{number}" for number in range(2 * search.EMPTY_LISTS_MAX)]
    first = [await instances_of(cache, store, "web", tag) for tag in tags]
    again = [await instances_of(cache, store, "web", tag) for tag in tags]
    assert sum(one is other for one, other in zip(first, again, strict=True)) == search.EMPTY_LISTS_MAX


@pytest.mark.access_control
async def test_only_tokens_that_may_read_the_whole_catalog_share_their_entries():
    cache, store = InstanceCache(), store_with(["web"])

    async def seen_with(rules):
        return await instances_of(cache, viewed_with(rules, store), "web")

    shared = await seen_with(READS_ALL)
    assert len(shared) == 1
    assert await seen_with(f'{READS_ALL} node "own" {{ policy = "write" }}') is shared
    assert await seen_with(f'{READS_ALL} service "db" {{ policy = "deny" }}') == shared
    for denied in ('node "host"', 'node "HOST"', 'service "web"'):
        assert await seen_with(f'{READS_ALL} {denied} {{ policy = "deny" }}') == []
