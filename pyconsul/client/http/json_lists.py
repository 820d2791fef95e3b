"""Parses a long JSON list while it arrives, so that it is never in memory as a whole."""

import codecs
import json
import re
from collections.abc import Iterable, Iterator
from typing import Any

from pyconsul.client.http.client import Answer

BATCH_CHARACTERS = 1 << 18

_FIRST, _NEXT = (re.compile(rf"[ \t\r\n]*{separator}[ \t\r\n]*(?={{)").match for separator in (r"\[", ","))
_parse_at = json.JSONDecoder().raw_decode


def json_objects_in(chunks: Iterable[bytes]) -> Iterator[list[dict[str, Any]]]:
    """Parses a JSON list of objects incrementally, and yields the objects in batches, which may be empty.

    Like ``Answer.json_objects``, it treats ``null`` as an empty list and raises AnswerError for any other body.
    """
    text, wanted, before_item = "", BATCH_CHARACTERS, _FIRST
    for more in codecs.iterdecode(chunks, "utf-8", "surrogateescape"):
        text += more
        if len(text) < wanted:
            continue
        objects, end = [], 0
        while separator := before_item(text, end):
            try:
                item, end = _parse_at(text, separator.end())
            except ValueError:
                break  # The item is incomplete. If it is malformed, the parse after the last chunk reports that.
            objects.append(item)
            before_item = _NEXT
        yield objects
        text = text[end:]
        # Doubling the threshold keeps a long, incomplete item from being parsed again for every chunk.
        wanted = max(BATCH_CHARACTERS, 2 * len(text))
    rest = text.encode("utf-8", "surrogateescape")
    if before_item is _FIRST:
        yield Answer(200, {}, rest).json_objects()
    else:
        yield Answer(200, {}, b"[{}" + rest).json_objects()[1:]
