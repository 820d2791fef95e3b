"""A use of all recipes by the blocking client, for any kind of server."""

from __future__ import annotations

import queue
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pyconsul
from tests.kit.processes import wait_for


def use_all_recipes(client):
    with client.service_view("web", tag="V1") as web:
        with client.services.registered("web", port=80, tags=["v1"], ttl_s=3) as registration:
            wait_for("the instance", lambda: web.value and list(web.value) == client.services.find("web", tag="V1"))
            client.services.deregister("web")
            wait_for("it is registered again", lambda: client.request("GET", "/v1/agent/services").json())
            registration.report("critical")
            wait_for("it is unhealthy", lambda: not web.value)
        assert client.request("GET", "/v1/agent/services").json() == {}

    with client.kv_view("group/") as group:
        with client.ephemeral_key("group/a", "1"):
            first = next(filter(None, group.watch()))["group/a"]
            assert first.value == b"1"
            client.request("PUT", f"/v1/session/destroy/{first.session}")
            wait_for("it is created again", lambda: group.value.get("group/a", first).session != first.session)
        wait_for("it is deleted", lambda: not group.value)

    terms = queue.SimpleQueue()

    def work(leadership):
        terms.put(leadership)
        leadership.sleep()

    a, b, c = (client.election("leader", name, ttl_s=60) for name in "abc")
    with ThreadPoolExecutor(3) as pool, ExitStack() as stack:
        for each in (a, b, c):
            stack.callback(each.cancel)
        campaigns = [pool.submit(a.campaign, work)]
        first = terms.get(timeout=60)
        assert next(b.observe()) == pyconsul.Leader("a", first.token)
        campaigns += [pool.submit(each.campaign, work) for each in (b, c)]
        wait_for("all campaign", lambda: len(client.request("GET", "/v1/session/list").json()) == 3)
        c.cancel()
        campaigns.pop().result(60)
        a.cancel()
        second = terms.get(timeout=50)  # less than the lock-delay
        assert not first.held and second.token > first.token and a.leader() == ("b", second.token)
    assert [each.result() for each in campaigns] == [None, None]
    assert a.leader() is None and client.request("GET", "/v1/session/list").json() == []
