"""Calls methods as a client agent of Consul does: over yamux, in the older MessagePack."""

import asyncio
from collections import defaultdict
from typing import Any, Self

import msgpack
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding

from pyconsul.rpc.wire.yamux import DATA, FIN, HEADER, SYN, WINDOW, header


def pack(value: Any) -> bytes:
    data: bytes = msgpack.packb(value, use_bin_type=False, unicode_errors="surrogateescape")
    return data


def unpack(text: str) -> Any:
    """A value in bytes, which are read as text here."""
    return msgpack.unpackb(text.encode("utf-8", "surrogateescape"), unicode_errors="surrogateescape")


def request_for(uri: str, *more: x509.GeneralName) -> str:
    """A CSR with these subject alternative names."""
    names = x509.SubjectAlternativeName([x509.UniformResourceIdentifier(uri), *more])
    builder = x509.CertificateSigningRequestBuilder(x509.Name([])).add_extension(names, critical=False)
    return builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256()).public_bytes(Encoding.PEM).decode()


class CallError(Exception):
    """The text with which a server refuses a call."""


class ConsulClient:
    """``await client.call("KVS.Get", {"Key": "a"})`` returns the result. Each call has a stream of its own."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.writer = writer
        self.ended: set[int] = set()
        self._reader = reader
        self._newest = -1
        self._came: defaultdict[int, asyncio.Queue[bytes]] = defaultdict(asyncio.Queue)
        self._reading = asyncio.create_task(self._read())

    @classmethod
    async def connect(cls, host: str, port: int) -> Self:
        reader, writer = await asyncio.open_connection(host, port)
        writer.write(b"\x04")
        return cls(reader, writer)

    async def _read(self) -> None:
        while True:
            _, kind, flags, stream, length = HEADER.unpack(await self._reader.readexactly(HEADER.size))
            if kind == DATA:
                self._came[stream].put_nowait(await self._reader.readexactly(length))
                self.writer.write(header(WINDOW, 0, stream, length))
            elif kind == WINDOW and flags & FIN:
                self.ended.add(stream)

    def begin(self) -> int:
        """A new stream."""
        self._newest += 2
        self.writer.write(header(WINDOW, SYN, self._newest, 0))
        return self._newest

    def send(self, stream: int, method: str, argument: Any, number: int = 0) -> None:
        data = pack({"ServiceMethod": method, "Seq": number}) + pack(argument)
        self.writer.write(header(DATA, 0, stream, len(data)) + data)

    async def answer(self, stream: int) -> Any:
        """Raises CallError."""
        unpacker = msgpack.Unpacker(raw=False, unicode_errors="surrogateescape", strict_map_key=False)
        found: list[Any] = []
        while len(found) < 2:
            unpacker.feed(await asyncio.wait_for(self._came[stream].get(), 30))
            found.extend(unpacker)
        head, result = found
        if head["Error"]:
            raise CallError(head["Error"])
        return result

    async def call(self, method: str, argument: Any) -> Any:
        stream = self.begin()
        self.send(stream, method, argument)
        result = await self.answer(stream)
        self.end(stream)
        return result

    def end(self, stream: int) -> None:
        self.writer.write(header(WINDOW, FIN, stream, 0))

    async def close(self) -> None:
        self._reading.cancel()
        self.writer.close()
