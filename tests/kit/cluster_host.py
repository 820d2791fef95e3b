"""What the servers of tests/kit/cluster.py, or whole agents, get in place of sockets, threads and syncs.

Messages and saves take a little virtual time, so that timers fire also while a test writes without a pause.
"""

import asyncio
import errno
import itertools
from collections import deque
from collections.abc import Callable
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pyconsul.gossip.pool import pool
from pyconsul.net import listener
from pyconsul.net.http import server as http_server
from pyconsul.server.replication import raft_loop
from pyconsul.server.replication.disk_writer import DiskWriter, Item
from pyconsul.storage import raft_storage
from pyconsul.storage.files import Files
from tests.kit.virtual_time import virtual_loop
from tests.sim.runtime import os_error
from tests.sim.servers.sockets import Address, SimSocket

LATENCY_SECONDS = 1 / 1024


def replace_host(patch: pytest.MonkeyPatch) -> None:
    """For all servers on the running event loop."""
    loop, network = virtual_loop(), _Network()
    patch.setattr(listener, "bind_tcp", network.bind)
    patch.setattr(http_server, "_listen", network.bind)
    patch.setattr(pool, "bind_both", lambda host, port: (network.bind(host, port),) * 2)
    patch.setattr(loop, "create_datagram_endpoint", network.create_datagram_endpoint)
    patch.setattr(loop, "create_server", network.create_server)
    patch.setattr(loop, "create_connection", network.create_connection)
    patch.setattr(loop, "run_in_executor", _run_on_loop)
    patch.setattr(raft_loop, "DiskWriter", _ThreadlessWriter)
    patch.setattr(raft_storage, "Files", _UnsyncedFiles)


class _Network:
    def __init__(self) -> None:
        self._ports = itertools.count(20_000)
        self._listening: dict[Address, Callable[[], asyncio.Protocol]] = {}
        self._receivers: dict[Address, asyncio.DatagramProtocol] = {}

    def bind(self, host: str, port: int) -> SimSocket:
        return SimSocket((host, port or next(self._ports)))

    async def create_datagram_endpoint(self, factory: Callable[[], asyncio.DatagramProtocol], sock: SimSocket) -> Any:
        def deliver(data: bytes, address: Address) -> None:
            if address in self._receivers:
                self._receivers[address].datagram_received(data, sock.address)

        protocol = self._receivers[sock.address] = factory()
        transport = SimpleNamespace(
            sendto=partial(virtual_loop().call_later, LATENCY_SECONDS, deliver),
            is_closing=lambda: sock.address not in self._receivers,
            close=partial(self._receivers.pop, sock.address, None),
        )
        return transport, protocol

    async def create_server(self, factory: Callable[[], asyncio.Protocol], sock: SimSocket, backlog: int = 0) -> Any:
        self._listening[sock.address] = factory
        return SimpleNamespace(
            close=partial(self._listening.pop, sock.address, None), wait_closed=partial(asyncio.sleep, 0)
        )

    async def create_connection(
        self, factory: Callable[[], asyncio.Protocol], host: str, port: int, local_addr: Address | None = None
    ) -> tuple[asyncio.Transport, asyncio.Protocol]:
        await asyncio.sleep(LATENCY_SECONDS)
        local, remote = (host, next(self._ports)), (host, port)
        if remote not in self._listening:
            raise os_error(errno.ECONNREFUSED)
        here, there = _Stream(local, remote, factory()), _Stream(remote, local, self._listening[remote]())
        here.peer, there.peer = there, here
        for end in (there, here):
            end.protocol.connection_made(end)
        return here, here.protocol


class _Stream(asyncio.Transport):
    """One end of a connection that loses nothing and takes any amount at once."""

    peer: _Stream

    def __init__(self, local: Address, remote: Address, protocol: asyncio.Protocol) -> None:
        super().__init__({"sockname": local, "peername": remote})
        self.protocol = protocol
        self._loop = virtual_loop()
        self._unread: deque[bytes] = deque()  # b"": the end
        self._closing = self._paused = False

    def set_protocol(self, protocol: Any) -> None:
        self.protocol = protocol

    def write(self, data: Any) -> None:
        if data and not self._closing:
            self.peer._receive(bytes(data))

    def get_write_buffer_size(self) -> int:
        return 0

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Nothing is buffered at the sender."""

    def pause_reading(self) -> None:
        self._paused = True

    def resume_reading(self) -> None:
        self._paused = False
        self._loop.call_soon(self._read)

    def is_closing(self) -> bool:
        return self._closing

    def close(self) -> None:
        if not self._closing:
            self._closing = True
            self.peer._receive(b"")
            self._loop.call_soon(lambda: self.protocol.connection_lost(None))

    abort = close

    def _receive(self, data: bytes) -> None:
        if not self._unread:
            self._loop.call_later(LATENCY_SECONDS, self._read)
        self._unread.append(data)

    def _read(self) -> None:
        while self._unread and not (self._paused or self._closing):
            if data := self._unread.popleft():
                self.protocol.data_received(data)
            elif not self.protocol.eof_received():
                self.close()


def _run_on_loop(executor: object, function: Callable[..., Any], *arguments: Any) -> asyncio.Future[Any]:
    async def job() -> Any:
        return function(*arguments)

    return asyncio.create_task(job())


class _ThreadlessWriter(DiskWriter):
    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._queue = SimpleNamespace(put=self._put)
        self._queued: list[Item] = []

    def start(self) -> None:
        """Work begins with the first item."""

    async def stop(self) -> None:
        self._queued.append(None)
        self._attempt()
        self._ended = True

    def _put(self, item: Item) -> None:
        if not self._queued:
            self._loop.call_later(LATENCY_SECONDS, self._attempt)
        self._queued.append(item)

    def _attempt(self) -> None:
        try:
            if self.failure is None and (pause := self.work(self._queued)) is not None:
                self._loop.call_later(pause, self._attempt)
        except Exception as error:
            self.failure = error
            self.report(self.on_failure, error)


class _UnsyncedFiles(Files):
    """Real files, which tests can edit and damage. They stay in the page cache, because no test here cuts the power."""

    def sync(self, handle: int) -> None:
        pass

    def sync_dir(self, path: Path) -> None:
        pass
