"""LZW as in GIF: codes packed from the lowest bit, 8 bit literals, codes of 9 to 12 bits, 256 clears, 257 ends.

The encoder writes the codes that Go's compress/lzw writes, so packets equal those of Consul's agents byte for byte.
Both directions are linear in the number of codes. ``pause`` is called about every thousand, to let other threads run.
"""

from __future__ import annotations

from collections.abc import Callable

from pyconsul.errors import DecodeError, OverBudgetError

CLEAR = 256
END = 257
WIDTH_MAX = 12
PAUSE_EVERY_BYTES = 2048
"""Bytes of input between two pauses."""
CODES_AT_ONCE = 64
_LITERALS = [bytes((value,)) for value in range(256)]


Pause = Callable[[], None]


def no_pause() -> None:
    """For short inputs, which need no pause."""


def compress(data: bytes, pause: Pause = no_pause) -> bytes:
    output = bytearray()
    bits = 0
    count = 0
    width = 9
    high = END
    table: dict[int, int] = {}

    def emit(code: int) -> None:
        nonlocal bits, count
        bits |= code << count
        count += width
        while count >= 8:
            output.append(bits & 0xFF)
            bits >>= 8
            count -= 8

    def advance() -> bool:
        """Counts the code just emitted; True when the table was full and is empty again."""
        nonlocal high, width
        high += 1
        if high == 1 << width:
            width += 1
        if high == (1 << WIDTH_MAX) - 1:
            emit(CLEAR)
            width = 9
            high = END
            table.clear()
            return True
        return False

    emit(CLEAR)
    if data:
        current = data[0]
        for begin in range(1, len(data), PAUSE_EVERY_BYTES):
            for byte in data[begin : begin + PAUSE_EVERY_BYTES]:
                key = current << 8 | byte
                known = table.get(key)
                if known is not None:
                    current = known
                    continue
                emit(current)
                current = byte
                if not advance():
                    table[key] = high
            pause()
        emit(current)
        advance()
    emit(END)
    if count:
        output.append(bits & 0xFF)
    return bytes(output)


def decompress(data: bytes, size_max: int, pause: Pause = no_pause) -> bytes:
    """Raises DecodeError on bad codes or a missing end code, OverBudgetError beyond ``size_max`` bytes of output."""
    pieces: list[bytes] = []
    table = [*_LITERALS, b"", b""]  # CLEAR and END have no text
    last = b""
    size = position = paused_at = 0
    width = 9
    while True:
        # The codes up to the next change of width are known to be equally wide, so several are read at once.
        free = (1 << width) - len(table)
        count = min(CODES_AT_ONCE, free + (not last) or CODES_AT_ONCE, (8 * len(data) - position) // width)
        if not count:
            raise DecodeError("compressed data cut short")
        begin, done, mask = position >> 3, len(pieces), (1 << width) - 1
        bits = int.from_bytes(data[begin : begin + 2 + count * width // 8], "little") >> (position & 7)
        for _ in range(count):
            position += width
            code = bits & mask
            bits >>= width
            if code < len(table):
                text = table[code]
                if not text:
                    del table[END + 1 :]
                    last = b""
                    if code == END or width > 9:
                        break
                    continue
            elif code == len(table) and last:
                text = last + last[:1]
            else:
                raise DecodeError(f"bad compressed code {code}")
            if last and free:
                table.append(last + text[:1])
            pieces.append(text)
            last = text
        size += sum(map(len, pieces[done:]))
        if size > size_max:
            raise OverBudgetError(f"more than {size_max} bytes of compressed data")
        if code == END:
            return b"".join(pieces)
        if code == CLEAR:
            width = 9
        elif len(table) > mask and width < WIDTH_MAX:
            width += 1
        if begin - paused_at >= PAUSE_EVERY_BYTES:
            paused_at += PAUSE_EVERY_BYTES
            pause()
