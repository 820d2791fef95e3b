"""Encodes profiles for ``go tool pprof``: the protobuf message Profile, gzipped."""

import gzip
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from pyconsul.codec.protobuf import integer, sized, varint


class Frame(NamedTuple):
    """A stack frame, or any other label that samples are attributed to."""

    function: str
    file: str = ""
    line: int = 0


Stack = tuple[Frame, ...]
"""A call stack, with the innermost frame first."""


def encode_profile(kinds: Sequence[tuple[str, str]], samples: Mapping[Stack, Sequence[int]], time_ns: int = 0) -> bytes:
    """Encodes stack samples as a gzipped pprof profile.

    ``kinds`` gives the name and unit of each value in a sample. ``time_ns`` is the time at which profiling started.
    """
    strings: dict[str, int] = {"": 0}
    functions: dict[tuple[str, str], int] = {}
    locations: dict[Frame, int] = {}

    def text(value: str) -> int:
        return strings.setdefault(value, len(strings))

    def packed(number: int, values: Iterable[int]) -> bytes:
        return sized(number, b"".join(map(varint, values)))

    body = bytearray(integer(9, time_ns))
    for name, unit in kinds:
        body += sized(1, integer(1, text(name)) + integer(2, text(unit)))
    for stack, values in samples.items():
        numbers = [locations.setdefault(frame, len(locations) + 1) for frame in stack]
        body += sized(2, packed(1, numbers) + packed(2, values))
    for frame, number in locations.items():
        function = functions.setdefault((frame.function, frame.file), len(functions) + 1)
        body += sized(4, integer(1, number) + sized(4, integer(1, function) + integer(2, frame.line)))
    for (name, file), number in functions.items():
        body += sized(5, integer(1, number) + integer(2, text(name)) + integer(4, text(file)))
    for each in strings:
        body += sized(6, each.encode(errors="replace"))
    return gzip.compress(bytes(body), compresslevel=1, mtime=0)
