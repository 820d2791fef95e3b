"""Encodes an endpoint's response as the MessagePack reply to an RPC call.

The handlers of frequent reads encode their records as MessagePack themselves. The JSON of all others is converted.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Sequence
from functools import lru_cache
from operator import attrgetter
from typing import Any

import msgspec

from pyconsul.api.body_format import JSON, BodyFormat
from pyconsul.net.http.response import Response
from pyconsul.net.http.response_info import ResponseInfo
from pyconsul.net.http.streaming import LARGE_BYTES
from pyconsul.rpc.consul.endpoints import chunks_of, has_value, query_meta, rows_in
from pyconsul.rpc.consul.large_replies import Pause
from pyconsul.rpc.consul.methods import RpcBinding
from pyconsul.rpc.wire.calls import pack, pack_list_head, pack_map_head

_decode = msgspec.json.decode
_LIST = struct.Struct(">BI")
"""The header of a list in its longest form, 0xDD and the length, so that the length can be filled in last."""


def _split_list(packed: bytes) -> tuple[int, memoryview] | None:
    """The length and the items of a list; None for a value of another type."""
    first, view = packed[0], memoryview(packed)
    if first >> 4 == 9:
        return first & 15, view[1:]
    end = {0xDC: 3, 0xDD: 5}.get(first)
    return None if end is None else (int.from_bytes(view[1:end]), view[end:])


def _join_lists(lists: Sequence[bytes]) -> bytes:
    parts = list(filter(None, map(_split_list, lists)))
    return b"".join([pack_list_head(sum(count for count, _ in parts)), *(items for _, items in parts)])


MSGPACK = BodyFormat(
    head=b"Content-Type: application/msgpack\r\n",
    is_json=False,
    form=attrgetter("msgpack"),
    encode=pack,
    join=_join_lists,
    from_json=lambda body: pack(_decode(body)),
)


def format_for(binding: RpcBinding) -> BodyFormat:
    """The format to ask the handler for. MessagePack goes into a field of the reply as it is."""
    return MSGPACK if binding.field and binding.join is None else JSON


def encode_result(binding: RpcBinding, response: Response) -> bytes:
    """All at once, for a small response."""
    if response.head == MSGPACK.head:
        return _prefix(response.info, binding.field) + response.body
    value = response.body if has_value(response) and response.body else b"null"  # a few responses have no body
    if binding.join is not None:
        return pack(binding.join(_decode(value), query_meta(response.info)))
    if binding.field is None:
        return pack(binding.shape(_decode(value)))
    if not binding.field:
        return pack({**query_meta(response.info), **(binding.shape(_decode(value)) or {})})
    if not value.startswith(b"["):
        return _prefix(response.info, binding.field) + pack(binding.shape(_decode(value)))
    return _prefix(response.info, binding.field) + pack([binding.shape(row) for row in _decode(value)])


async def append_result(binding: RpcBinding, response: Response, reply: bytearray, pause: Pause) -> None:
    """The same in time slices: a list row by row. A value of another kind is collected as JSON first."""
    if response.head == MSGPACK.head:
        await _append_packed(_prefix(response.info, binding.field), response, reply, pause)
        return
    begin, head, count = len(reply), 0, 0
    async for piece in chunks_of(response, pause):
        if len(reply) == begin and binding.field and piece.startswith(b"["):
            reply += _prefix(response.info, binding.field) + bytes(_LIST.size)
            head = len(reply) - _LIST.size
        if not head:
            reply += piece
            continue
        for rows in rows_in(piece):
            count += len(rows)
            await _append_items((binding.shape(_decode(row)) for row in rows), reply, pause)
    if head:
        _LIST.pack_into(reply, head, 0xDD, count)
    else:
        whole = Response(response.status, bytes(reply[begin:]), response.head, response.is_json, response.info)
        reply[begin:] = encode_result(binding, whole)


async def _append_packed(prefix: bytes, response: Response, reply: bytearray, pause: Pause) -> None:
    """The chunks are lists, which are joined, or one value of another type.

    A small map after the lists has further fields of the reply.
    """
    begin = len(reply)
    reply += prefix
    head, count = len(reply), 0
    async for piece in chunks_of(response, pause):
        part = _split_list(piece)
        if part is None and len(reply) > head:
            reply[begin] += piece[0] & 15  # both maps have their size in their first byte
            reply += piece[1:]
            continue
        if part is None:
            reply += piece
            continue
        if len(reply) == head:
            reply += bytes(_LIST.size)
        count += part[0]
        reply += part[1]
        _LIST.pack_into(reply, head, 0xDD, count)


async def append_forwarded(result: Any, reply: bytearray, pause: Pause) -> None:
    """The result of a remote datacenter, unchanged. Only lists in it are long."""
    if not isinstance(result, dict):
        reply += pack(result)
        return
    reply += pack_map_head(len(result))
    for name, value in result.items():
        reply += pack(name)
        if not isinstance(value, list):
            reply += pack(value)
            continue
        reply += pack_list_head(len(value))
        await _append_items(value, reply, pause)


async def _append_items(items: Iterable[Any], reply: bytearray, pause: Pause) -> None:
    paused = len(reply)
    for item in items:
        reply += pack(item)
        if len(reply) - paused > LARGE_BYTES:
            paused = len(reply)
            await pause()


@lru_cache(maxsize=256)
def _prefix(info: ResponseInfo, field: str) -> bytes:
    """The query meta, and the name of the field with the value. Most reads between two writes have the same."""
    meta = query_meta(info)
    fields = pack(meta)[1:]  # the first byte is the size of the map, which has one field more
    return pack_map_head(len(meta) + 1) + fields + pack(field)
