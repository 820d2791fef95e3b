"""Clients that watch a prefix of keys, each on a connection of its own: by stream, blocking query, or etcd's watch.

They do as little as they can, since they share the processors with the server: they only search for the new value.
"""

import asyncio
import base64
import time
import zlib
from typing import cast

import h2.connection
import h2.settings
import httptools

from pyconsul.codec import protobuf

TAIL_BYTES = 256
"""More than a value, which may be split between two reads."""
WINDOW_MAX = 2**31 - 1


class Watcher(asyncio.Protocol):
    """``bytes``: sent and received so far. ``arrived``: has the time at which the expected value was there."""

    READY = b""
    """Shows that the server has begun to watch."""

    def __init__(self, prefix: str) -> None:
        self.prefix = prefix
        self.bytes = 0
        self._tail = b""
        self._expect(self.READY)

    def expect(self, value: bytes) -> None:
        self._expect(base64.b64encode(value))

    def request(self) -> bytes:
        raise NotImplementedError

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self._send(self.request())

    def data_received(self, data: bytes) -> None:
        self.bytes += len(data)
        self._search(data)
        self._finish()

    def _expect(self, expected: bytes) -> None:
        self._expected, self._is_found = expected, False
        self.arrived: asyncio.Future[float] = asyncio.get_running_loop().create_future()

    def _send(self, data: bytes) -> None:
        self.bytes += len(data)
        self.transport.write(data)

    def _search(self, data: bytes) -> None:
        if not self._is_found:
            self._is_found = self._expected in self._tail + data[:TAIL_BYTES] or self._expected in data
            self._tail = (self._tail + data[-TAIL_BYTES:])[-TAIL_BYTES:]

    def _finish(self) -> None:
        if self._is_found and not self.arrived.done():
            self.arrived.set_result(time.perf_counter())


class Stream(Watcher):
    READY = b"event: end-of-snapshot"

    def request(self) -> bytes:
        return f"GET /v1/stream?kv={self.prefix} HTTP/1.1\r\nHost: bench\r\n\r\n".encode()


class BlockingQuery(Watcher):
    """Asks again as soon as it has the whole response. The methods ``on_…`` are called by httptools."""

    READY = b'"Key"'
    HEADERS = ""

    def __init__(self, prefix: str) -> None:
        super().__init__(prefix)
        self._parser = httptools.HttpResponseParser(self)
        self._index = 0

    def request(self) -> bytes:
        self._headers: dict[bytes, bytes] = {}
        self._gzip = zlib.decompressobj(wbits=31)
        target = f"/v1/kv/{self.prefix}?recurse&index={self._index}"
        return f"GET {target} HTTP/1.1\r\nHost: bench\r\n{self.HEADERS}\r\n".encode()

    def data_received(self, data: bytes) -> None:
        self.bytes += len(data)
        self._parser.feed_data(data)

    def on_header(self, name: bytes, value: bytes) -> None:
        self._headers[name.lower()] = value

    def on_body(self, data: bytes) -> None:
        if not self._is_found:
            self._search(self._gzip.decompress(data) if b"content-encoding" in self._headers else data)

    def on_message_complete(self) -> None:
        self._finish()
        self._index = int(self._headers[b"x-consul-index"])
        self._send(self.request())


class CompressedBlockingQuery(BlockingQuery):
    HEADERS = "Accept-Encoding: gzip\r\n"


class EtcdWatch(Watcher):
    """``etcdserverpb.Watch/Watch`` over gRPC. Its windows are so large that it never has to send anything more."""

    READY = protobuf.integer(3, 1)
    """``WatchResponse.created``."""

    def expect(self, value: bytes) -> None:
        self._expect(value)

    def request(self) -> bytes:
        key = self.prefix.encode()
        create = protobuf.sized(1, key) + protobuf.sized(2, key[:-1] + bytes([key[-1] + 1]))
        connection = h2.connection.H2Connection()
        connection.initiate_connection()
        connection.update_settings({h2.settings.SettingCodes.INITIAL_WINDOW_SIZE: WINDOW_MAX})
        connection.increment_flow_control_window(WINDOW_MAX - connection.inbound_flow_control_window)
        target = {":method": "POST", ":scheme": "http", ":authority": "bench", ":path": "/etcdserverpb.Watch/Watch"}
        connection.send_headers(1, [*target.items(), ("content-type", "application/grpc"), ("te", "trailers")])
        connection.send_data(1, protobuf.framed(protobuf.sized(1, create)))
        return bytes(connection.data_to_send())
