"""A forked process shares neither connections nor threads with its parent."""

import asyncio
import gc
import multiprocessing
import os
import sys
import threading
from http.server import BaseHTTPRequestHandler

import pytest

import pyconsul
from pyconsul.system.work_thread import WorkThread
from pyconsul.testing import server as memory_server
from tests.support.web_server import WebServer


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_process_has_a_connection_of_its_own() -> None:
    class ToldPort(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            port = str(self.client_address[1]).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(port)))
            self.end_headers()
            self.wfile.write(port)

        def log_message(self, format: str, *args: object) -> None:  # noqa: A002 - the name of the base class
            pass

    with WebServer(("127.0.0.1", 0), ToldPort) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        with pyconsul.Client(f"127.0.0.1:{server.server_port}") as client:

            def port() -> bytes:
                return client.request("GET", "/").body

            own = port()
            reader, writer = os.pipe()
            if not (child := os.fork()):
                try:
                    os.write(writer, port())
                finally:
                    os._exit(0)
            os.waitpid(child, 0)
            os.close(writer)
            assert os.read(reader, 9) not in (b"", own)
            os.close(reader)
            assert port() == own
        server.shutdown()


@pytest.mark.skipif(sys.platform == "win32", reason="Windows does not fork")
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning", "ignore::ResourceWarning")
async def test_child_that_drops_an_inherited_async_client_leaves_the_parents_connection_working() -> None:
    with memory_server() as consul:
        client = pyconsul.AsyncClient(consul.address, retry_s=0)
        await client.kv.put("a", "1")
        if not (child := os.fork()):
            del client
            gc.collect()
            os._exit(0)
        await asyncio.to_thread(os.waitpid, child, 0)
        assert await client.kv.get("a") == b"1"
        await client.close()


DEADLINE_S = 20


def use(thread: WorkThread) -> None:
    async def run() -> int:
        async with asyncio.timeout(DEADLINE_S):
            return await thread.run(abs, -7)

    assert asyncio.run(run()) == 7


@pytest.mark.skipif(sys.platform == "win32", reason="Windows does not fork")
@pytest.mark.filterwarnings("ignore::DeprecationWarning")  # Python advises against a fork beside threads
def test_a_forked_process_has_a_thread_of_its_own() -> None:
    thread = WorkThread("test")
    use(thread)
    child = multiprocessing.get_context("fork").Process(target=use, args=(thread,))
    child.start()
    child.join()
    assert child.exitcode == 0
    use(thread)
