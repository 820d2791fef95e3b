"""Encodes an endpoint's response as the MessagePack reply to an RPC call.

The handlers of frequent reads encode their records as MessagePack themselves. The JSON of all others is converted.
"""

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
"""A MessagePack array header in its longest form (0xDD and 32 bits), so that the length can be filled in last."""


def _split_list(packed: bytes) -> tuple[int, memoryview] | None:
    """Splits a packed MessagePack array into its length and its packed items. Returns None for other types."""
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
    encode_each=lambda values: list(map(pack, values)),
    list_of=lambda items: b"".join([pack_list_head(len(items)), *items]),
    join=_join_lists,
    from_json=lambda body: pack(_decode(body)),
)


def format_for(binding: RpcBinding) -> BodyFormat:
    """Returns the body format to request from the handler: MessagePack if it can go into a reply field unchanged."""
    return MSGPACK if binding.field and binding.join is None else JSON


def encode_result(binding: RpcBinding, response: Response) -> bytes:
    """Encodes a small response as the MessagePack result of a call, in one step."""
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
    """Appends a large response to ``reply`` as MessagePack, pausing between steps so that other work can run.

    A JSON array is converted row by row. Any other JSON value is collected first, and converted in one step.
    """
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
    """Appends a response body that the handler has already encoded as MessagePack.

    Its chunks are either arrays, which are merged into one, or a single value of another type. A small map after the
    arrays holds further fields of the reply.
    """
    begin = len(reply)
    reply += prefix
    head, count = len(reply), 0
    async for piece in chunks_of(response, pause):
        part = _split_list(piece)
        if part is None and len(reply) > head:
            # The extra fields are merged into the reply's map. A small map has its size in its first byte.
            reply[begin] += piece[0] & 15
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
    """Appends another server's result to ``reply`` unchanged. It pauses only within lists, as nothing else is long."""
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
    """Encodes the start of a result: the query metadata, and the name of the field whose value follows.

    The prefix is cached, because most reads between two writes have the same one.
    """
    meta = query_meta(info)
    fields = pack(meta)[1:]  # The map's one-byte header is replaced, because the reply has one more field.
    return pack_map_head(len(meta) + 1) + fields + pack(field)
