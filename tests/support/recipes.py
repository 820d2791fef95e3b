"""A use of all recipes by the blocking client, for any kind of server."""

import queue
import socket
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

    with socket.socket() as port:
        port.bind(("127.0.0.1", 0))
        check = {"TCP": f"127.0.0.1:{port.getsockname()[1]}", "Interval": "1s"}
        with client.services.registered("api", check=check, ttl_s=3) as registration:
            [instance] = wait_for("it is in the catalog", lambda: client.services.find("api", passing=False))
            assert instance.status == "critical"
            port.listen()
            wait_for("it answers", lambda: client.services.find("api"))
            registration.drain()
            wait_for("it is drained", lambda: not client.services.find("api"))
        assert client.request("GET", "/v1/agent/checks").json() == {}

    def instances():
        return {each.id: each.port for each in client.services.find("shop")}

    with client.services.registered("shop", port=80, ttl_s=3), client.services.registered("shop", port=81, ttl_s=3):
        wait_for("each copy is an instance", lambda: instances() == {"shop": 81, "shop-80": 80})
    assert client.request("GET", "/v1/agent/services").json() == {}

    with client.lock("jobs/lock"), client.semaphore("jobs/pool", 2):
        assert client.once_per("jobs/count", 3600, lambda lock: client.kv.update("jobs/runs", lambda old: "1"))
    assert client.kv.keys("jobs/") == ["jobs/count/.done", "jobs/runs"]

    client.kv["app/db/port"] = "1"
    with client.settings("app", lambda tree: int(tree["db"]["port"])) as settings:
        assert settings.value == 1
        client.kv["app/db/port"] = "2"
        assert next(port for port in settings.watch() if port != 1) == 2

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
