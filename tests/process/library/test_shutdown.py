"""Shutting a program down: ``drain`` among processes that share an instance, and ``close`` while watches run."""

import asyncio
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

import pyconsul
from pyconsul import testing
from tests.kit.processes import wait_for

WORKER = """
import sys, pyconsul
with pyconsul.Client(sys.argv[1]).services.registered("shop", ttl_s=3) as registration:
    print(flush=True)
    for _ in sys.stdin:
        registration.drain()
        print(flush=True)
"""
WATCHES = {
    "kv": lambda client: client.kv.watch("app/"),
    "services": lambda client: client.services.watch("shop"),
    "events": lambda client: client.events("deploy"),
    "election": lambda client: client.election("leader").observe(),
}


@pytest.fixture
def server():
    with testing.server() as server:
        yield server


def test_a_drain_holds_against_the_heartbeats_of_another_process_until_its_own_process_is_killed(server, tmp_path):
    def start():
        command = ["env", f"TMPDIR={tmp_path}", sys.executable, "-c", WORKER, server.address]
        worker = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        assert worker.stdout.readline()
        return worker

    with start() as drains, start():
        drains.stdin.write(b"\n")
        assert drains.stdout.readline()
        wait_for("it is drained", lambda: not server.client.services.find("shop"))
        beats = len(server.asked)

        def has_many_heartbeats():
            assert server.client.services.find("shop") == []
            return sum("/check/update/" in each.path for each in server.asked[beats:]) >= 4

        wait_for("both have sent heartbeats", has_many_heartbeats)
        drains.kill()
        wait_for("it passes again", lambda: server.client.services.find("shop"))


def is_waiting(server):
    return any("index=" in each.path for each in server.asked)


@pytest.mark.parametrize("kind", WATCHES)
def test_close_ends_a_watch_in_another_thread_without_a_warning(server, caplog, kind):
    with ThreadPoolExecutor(1) as pool, pyconsul.Client(server.address) as client:
        watching = pool.submit(list, WATCHES[kind](client))
        wait_for("it waits", lambda: is_waiting(server))
    assert isinstance(watching.result(), list)
    assert not caplog.text
    assert next(client.services.watch("shop")) == []
    client.close()


@pytest.mark.parametrize("kind", WATCHES)
async def test_close_ends_a_watch_in_another_task_without_a_warning(server, caplog, kind):
    async def watch():
        return [each async for each in WATCHES[kind](client)]

    client = pyconsul.AsyncClient(server.address)
    watching = asyncio.create_task(watch())
    await asyncio.to_thread(wait_for, "it waits", lambda: is_waiting(server))
    await client.close()
    await watching
    assert not caplog.text


def test_close_ends_a_watch_that_retries_during_an_outage(server, caplog):
    client = pyconsul.Client(server.address, retry_s=3600)
    with server.no_leader(), ThreadPoolExecutor(1) as pool:
        watching = pool.submit(list, client.kv.watch("app/"))
        wait_for("it retries", lambda: "Trying again" in caplog.text)
        client.close()
        assert watching.result(30) == []
