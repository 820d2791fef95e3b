"""The encoding of a body of records: JSON for HTTP. An RPC call may ask for another, so that no JSON is parsed."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from operator import attrgetter
from typing import Any, NamedTuple

import msgspec

from pyconsul.codec import json
from pyconsul.codec.fields import Converter
from pyconsul.net.http.response import JSON_HEAD


class Forms(NamedTuple):
    """The converters from a record to its value in each format."""

    json: Converter
    msgpack: Converter


class BodyFormat(msgspec.Struct, frozen=True, eq=False):
    """``head``: the header line with the content type. ``form``: selects the converter for a record.

    ``join``: makes one list of encoded lists. ``from_json``: for a body that is put together as JSON.
    """

    head: bytes
    is_json: bool
    form: Callable[[Forms], Converter]
    encode: Callable[[Any], bytes]
    join: Callable[[Sequence[bytes]], bytes]
    from_json: Callable[[bytes], bytes]

    def whole(self, chunks: Sequence[bytes]) -> bytes:
        """The body of these chunks: several lists, or one value of any type."""
        return chunks[0] if len(chunks) == 1 else self.join(chunks)


JSON = BodyFormat(
    head=JSON_HEAD,
    is_json=True,
    form=attrgetter("json"),
    encode=json.encode,
    join=lambda lists: b"[%b]" % b",".join(each[1:-1] for each in lists),
    from_json=lambda body: body,
)
