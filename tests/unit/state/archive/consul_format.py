"""A reader of Consul's archives, written after the description of the format and not after our own writer.

It takes only what Consul takes: the older msgpack without bin, str8 and ext, a tar that ends after two empty blocks.
"""

import gzip
import hashlib
import json
import struct
from typing import Any

FILES = ("meta.json", "state.bin", "SHA256SUMS")


class Values:
    """Reads one value after the other."""

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.at = 0

    def take(self, count: int) -> bytes:
        piece = self.data[self.at : self.at + count]
        assert len(piece) == count, "cut off"
        self.at += count
        return piece

    def number(self, shape: str) -> Any:
        return struct.unpack(">" + shape, self.take(struct.calcsize(">" + shape)))[0]

    def value(self) -> Any:
        head = self.number("B")
        if head < 0x80:
            return head
        if head < 0x90:
            return self.map(head & 0x0F)
        if head < 0xA0:
            return self.list(head & 0x0F)
        if head < 0xC0:
            return self.take(head & 0x1F)
        if head >= 0xE0:
            return head - 256
        simple = {0xC0: None, 0xC2: False, 0xC3: True}
        if head in simple:
            return simple[head]
        numbers = {
            0xCA: "f", 0xCB: "d", 0xCC: "B", 0xCD: "H", 0xCE: "I", 0xCF: "Q", 0xD0: "b", 0xD1: "h", 0xD2: "i",
            0xD3: "q",
        }  # fmt: skip
        if head in numbers:
            return self.number(numbers[head])
        sized = {
            0xDA: (self.take, "H"), 0xDB: (self.take, "I"), 0xDC: (self.list, "H"), 0xDD: (self.list, "I"),
            0xDE: (self.map, "H"), 0xDF: (self.map, "I"),
        }  # fmt: skip
        assert head in sized, f"0x{head:02x} is not of the older msgpack"
        take, shape = sized[head]
        return take(self.number(shape))

    def list(self, count: int) -> Any:
        return [self.value() for _ in range(count)]

    def map(self, count: int) -> Any:
        return {self.value().decode(): self.value() for _ in range(count)}


def files_of(archive: bytes) -> dict[str, bytes]:
    """The three files, in their order."""
    tar = gzip.decompress(archive)
    found: dict[str, bytes] = {}
    at = 0
    while any(tar[at : at + 512]):
        head = tar[at : at + 512]
        assert head[257:265] == b"ustar\x0000" and head[156:157] == b"0"
        assert int(head[100:107], 8) == 0o600
        checksum = sum(head[:148]) + 8 * 32 + sum(head[156:])
        assert int(head[148:154], 8) == checksum
        size = int(head[124:135], 8)
        found[head[:100].rstrip(b"\0").decode()] = tar[at + 512 : at + 512 + size]
        at += 512 + (size + 511) // 512 * 512
    assert tar[at:] == bytes(1024)
    assert tuple(found) == FILES
    sums = [f"{hashlib.sha256(found[name]).hexdigest()}  {name}" for name in FILES[:2]]
    assert sorted(found["SHA256SUMS"].decode().splitlines()) == sorted(sums)
    return found


def read(archive: bytes) -> tuple[dict[str, Any], dict[str, Any], list[tuple[int, Any]]]:
    """The metadata, the header of the state, and its records with their types."""
    files = files_of(archive)
    meta = json.loads(files["meta.json"])
    assert meta["Size"] == len(files["state.bin"]) and meta["Version"] == 1
    values = Values(files["state.bin"])
    header = values.value()
    records = []
    while values.at < len(values.data):
        records.append((values.number("B"), values.value()))
    return meta, header, records


def config_entry(record: bytes) -> dict[str, Any]:
    """Bytes with two values: the kind, and the request that wrote the entry. That of proxy-defaults is in bytes again,
    and mesh has no name."""
    values = Values(record)
    kind, request = values.value(), values.value()
    entry = request["Entry"]
    return {"Kind": kind, "Name": kind, **(Values(entry).value() if isinstance(entry, bytes) else entry)}
