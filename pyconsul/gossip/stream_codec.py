"""Encodes and decodes the messages on TCP streams. Layers from the outside: label, encryption, compression.

No side closes its half of the connection first, so the end of a message follows from its structure alone.

Long messages take long. A thread that handles them passes ``pause``, which is called about every millisecond and lets
other threads run.
"""

from pyconsul.errors import DecodeError
from pyconsul.gossip.lzw import Pause, decompress, no_pause
from pyconsul.gossip.messages import ACK as ACK_TYPE
from pyconsul.gossip.messages import (
    COMPRESS,
    ENCRYPT,
    ERR,
    HAS_LABEL,
    PING,
    PUSH_PULL,
    USER,
    Ack,
    Err,
    NodeState,
    Ping,
    PushPull,
    PushPullHeader,
    UserHeader,
    UserMessage,
)
from pyconsul.gossip.msgpack_codec import StreamingUnpacker
from pyconsul.gossip.packet import Security, add_compression, add_label, compressed_part

MESSAGE_MAX = 20 * 1024 * 1024  # The size limit of an encrypted body, a decompressed one, and a user message.
USER_STATE_MAX = 8 * 1024 * 1024
NODES_MAX = 64 * 1024
RECEIVED_MAX = 2 * MESSAGE_MAX
COMPRESSED_MAX = 64 * 1024
"""Larger messages go uncompressed: the state of 5,000 members takes 1 s to compress, and 10 ms to send."""
RECORDS_BETWEEN_PAUSES = 256
RATIO_MAX = 16
RATIO_FREE = 16 * 1024
"""The decompressed size up to which any compression ratio is accepted. Above it, ``RATIO_MAX`` guards against
decompression bombs. The state of a large cluster has a ratio of 4."""

NOT_ENCRYPTED = "Encryption is configured but remote state is not encrypted"
NOT_CONFIGURED = "Remote state is encrypted and encryption is not configured"

StreamMessage = Ping | Ack | Err | UserMessage | PushPull


class StreamError(DecodeError):
    """An invalid stream. The receiver replies with ``Err`` before it closes, unless ``silent``."""

    def __init__(self, text: str, silent: bool = False) -> None:
        super().__init__(text)
        self.silent = silent


def encode_stream(
    message: bytes, security: Security, initiator: bool, compression: bool, pause: Pause = no_pause
) -> bytes:
    """Wraps a message for a TCP stream in compression, encryption and the label, as configured.

    Only the ``initiator`` of the connection sends the label, but encryption authenticates it in both directions.
    """
    data = add_compression(message, pause) if compression and len(message) <= COMPRESSED_MAX else message
    if security.ring is not None and security.enabled and security.verify_outgoing:
        # The overhead of version 1 is fixed; that of version 0 depends on the padding.
        padding = 16 - len(data) % 16 if security.version == 0 else 0
        framing = bytes((ENCRYPT,)) + (len(data) + padding + 29).to_bytes(4, "big")
        data = framing + security.ring.encrypt(data, framing + security.label, security.version, security.nonce)
    return add_label(data, security.label) if initiator else data


