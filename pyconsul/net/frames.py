"""The format on the server port: one byte for the protocol, then frames with a 4-byte length and a payload. No IO.

The length is big-endian and does not include itself. Only pyconsul's own protocols use these frames: Consul's, which
share the port, have their own framing after the first byte.
"""

from pyconsul.errors import DecodeError

TLS_PROTOCOL = 3
"""First byte of a connection that switches to TLS, as in Consul. Inside TLS, another byte names the protocol."""

CERTIFICATE_PROTOCOL = 7
"""First byte of a TLS connection on which a Consul agent requests a certificate (auto-encrypt).

No protocol byte follows inside TLS.
"""

RAFT_PROTOCOL = 0xB1
"""First byte of a connection that carries Raft messages, one way."""

RPC_PROTOCOL = 0xB2
"""First byte of a connection that carries RPC requests and replies."""

CERTIFY_PROTOCOL = 0xB3
"""Protocol byte of an RPC connection from an agent that has no certificate yet, and may only request one."""

FRAME_BYTES_MAX = 64 * 1024 * 1024
"""The maximum size of a frame's payload. A larger frame is refused before any memory is allocated for it."""

HEADER_BYTES = 4


def frame(payload: bytes) -> bytes:
    """Returns the payload prefixed with its length."""
    return len(payload).to_bytes(HEADER_BYTES, "big") + payload


class FrameReader:
    """Splits a byte stream into payloads, in linear time. At most one partial frame is buffered."""

    def __init__(self, frame_bytes_max: int = FRAME_BYTES_MAX) -> None:
        self._frame_bytes_max = frame_bytes_max
        self._buffer = bytearray()
        self._needed = HEADER_BYTES  # buffer size at which parsing can continue
        self.complete = 0
        """The number of frames parsed so far."""

    @property
    def unfinished_bytes(self) -> int:
        """The buffered bytes of the next frame."""
        return len(self._buffer)

    def feed(self, data: bytes) -> list[bytes]:
        """Consumes received bytes and returns the payloads of all frames that they complete.

        Raises DecodeError for a frame over the size limit.
        """
        buffer = self._buffer
        if (
            not buffer
            and int.from_bytes(data[:HEADER_BYTES], "big") == len(data) - HEADER_BYTES <= self._frame_bytes_max
        ):
            self.complete += 1
            return [data[HEADER_BYTES:]]  # the common case: one whole frame
        buffer += data
        if len(buffer) < self._needed:
            return []
        payloads = []
        position = 0
        total = len(buffer)
        while total - position >= HEADER_BYTES:
            size = int.from_bytes(buffer[position : position + HEADER_BYTES], "big")
            if size > self._frame_bytes_max:
                raise DecodeError(f"frame of {size} bytes, limit {self._frame_bytes_max}")
            end = position + HEADER_BYTES + size
            if end > total:
                self._needed = end - position
                break
            payloads.append(bytes(buffer[position + HEADER_BYTES : end]))
            position = end
        else:
            self._needed = HEADER_BYTES
        del buffer[:position]
        self.complete += len(payloads)
        return payloads
