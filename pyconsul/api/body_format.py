"""Lets a handler encode the records in its response in the format that the caller needs.

HTTP clients get JSON. An RPC call may ask for MessagePack, so that no JSON has to be parsed to build the RPC reply.
"""

from collections.abc import Callable, Sequence
from operator import attrgetter
from typing import Any, NamedTuple

import msgspec

from pyconsul.codec import json
from pyconsul.codec.fields import Converter
from pyconsul.net.http.response import JSON_HEAD


class Forms(NamedTuple):
    """The functions that serialize one type of record, for JSON and for MessagePack."""

    json: Converter
    msgpack: Converter


class BodyFormat(msgspec.Struct, frozen=True, eq=False):
    """An encoding of response bodies, such as JSON.

    - ``head`` is the Content-Type header line.
    - ``form`` picks this format's serializer from a record type's ``Forms``.
    - ``encode_each`` encodes several values one by one, and ``list_of`` makes a list of such encoded values.
    - ``join`` concatenates several encoded lists into one.
    - ``from_json`` converts a body that was assembled as JSON to this format.
    """

    head: bytes
    is_json: bool
    form: Callable[[Forms], Converter]
    encode: Callable[[Any], bytes]
    encode_each: Callable[[Sequence[Any]], list[bytes]]
    list_of: Callable[[Sequence[bytes]], bytes]
    join: Callable[[Sequence[bytes]], bytes]
    from_json: Callable[[bytes], bytes]

    def whole(self, chunks: Sequence[bytes]) -> bytes:
        """Joins encoded chunks into one body. The chunks are either several lists, or a single value of any type."""
        return chunks[0] if len(chunks) == 1 else self.join(chunks)


def _json_list(items: Sequence[bytes]) -> bytes:
    """Joins encoded items into a JSON list. The brackets are added to the items, so the list is copied only once."""
    parts = list(items) or [b""]
    parts[0] = b"[" + parts[0]
    parts[-1] += b"]"
    return b",".join(parts)


JSON = BodyFormat(
    head=JSON_HEAD,
    is_json=True,
    form=attrgetter("json"),
    encode=json.encode,
    encode_each=json.encode_each,
    list_of=_json_list,
    join=lambda lists: _json_list([each[1:-1] for each in lists]),
    from_json=lambda body: body,
)