class StreamDecoder:
    """An incremental parser for one message on a TCP stream.

    ``feed`` returns the message once it is complete, and raises StreamError for invalid input. ``initiator`` says that
    the bytes come from the side that opened the connection, so they begin with the label, if any.
    """

    def __init__(self, security: Security, initiator: bool) -> None:
        self._security = security
        self._buffer = bytearray()
        self._label_expected = initiator
        self._body: _Body | None = None
        self._received = 0

    @property
    def started(self) -> bool:
        """Whether at least one byte has been received."""
        return self._received > 0

    def feed(self, data: bytes, pause: Pause = no_pause) -> StreamMessage | None:
        self._received += len(data)
        if self._received > RECEIVED_MAX:
            raise StreamError("stream too long", silent=True)
        try:
            if self._body is not None:
                return self._body.feed(data, pause)
            self._buffer += data
            return self._begin(pause)
        except StreamError:
            raise
        except DecodeError as error:
            raise StreamError(str(error)) from None

    def _begin(self, pause: Pause) -> StreamMessage | None:
        """Checks the label and the encryption of the buffered bytes. Returns the message if it is complete."""
        buffer = self._buffer
        label = self._security.label
        if self._label_expected:
            if not buffer:
                return None
            found = b""
            if buffer[0] == HAS_LABEL:
                if len(buffer) < 2 or len(buffer) < 2 + buffer[1]:
                    return None
                found = bytes(buffer[2 : 2 + buffer[1]])
                del buffer[: 2 + buffer[1]]
            if found != label:
                raise StreamError("stream with a wrong or missing label", silent=True)
            self._label_expected = False
        if not buffer:
            return None
        if buffer[0] == HAS_LABEL:
            raise StreamError("unexpected label", silent=True)
        enabled = self._security.enabled
        if buffer[0] == ENCRYPT:
            if not enabled:
                raise StreamError(NOT_CONFIGURED)
            if len(buffer) < 5:
                return None
            length = int.from_bytes(buffer[1:5], "big")
            if length > MESSAGE_MAX:
                raise StreamError(f"Remote node state is larger than limit ({length})")
            if len(buffer) < 5 + length:
                return None
            ring = self._security.ring
            if ring is None:
                raise StreamError(NOT_CONFIGURED)
            framing = bytes(buffer[:5])
            plain = ring.decrypt(bytes(buffer[5 : 5 + length]), framing + label)
            return _decode_complete(plain, pause)
        if enabled and self._security.verify_incoming:
            raise StreamError(NOT_ENCRYPTED)
        self._body = _Body(buffer[0])
        remainder = bytes(buffer[1:])
        self._buffer = bytearray()
        return self._body.feed(remainder, pause)


def _decode_complete(data: bytes, pause: Pause) -> StreamMessage:
    """Parses a decrypted or decompressed message. Raises StreamError if it is incomplete, since no more can follow."""
    if not data:
        raise StreamError("empty stream message")
    message = _Body(data[0]).feed(data[1:], pause)
    if message is None:
        raise StreamError("stream message cut short")
    return message


class _Body:
    """An incremental parser for the part of a stream message after its type byte."""

    def __init__(self, kind: int) -> None:
        if kind not in (PING, ACK_TYPE, PUSH_PULL, USER, COMPRESS, ERR):
            raise StreamError(f"unexpected message type {kind} on a stream", silent=True)
        self._kind = kind
        self._input = StreamingUnpacker(RECEIVED_MAX)
        self._header: PushPullHeader | None = None
        self._length: int | None = None
        self._nodes: list[NodeState] = []

    def feed(self, data: bytes, pause: Pause) -> StreamMessage | None:
        self._input.feed(data)
        if self._kind == COMPRESS:
            return self._decompress(pause)
        if self._kind == PUSH_PULL:
            return self._push_pull(pause)
        if self._kind == USER:
            return self._user()
        fields = self._input.next_map()
        if fields is None:
            return None
        if self._kind == PING:
            return Ping.from_map(fields)
        if self._kind == ACK_TYPE:
            return Ack.from_map(fields)
        return Err.from_map(fields)

    def _decompress(self, pause: Pause) -> StreamMessage | None:
        part = compressed_part(self._input.everything())
        if part is None:
            return None
        plain = decompress(part, min(max(RATIO_FREE, RATIO_MAX * len(part)), MESSAGE_MAX), pause)
        if plain[:1] == bytes((COMPRESS,)):
            raise StreamError("compression within compression", silent=True)
        return _decode_complete(plain, pause)

    def _push_pull(self, pause: Pause) -> PushPull | None:
        if self._header is None:
            fields = self._input.next_map()
            if fields is None:
                return None
            header = PushPullHeader.from_map(fields)
            if not 0 <= header.nodes <= NODES_MAX or not 0 <= header.user_state_length <= USER_STATE_MAX:
                raise StreamError("push/pull over the limits", silent=True)
            self._header = header
        while len(self._nodes) < self._header.nodes:
            fields = self._input.next_map()
            if fields is None:
                return None
            self._nodes.append(NodeState.from_map(fields))
            if not len(self._nodes) % RECORDS_BETWEEN_PAUSES:
                pause()
        state = self._input.read_bytes(self._header.user_state_length)
        if state is None:
            return None
        return PushPull(self._header.join, tuple(self._nodes), state)

    def _user(self) -> UserMessage | None:
        if self._length is None:
            fields = self._input.next_map()
            if fields is None:
                return None
            self._length = UserHeader.from_map(fields).length
            if not 0 <= self._length <= MESSAGE_MAX:
                raise StreamError("user message over the limit", silent=True)
        payload = self._input.read_bytes(self._length)
        return None if payload is None else UserMessage(payload)
