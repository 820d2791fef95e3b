"""LZW compression, which memberlist uses for packets and streams.

The variant is that of GIF: literals have 8 bits, and codes of 9 to 12 bits are packed from the lowest bit. Code 256
clears the table, and 257 ends the data. The encoder writes the same codes as Go's compress/lzw, so packets equal those
of Consul's agents byte for byte.

Both directions take linear time. They call ``pause`` about every thousand codes, to let other threads run.
"""

from collections.abc import Callable

from pyconsul.errors import DecodeError, OverBudgetError

CLEAR = 256
END = 257
WIDTH_MAX = 12
CODE_MAX = (1 << WIDTH_MAX) - 1
PAUSE_EVERY_BYTES = 2048
"""How many bytes of input are processed between two calls of ``pause``."""
CODES_AT_ONCE = 64
_NO_BYTE = 256
"""An end marker after the encoder's input. It matches no table entry, which forces the last code to be written."""
_LOW_256_BITS = (1 << 256) - 1
_LITERALS = [bytes((value,)) for value in range(256)]


Pause = Callable[[], None]


def no_pause() -> None:
    """Does nothing. This is the default ``pause`` callback, for inputs too short to hold up other threads."""


def compress(data: bytes, pause: Pause = no_pause) -> bytes:
    output = bytearray()
    bits, count = CLEAR, 9  # The bits that are not in ``output`` yet, and their number.
    width = 9
    high = END
    table: dict[int, int] = {}
    current = data[0] if data else 0
    for begin in range(0, len(data), PAUSE_EVERY_BYTES):
        end = begin + PAUSE_EVERY_BYTES
        following = data[begin + 1 : end + 1]
        for byte in following if end < len(data) else (*following, _NO_BYTE):
            key = current << 9 | byte
            if key in table:
                current = table[key]
                continue
            bits |= current << count
            count += width
            current = byte
            high += 1
            table[key] = high
            if high == 1 << width:
                width += 1
            elif high == CODE_MAX:
                bits |= CLEAR << count
                count += width
                width, high, table = 9, END, {}
            if count >= 256:
                output += (bits & _LOW_256_BITS).to_bytes(32, "little")
                bits >>= 256
                count -= 256
        pause()
    return bytes(output + (bits | END << count).to_bytes((count + width + 7) // 8, "little"))


def decompress(data: bytes, size_max: int, pause: Pause = no_pause) -> bytes:
    """Decompresses LZW data.

    Raises DecodeError for an invalid code or a missing end code, and OverBudgetError if the output exceeds ``size_max``
    bytes.
    """
    pieces: list[bytes] = []
    table = [*_LITERALS, b"", b""]  # The two empty entries stand for the codes CLEAR and END.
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
