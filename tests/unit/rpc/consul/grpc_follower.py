"""A gRPC client that subscribes as Consul's client agents do, and the messages that it sends and reads."""

import asyncio
from typing import Any

from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import DataReceived, StreamEnded, TrailersReceived
from h2.settings import SettingCodes

from pyconsul.codec.protobuf import integer, read, sized, text

PATH = "/subscribe.StateChangeSubscription/Subscribe"


class Follower:
    """One stream."""

    def __init__(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, request: bytes, path: str, **headers: str
    ) -> None:
        self._reader, self._writer = reader, writer
        self._h2 = H2Connection(H2Configuration(header_encoding="utf-8"))
        self._h2.initiate_connection()
        self._data = b""
        self.trailers: dict[Any, Any] = {}
        self.ended = False
        self.makes_room = True
        head = [(":method", "POST"), (":scheme", "http"), (":path", path), (":authority", "x")]
        head += [(name.replace("_", "-"), value) for name, value in headers.items()]
        self._h2.send_headers(1, [*head, ("content-type", "application/grpc"), ("te", "trailers")])
        self._h2.send_data(1, b"\0" + len(request).to_bytes(4, "big") + request, end_stream=True)
        writer.write(b"\x08" + self._h2.data_to_send())

    def use_settings_for_room(self) -> None:
        """The stream's window grows by SETTINGS alone, once it is used up."""
        self.makes_room = False
        self._h2.increment_flow_control_window(2**24)
        self._writer.write(self._h2.data_to_send())

    async def event(self) -> dict[int, Any] | None:
        """The next one; None: the stream has ended."""
        while True:
            size = int.from_bytes(self._data[1:5], "big")
            if len(self._data) >= 5 + size:
                message, self._data = self._data[5 : 5 + size], self._data[5 + size :]
                return read(message)
            if self.ended:
                return None
            for found in self._h2.receive_data(await asyncio.wait_for(self._reader.read(65_536), 30)):
                if isinstance(found, DataReceived):
                    self._data += found.data
                    if self.makes_room:
                        self._h2.acknowledge_received_data(found.flow_controlled_length, 1)
                    elif not self._h2.remote_flow_control_window(1):
                        self._h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: 2**24})
                elif isinstance(found, TrailersReceived):
                    self.trailers = dict(found.headers)
                elif isinstance(found, StreamEnded):
                    self.ended = True
            self._writer.write(self._h2.data_to_send())


def asked(service: str, index: int = 0) -> bytes:
    return integer(1, 1) + integer(4, index) + sized(10, text(1, service))


def fields(message: Any) -> dict[int, Any]:
    return read(message)


def changes(event: dict[int, Any] | None) -> list[tuple[int, str, str]]:
    """Operation, node and service of each change in a batch of one or two."""
    assert event is not None
    found, batch = [], event[4]
    while batch:
        size = batch[1] if batch[1] < 128 else batch[1] & 127 | batch[2] << 7
        begin = 2 if batch[1] < 128 else 3
        change = fields(fields(batch[begin : begin + size])[10])
        instance = fields(change[2])
        found.append((change.get(1, 0), fields(instance[1])[2].decode(), fields(instance[2])[2].decode()))
        batch = batch[begin + size :]
    return found
