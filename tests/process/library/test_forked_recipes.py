"""What a forked child may do with the locks, recipes and servers that it has inherited."""

from __future__ import annotations

import subprocess
import sys

import pytest

from pyconsul import testing
from tests.kit.processes import AddressBlock

PRELUDE = """
import asyncio, os, signal, sys, threading, time, pyconsul
from pyconsul import testing
from pyconsul.testing.processes import wait_for
client, parent = pyconsul.Client(sys.argv[1]), os.getpid()

def in_child(work=lambda: None, end=sys.exit):
    '''By default the child leaves all blocks, as a worker of gunicorn does.'''
    if not (child := os.fork()):
        signal.alarm(60)
        work()
        end(0)
    assert os.waitpid(child, 0)[1] == 0
"""


@pytest.fixture
def program(tmp_path):
    """Runs code beside a server, and returns the lines that it has logged."""
    with testing.server() as server:

        def run(code, *arguments):
            command = ["env", f"TMPDIR={tmp_path}", sys.executable, "-W", "ignore::DeprecationWarning", "-c"]
            command += [PRELUDE + code, server.address, *arguments]
            done = subprocess.run(command, capture_output=True, text=True, timeout=100, check=False)
            assert done.returncode == 0, done.stderr
            return done.stderr.splitlines()

        yield run


def test_a_child_that_leaves_all_blocks_cleans_up_nothing_and_cuts_no_connection(program):
    logged = program("""
def lead(leadership):
    in_child()
    assert lock.held and semaphore.held and session.alive and key.held and leadership.held
    assert len(client.request("GET", "/v1/session/list").json()) == 5 and election.leader()
    assert client.kv.entry("lock").session and client.services.find("shop")
    client.kv["app/a"] = "1"
    assert next(events).keys and next(filter(None, view.watch()))
    election.cancel()

election, events = client.election("leader"), client.follow("app/")
next(events)
with (
    client, client.lock("lock") as lock, client.semaphore("semaphore", 2) as semaphore, client.session() as session,
    client.ephemeral_key("key") as key, client.services.registered("shop"), client.kv_view("app/") as view,
):
    election.campaign(lead)
assert not client.request("GET", "/v1/session/list").json() and not client.services.find("shop")
""")
    assert logged == []


def test_a_child_holds_nothing_warns_once_and_can_contend_by_itself(program):
    logged = program("""
def use():
    assert not any([lock.held, lock.held, key.held, key.held, session.alive])
    lock.release(), session.end()
    assert not lock.acquire(0)

def lead(leadership):
    if child := os.fork():
        assert os.waitpid(child, 0)[1] == 0 and election.leader()
        election.cancel()
    else:
        leadership.sleep()

with client.lock("lock") as lock, client.ephemeral_key("key") as key, client.session("own") as session:
    with lock._twin._changing:
        in_child(use, os._exit)
    assert len(client.request("GET", "/v1/session/list").json()) == 3
election = client.election("leader")
election.campaign(lead)
""")
    names = [line.split('"')[1] for line in logged if "from which this one was forked" in line]
    assert names == ["lock lock", "ephemeral key key", "own", "election leader"] and len(logged) == 4


def test_a_view_is_current_at_the_first_read_in_a_child_and_in_its_child(program):
    logged = program("""
from pyconsul.client.recipes import views
views.RELOAD_S = 60

def use(generations):
    client.kv["a"] = f"before {generations}"
    assert view.value["a"].text == f"before {generations}"
    if generations:
        with view._twin._changing.get():
            in_child(lambda: use(generations - 1), os._exit)
    client.kv["a"] = "after"
    next(value for value in view.watch() if value["a"].text == "after")

with client.kv_view("") as view:
    in_child(lambda: use(1))
    next(value for value in view.watch() if value and value["a"].text == "after")
""")
    assert logged == []


def test_a_view_in_a_child_keeps_a_whole_state_through_an_outage_longer_than_retry_s(program):
    program("""
from pyconsul.client.recipes import views
views.RELOAD_S = 0.1

def use():
    assert set(view.value) == {"a", "b"}
    view.wait(0.3)

with testing.server() as server:
    server.client.kv["a"] = "1"
    view = pyconsul.Client(server.address, retry_s=0).kv_view("").__enter__()
view._twin._applying = [("a", view.value["a"]), ("b", view.value["a"])]  # the thread is in the middle of these
in_child(use)
""")


def test_an_inherited_stream_resumes_without_taking_the_events_of_the_parent(program):
    program("""
events = client.follow("")
next(events)
client.kv["a"] = "1"
in_child(lambda: os._exit(next(events).keys[0][0] != "a"))
assert next(events).keys[0][0] == "a"
""")


def test_an_async_client_works_on_the_loop_of_a_child_where_its_views_raise(program):
    logged = program("""
async def use(client, lock, view):
    try:
        view.value
    except RuntimeError:
        await client.kv.put("a", "from the child")
    for block in (view, lock, client):
        await block.__aexit__(None)

async def main():
    async with pyconsul.AsyncClient(sys.argv[1]) as client, client.lock("lock") as lock, client.kv_view("a") as view:
        in_child(lambda: asyncio.run(use(client, lock, view)), os._exit)
        assert await client.kv.get("a") and (await client.kv.entry("lock")).session
        async for value in view.watch():
            if value:
                break

asyncio.run(main())
""")
    assert logged == []


def test_the_orphan_of_a_killed_worker_does_not_keep_its_instance_registered(program):
    program("""
reader, writer = os.pipe()
ready, told = os.pipe()

def die():
    client.services.registered("shop").__enter__()
    if not os.fork():
        os.close(writer), os.write(told, b"!"), os.read(reader, 1)

with client.services.registered("shop"):
    in_child(die, os._exit)
    os.read(ready, 1)
assert not client.services.find("shop")
""")


@pytest.mark.gate
def test_embedded_servers_go_on_when_a_child_leaves_their_blocks(program, tmp_path):
    with AddressBlock() as block:
        program(
            """
def use():
    assert server.wait()
    try:
        memory.advance(1)
    except RuntimeError:
        return
    raise AssertionError("the child has moved the clock")

server = pyconsul.Server(sys.argv[2], bind=sys.argv[3])
with server, testing.server() as memory, testing.cluster(1) as cluster:
    in_child(use)
    assert not server.wait(0) and cluster.servers[0].log
    for each in (server, memory, cluster):
        pyconsul.Client(each.address).kv["a"] = "1"
""",
            tmp_path / "data",
            block.address(1),
        )
