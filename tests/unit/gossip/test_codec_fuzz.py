"""Any bytes are parsed or rejected with DecodeError, and parsing allocates no more than the documented bounds."""

import contextlib
import json
import pathlib
import tracemalloc

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.errors import DecodeError
from pyconsul.gossip import packet as p
from pyconsul.gossip.keyring import Keyring
from pyconsul.gossip.lzw import CLEAR, END, compress, decompress
from pyconsul.gossip.messages import COMPRESS, Alive, Ping, UserMessage
from pyconsul.gossip.msgpack_codec import pack
from pyconsul.gossip.serf_messages import decode_serf, decode_tags, encode_tags
from pyconsul.gossip.stream_codec import COMPRESSED_MAX, StreamDecoder, StreamError, encode_stream
from tests.support.steps import steps_of
from tests.unit.gossip.user_stream import encode_user_stream

FILE = pathlib.Path(__file__).parents[2] / "data" / "gossip-vectors.json"
CAPTURED = [bytes.fromhex(vector["hex"]) for vector in json.loads(FILE.read_text()) if len(vector["hex"]) < 3000]
KEY = bytes(range(32))


def plain() -> p.Security:
    return p.Security(nonce=bytes)


def sealed(version: int = 1, label: bytes = b"") -> p.Security:
    return p.Security(nonce=bytes, ring=Keyring([KEY]), version=version, label=label)


@st.composite
def damaged(draw: st.DrawFn) -> bytes:
    """A captured packet with some bytes changed, cut or doubled: gets deeper into the decoders than noise does."""
    data = bytearray(draw(st.sampled_from(CAPTURED)))
    for _ in range(draw(st.integers(1, 4))):
        position = draw(st.integers(0, len(data) - 1))
        data[position] = draw(st.integers(0, 255))
    return bytes(data[: draw(st.integers(1, len(data)))]) if draw(st.booleans()) else bytes(data)


@given(st.one_of(st.binary(max_size=2000), damaged()))
def test_any_datagram_is_decoded_or_refused(data: bytes) -> None:
    for security in (plain(), sealed()):
        with contextlib.suppress(DecodeError):
            for message in p.decode_packet(data, security).messages:
                if isinstance(message, UserMessage):
                    with contextlib.suppress(DecodeError):
                        decode_serf(message.payload)


@given(st.one_of(st.binary(max_size=500), damaged()), st.integers(1, 50))
def test_any_stream_gives_the_same_result_whether_fed_whole_or_in_pieces(data: bytes, size: int) -> None:
    def outcome(step: int) -> object:
        decoder = StreamDecoder(plain(), initiator=True)
        try:
            for start in range(0, len(data), step):
                message = decoder.feed(data[start : start + step])
                if message is not None:
                    return message
        except StreamError:
            return "refused"
        return None

    whole = outcome(len(data) or 1)
    assert repr(outcome(size)) == repr(whole)  # repr: a NaN equals itself


@given(st.integers(0, 9), st.binary(max_size=300))
def test_any_serf_message_is_decoded_or_refused(kind: int, body: bytes) -> None:
    with contextlib.suppress(DecodeError):
        decode_serf(bytes((kind,)) + body)


@given(st.binary(max_size=5000))
def test_decompression_restores_any_compressed_data(data: bytes) -> None:
    assert decompress(compress(data), 5000) == data


