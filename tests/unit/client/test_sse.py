"""The parser of Server-Sent Events."""

import re
from itertools import pairwise

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyconsul.client.http.errors import AnswerError
from pyconsul.client.sse import Message, Parser

BOM = b"\xef\xbb\xbf"
PARTS = (b"\n", b"\n\n", b"\r", b"\r\n", b"data", b"data: ", b"id:", b"event: ", b":", b" ", b"x", b"\x0b\x85", BOM)


def plainly(text: bytes) -> list[Message]:
    """The same for a whole text."""
    messages = []
    fields: dict[bytes, list[bytes]] = {}
    for line in re.split(rb"\r\n|\r|\n", text.removeprefix(BOM))[:-1]:
        if match := re.fullmatch(rb"(data|id|event)(?:: ?(.*))?", line):
            fields.setdefault(match[1], []).append(match[2] or b"")
        elif fields and not line:
            data = b"\n".join(fields[b"data"]) if b"data" in fields else None
            messages.append(Message(fields.get(b"event", [None])[-1], fields.get(b"id", [None])[-1], data))
            fields = {}
    return messages


@settings(max_examples=40)
@given(st.lists(st.sampled_from(PARTS), min_size=10).map(b"".join), st.lists(st.integers(0, 100)))
def test_parsed_events_do_not_depend_on_chunk_boundaries_or_line_endings(text: bytes, cuts: list[int]) -> None:
    for places in ([0, *sorted(cuts), len(text) + 100], range(len(text) + 1)):
        parser = Parser()
        assert [each for begin, end in pairwise(places) for each in parser.feed(text[begin:end])] == plainly(text)


@pytest.mark.parametrize("end", [b"\n", b"\r", b"\r\n"])
def test_the_fields_of_an_event_are_parsed_with_any_line_ending(end: bytes) -> None:
    text = BOM + b"event: a\nid:1\ndata:  x\ndata\nretry: 5\n\n: heartbeat\n\n: heartbeat\nid: 2\n\ndata: incomplete\n"
    assert Parser().feed(text.replace(b"\n", end)) == [Message(b"a", b"1", b" x\n"), Message(None, b"2", None)]


@pytest.mark.parametrize("chunk", [b"x" * 10, b"data: xxx\n"])
def test_the_size_of_an_event_is_limited_but_not_that_of_a_stream(chunk: bytes) -> None:
    parser = Parser(size_max=100)
    for _ in range(100):
        parser.feed(chunk + b"\n\n")
    with pytest.raises(AnswerError, match="longer than 100 bytes"):
        for _ in range(100):
            parser.feed(chunk)
