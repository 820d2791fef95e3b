"""Asks an agent of Consul for the configuration of a proxy, as Envoy does: gRPC, with the incremental form of xDS."""

import asyncio
import struct
from collections.abc import Iterator

from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import DataReceived, StreamReset, TrailersReceived

from pyconsul.codec.protobuf import SIZED, sized, text

PATH = "/envoy.service.discovery.v3.AggregatedDiscoveryService/DeltaAggregatedResources"
CLUSTERS, LISTENERS, ENDPOINTS = (
    f"type.googleapis.com/envoy.config.{name}"
    for name in ("cluster.v3.Cluster", "listener.v3.Listener", "endpoint.v3.ClusterLoadAssignment")
)
LOCAL = "local_app"
"""The cluster of the service itself, whose endpoints it has."""


def parts(message: bytes) -> Iterator[tuple[int, bytes]]:
    """The fields of a message, also repeated ones. Those with a length are all that there are."""
    at = 0

    def number() -> int:
        nonlocal at
        found = shift = 0
        while True:
            byte, at = message[at], at + 1
            found, shift = found | (byte & 127) << shift, shift + 7
            if byte < 128:
                return found

    while at < len(message):
        key, size = number(), number()
        assert key & 7 == SIZED, key
        yield key >> 3, message[at : at + size]
        at += size


class Asking:
    """One stream, on which the agent tells news as long as it is open."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, token: str) -> None:
        self._reader, self._writer = reader, writer
        self._http = H2Connection(H2Configuration())
        self._http.initiate_connection()
        self._stream = self._http.get_next_available_stream_id()
        headers = {
            ":method": "POST", ":scheme": "http", ":path": PATH, ":authority": "agent",
            "content-type": "application/grpc", "te": "trailers", "x-consul-token": token,
        }  # fmt: skip
        self._http.send_headers(self._stream, list(headers.items()))
        self._came = b""

    def send(self, message: bytes) -> None:
        self._http.send_data(self._stream, b"\0" + struct.pack(">I", len(message)) + message)
        self._writer.write(self._http.data_to_send())

    async def next(self) -> bytes:
        """Raises RuntimeError if the agent ends it."""
        while len(self._came) < 5 or len(self._came) < 5 + int.from_bytes(self._came[1:5], "big"):
            for event in self._http.receive_data(await self._reader.read(65536)):
                if isinstance(event, DataReceived):
                    self._came += event.data
                    self._http.acknowledge_received_data(event.flow_controlled_length, self._stream)
                elif isinstance(event, (StreamReset, TrailersReceived)):
                    raise RuntimeError(f"the agent ends the stream: {event}")
            self._writer.write(self._http.data_to_send())
        end = 5 + int.from_bytes(self._came[1:5], "big")
        message, self._came = self._came[5:end], self._came[end:]
        return message


async def configuration(host: str, port: int, proxy: str, token: str) -> dict[str, list[str]]:
    """The names of its clusters, its listeners, and the endpoints that the agent tells first."""
    reader, writer = await asyncio.open_connection(host, port)
    asking = Asking(reader, writer, token)
    asking.send(sized(1, text(1, proxy) + text(2, proxy)) + text(2, CLUSTERS))
    asking.send(text(2, LISTENERS))
    found: dict[str, list[str]] = {}
    while len(found) < 3:
        answer = list(parts(await asking.next()))
        fields = dict(answer)
        kind = fields[4].decode()
        found[kind] = sorted(dict(parts(resource))[3].decode() for number, resource in answer if number == 2)
        asking.send(text(2, kind) + sized(6, fields[5]))
        if kind == CLUSTERS:
            asking.send(text(2, ENDPOINTS) + b"".join(text(3, name) for name in found[kind] if name != LOCAL))
    writer.close()
    return found