@pytest.mark.parametrize("size", [4000, 30_000, 120_000])
def test_decompression_restores_data_that_is_long_enough_to_reset_the_lzw_table(size: int) -> None:
    data = b"".join(index.to_bytes(3, "big") for index in range(size // 3))
    assert decompress(compress(data), size) == data


@pytest.mark.parametrize("literals", [0, 1, 254, 255, 256, 767, 3838, 3839, 3840, 5000])
def test_lzw_decompression_accepts_a_clear_code_at_any_table_size(literals: int) -> None:
    bits = count = 0
    for ending in (CLEAR, END):
        for number, code in enumerate([*b"x" * literals, ending]):
            bits |= code << count
            count += min(12, (END + number).bit_length())
    data = bits.to_bytes(-(-count // 8), "little")
    assert decompress(data, 2 * literals) == b"xx" * literals
    with pytest.raises(DecodeError, match="cut short"):
        decompress(data[:-1], 2 * literals)


@given(st.binary(max_size=300), st.sampled_from([0, 1]), st.sampled_from([b"", b"blue"]), st.booleans())
def test_encrypted_packets_round_trip_and_a_wrong_label_is_refused(
    payload: bytes, version: int, label: bytes, crc: bool
) -> None:
    security = sealed(version, label)
    data = p.encode_packet([UserMessage(payload).encode()], security, crc, compression=True)
    assert p.decode_packet(data, security).messages == [UserMessage(payload)]
    with pytest.raises(DecodeError):
        p.decode_packet(data, sealed(version, b"green"))


@pytest.mark.parametrize("version", [0, 1])
def test_encrypted_streams_round_trip_and_an_encryption_mismatch_is_refused(version: int) -> None:
    security = sealed(version, b"blue")
    data = encode_stream(Ping("a", 7).encode(), security, True, compression=True)
    assert StreamDecoder(security, initiator=True).feed(data) == Ping("a", 7)
    with pytest.raises(StreamError, match="not encrypted"):
        StreamDecoder(security, initiator=False).feed(Ping("a", 7).encode())
    with pytest.raises(StreamError, match="encryption is not configured"):
        StreamDecoder(p.Security(nonce=bytes), initiator=False).feed(data[6:])


@given(st.dictionaries(st.text(max_size=20), st.text(max_size=300), max_size=8))
def test_tags_round_trip_and_do_not_depend_on_order(tags: dict[str, str]) -> None:
    assert decode_tags(encode_tags(tags)) == tags
    assert encode_tags(dict(reversed(tags.items()))) == encode_tags(tags)


def test_wide_msgpack_integers_str8_and_unknown_keys_are_accepted() -> None:
    body = b"\x84\xd9\x04Node\xd9\x01a\xa5SeqNo\xcf\0\0\0\0\0\0\0\x07\xa1x\xc0\xaaSourceAddr\xc4\x04\x7f\0\0\x01"
    assert p.decode_packet(b"\0" + body, plain()).messages == [Ping("a", 7, source_address=b"\x7f\0\0\x01")]


def test_alive_message_with_its_protocol_versions_as_a_list_of_integers_is_accepted() -> None:
    body = pack({"Node": "n", "Vsn": [1, 5, 2, 2, 5, 4]})
    expected = Alive(0, "n", b"", 0, b"", b"\x01\x05\x02\x02\x05\x04")
    assert p.decode_packet(b"\x04" + body, plain()).messages == [expected]


def test_truncated_compound_message_yields_its_complete_parts() -> None:
    whole = p.make_compound([Ping("a", 1).encode(), Ping("b", 2).encode()])
    assert p.decode_packet(whole[:-1], plain()).messages == [Ping("a", 1)]


def test_malformed_part_of_a_compound_message_does_not_drop_the_other_parts() -> None:
    packet = p.decode_packet(p.make_compound([b"\x63bad", Ping("b", 2).encode()]), plain())
    assert packet.messages == [Ping("b", 2)]
    assert len(packet.errors) == 1


def test_wrong_checksum_is_refused() -> None:
    data = bytearray(p.add_crc(Ping("a", 1).encode()))
    data[-1] ^= 1
    with pytest.raises(DecodeError, match="checksum"):
        p.decode_packet(bytes(data), plain())


def _nested_lists(count: int) -> bytes:
    return b"\x04" + b"\xdc\xff\xff" * count


def _bomb() -> bytes:
    return p.add_compression(bytes(4 * 1024 * 1024))


CLAIMS = [
    _nested_lists(20_000),
    b"\x04" + b"\xdc\x04\x00" * 20_000,
    _bomb,  # made in the test, because that takes a second
    b"\x04\xdd\xff\xff\xff\xff",
    b"\x04\xdf\xff\xff\xff\xff",
]


@pytest.mark.gate
@pytest.mark.parametrize("data", CLAIMS, ids=["lists", "short-lists", "bomb", "list", "map"])
def test_huge_declared_sizes_are_refused_with_bounded_memory(data) -> None:
    data = data() if callable(data) else data
    tracemalloc.start()
    try:
        with pytest.raises(DecodeError):
            p.decode_packet(data, plain())
        assert tracemalloc.get_traced_memory()[1] < 16 * 1024 * 1024
    finally:
        tracemalloc.stop()


def clears(size: int) -> bytes:
    """Compressed data that never gives a byte: a code that empties the table, again and again."""
    codes = sum(CLEAR << 9 * place for place in range(8)).to_bytes(9, "little")
    return codes * (size // 9)


INNER = bytes((COMPRESS,)) + pack({"Algo": 0, "Buf": clears(7_000)})


@pytest.mark.parametrize(
    "data",
    [p.make_compound([INNER]), p.add_compression(INNER), p.add_compression(p.make_compound([INNER] * 2))],
    ids=["in a compound", "in compression", "in both"],
)
def test_compressed_message_inside_a_compound_or_compressed_message_is_refused(data: bytes) -> None:
    """A few bytes could otherwise unfold to many that make work, again and again."""

    def receive() -> None:
        with pytest.raises(DecodeError, match="unknown message type 9"):
            p.decode_packet(data, plain())

    assert steps_of(receive) < 20 * len(data) + 1000


@pytest.mark.parametrize("size", [1_400, 16_000])
def test_decompression_work_is_linear_in_the_datagram_size(size: int) -> None:
    data = bytes((COMPRESS,)) + pack({"Algo": 0, "Buf": clears(size)})

    def receive() -> None:
        with pytest.raises(DecodeError, match="cut short"):
            p.decode_packet(data, plain())

    assert steps_of(receive) < 15 * size


def test_doubly_compressed_stream_is_refused() -> None:
    message = p.add_compression(p.add_compression(Ping("a", 1).encode()))
    with pytest.raises(StreamError, match="within compression"):
        StreamDecoder(plain(), initiator=True).feed(message)


def test_stream_with_an_excessive_compression_ratio_is_refused() -> None:
    """Four times as much is usual for a large state."""
    state = b"".join(index.to_bytes(2, "big") * 2 + bytes(12) for index in range(20_000))
    fair = p.add_compression(encode_user_stream(state))
    assert StreamDecoder(plain(), initiator=True).feed(fair) == UserMessage(state)
    unfair = p.add_compression(encode_user_stream(bytes(1_000_000)))
    with pytest.raises(StreamError, match="bytes of compressed data"):
        StreamDecoder(plain(), initiator=True).feed(unfair)


def test_a_large_state_is_sent_uncompressed() -> None:
    message = encode_user_stream(bytes(COMPRESSED_MAX))
    assert encode_stream(message, plain(), True, compression=True) == message


def test_encoding_and_decoding_a_large_stream_call_the_pause_callback_regularly() -> None:
    rests: list[int] = []
    state = b"".join(index.to_bytes(3, "big") for index in range(20_000))
    data = encode_stream(encode_user_stream(state), plain(), True, compression=True, pause=lambda: rests.append(1))
    assert len(rests) >= len(state) // 2048
    rests.clear()
    assert StreamDecoder(plain(), True).feed(data, pause=lambda: rests.append(1)) == UserMessage(state)
    assert len(rests) >= len(data) // 2048


def test_decryption_error_does_not_reveal_the_keys() -> None:
    data = p.encode_packet([b"\x08x"], sealed(), False, False)
    other = p.Security(nonce=bytes, ring=Keyring([bytes(16)]))
    with pytest.raises(DecodeError) as caught:
        p.decode_packet(data, other)
    assert str(caught.value) == "No installed keys could decrypt the message"
