"""Keys with a TTL and atomic updates, through the Python client and the in-memory server."""

import pickle
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta

import pytest

import pyconsul
from pyconsul import testing
from pyconsul.client import txn


@pytest.fixture
def server():
    with testing.server() as server:
        yield server


@pytest.fixture
def address(server):
    return server.address


def add_one(old):
    return str(int(old or 0) + 1)


def test_each_way_of_writing_with_a_ttl_deletes_the_key_after_that_time(server, client):
    client.kv.put("t/put", "v", ttl_s=600, flags=7)
    assert client.kv.cas("t/cas", "v", 0, ttl_s=600)
    assert not client.kv.cas("t/cas", "w", 0, ttl_s=1)
    client.transaction([txn.put("t/txn", "v", ttl_s=600), txn.put("t/kept", "v"), txn.cas("t/x", "v", 0, ttl_s=600)])
    server.advance(500)
    assert len(client.kv.list("t/")) == 5 and client.kv.entry("t/put").flags == 7
    server.advance(100)
    assert [each.key for each in client.kv.list("t/")] == ["t/kept"]


def test_a_ttl_is_restarted_by_a_ttl_kept_by_a_check_and_set_and_ended_by_any_other_write(server, client):
    for key in ("again", "edited", "plain"):
        client.kv.put(key, "v", ttl_s=600)
    server.advance(500)
    client.kv.put("again", "v", ttl_s=600)
    client.kv.cas("edited", "w", client.kv.entry("edited").modify_index)
    client.kv.put("plain", "v")
    server.advance(100)
    assert [each.key for each in client.kv.list()] == ["again", "plain"]
    server.advance(500)
    assert [each.key for each in client.kv.list()] == ["plain"]


def test_an_entry_tells_when_it_expires_and_is_still_a_tuple_of_five(client):
    client.kv.put("a", "v", ttl_s=600)
    client.kv.put("b", "v")
    expiring, permanent = client.kv.list()
    written = datetime.fromisoformat(client.kv.history("a")[0].time)
    assert abs(expiring.expires - written - timedelta(seconds=600)) < timedelta(seconds=60)
    assert permanent.expires is None
    key, value, index, flags, session = expiring
    assert expiring == (key, value, index, flags, session) == pyconsul.Entry("a", b"v", index)
    assert pickle.loads(pickle.dumps(expiring)).expires == expiring.expires


@pytest.mark.parametrize("ttl_s", [0, -1, float("inf"), float("nan"), "30"])
def test_a_ttl_that_could_mean_for_ever_is_refused(client, ttl_s):
    client.kv.put("a", "1")
    for write in (lambda: client.kv.put("a", "v", ttl_s=ttl_s), lambda: client.kv.update("a", add_one, ttl_s=ttl_s)):
        with pytest.raises(ValueError, match="seconds above 0"):
            write()
    assert client.kv["a"] == b"1"


def test_a_key_has_a_lock_or_a_ttl_but_never_both(client):
    with client.lock("held"), pytest.raises(pyconsul.StatusError, match="is locked, so it cannot have a TTL"):
        client.kv.put("held", "v", ttl_s=600)
    client.kv.put("expiring", "v", ttl_s=600)
    for recipe in (client.lock("expiring"), client.ephemeral_key("expiring", "w")):
        with pytest.raises(pyconsul.ConflictError), recipe:
            pass
    assert client.kv.entry("expiring").expires


def test_concurrent_updates_lose_no_addition(client):
    with ThreadPoolExecutor(8) as pool:
        results = list(pool.map(lambda _: client.kv.update("count", add_one), range(40)))
    assert sorted(map(int, results)) == list(range(1, 41))
    assert client.kv.entry("count").expires is None


def test_an_update_keeps_flags_and_time_of_expiry_and_gives_a_ttl_only_to_a_new_key(server, client):
    client.kv.put("permanent", "1", flags=7)
    for _ in range(2):
        for key in ("permanent", "window"):
            client.kv.update(key, add_one, ttl_s=600)
        server.advance(300)
    assert [(each.key, each.value, each.flags) for each in client.kv.list()] == [("permanent", b"3", 7)]


def test_an_update_of_a_key_that_expires_meanwhile_starts_from_nothing(server, client):
    client.kv.put("window", "5", ttl_s=600)

    def slowly(old):
        server.advance(600)
        return add_one(old)

    assert client.kv.update("window", slowly, ttl_s=600) == b"1"
    assert client.kv.entry("window").expires


def test_an_update_gives_up_if_other_writers_are_always_quicker(client):
    def overtaken(old):
        client.kv.put("count", add_one(old))
        return "mine"

    with pytest.raises(pyconsul.ClientError, match="other writers were always quicker"):
        client.kv.update("count", overtaken, timeout_s=0)
    assert client.kv["count"] == b"1"
