"""The clients in a program that exits, or that has run out of file descriptors."""

import subprocess
import sys

import pytest

from pyconsul.testing import server

CLEANS_UP_AT_EXIT = """
import asyncio, atexit, contextlib, sys, pyconsul

loop, stack = asyncio.new_event_loop(), contextlib.AsyncExitStack()
atexit.register(lambda: loop.run_until_complete(stack.aclose()))

async def start():
    client = await stack.enter_async_context(pyconsul.AsyncClient(sys.argv[1]))
    await stack.enter_async_context(client.lock("a"))

loop.run_until_complete(start())
"""
HAS_NO_DESCRIPTORS = """
import asyncio, contextlib, os, resource, sys, pyconsul

def use_up_descriptors():
    resource.setrlimit(resource.RLIMIT_NOFILE, (64, 64))
    with contextlib.suppress(OSError):
        while True:
            os.dup(2)

def blocking(client):
    use_up_descriptors()
    for request in (client.leader, client.kv_view("").__enter__):
        try:
            request()
        except pyconsul.RequestError as error:
            print(error)

async def asynchronous(client):
    use_up_descriptors()
    for request in (client.leader, client.kv_view("").__aenter__):
        try:
            await request()
        except pyconsul.RequestError as error:
            print(error)
    await client.close()

if sys.argv[1] == "blocking":
    blocking(pyconsul.Client(sys.argv[2], retry_s=0))
else:
    asyncio.run(asynchronous(pyconsul.AsyncClient(sys.argv[2], retry_s=0)))
"""


def run_program(code, *arguments):
    done = subprocess.run([sys.executable, "-c", code, *arguments], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


@pytest.mark.consensus
def test_async_client_releases_its_lock_in_an_atexit_handler():
    with server() as consul:
        run_program(CLEANS_UP_AT_EXIT, consul.address)
        assert "a" not in consul.client.kv


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no limit of descriptors to set")
@pytest.mark.parametrize("kind", ["blocking", "asynchronous"])
@pytest.mark.parametrize("address", ["127.0.0.1:1", "unix:///nonexistent.sock"])
def test_requests_raise_request_error_when_the_descriptors_have_run_out(kind, address):
    assert run_program(HAS_NO_DESCRIPTORS, kind, address).lower().count("too many open files") == 2
