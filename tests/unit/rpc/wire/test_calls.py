"""Calls are read however their bytes come, and not before they are whole."""

from collections.abc import Callable
from typing import Any

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.errors import DecodeError
from pyconsul.rpc.wire.calls import VALUES_MAX, CallReader, RpcCall, encode_reply, pack

scalars = (
    st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | st.floats(allow_nan=False) | st.text(max_size=300)
)
arguments = st.recursive(
    scalars, lambda inner: st.lists(inner, max_size=40) | st.dictionaries(st.text(max_size=5), inner, max_size=20)
)


def packed(call: RpcCall, *, old: bool = True) -> bytes:
    pack_: Callable[[Any], bytes] = msgpack.Packer(use_bin_type=not old).pack
    return pack_({"ServiceMethod": call.method, "Seq": call.number}) + pack_(call.argument)


@pytest.mark.gate
@given(st.lists(arguments, min_size=1, max_size=3), st.integers(1, 50), st.booleans())
def test_rpc_calls_are_decoded_unchanged_however_their_bytes_are_split(given_: list[Any], size: int, old: bool) -> None:
    calls = [RpcCall("A.B", number, argument) for number, argument in enumerate(given_)]
    data = b"".join(packed(call, old=old) for call in calls)
    reader, found = CallReader(1_000_000), []
    for begin in range(0, len(data), size):
        reader.feed(data[begin : begin + size])
        while reader.is_complete():
            found.append(reader.next())
    assert found == [call._replace(size=len(packed(call, old=old))) for call in calls]
    assert reader.waiting_bytes == 0


def test_invalid_utf_8_bytes_in_an_argument_are_preserved() -> None:
    reader = CallReader(1000)
    reader.feed(pack({"ServiceMethod": "KVS.Apply", "Seq": 1}) + pack({"Value": b"\xff\x00a"}))
    assert reader.is_complete()
    assert reader.next().argument["Value"].encode("utf-8", "surrogateescape") == b"\xff\x00a"


@pytest.mark.parametrize(
    "claim",
    [
        b"\xdb\xff\xff\xff\xff",  # a text of 4 GB
        b"\xdd\xff\xff\xff\xff",  # a list of 4 billion values
        b"\xdf\x00\x04\x00\x00",  # a map of 262,144
        b"\x91" * (VALUES_MAX + 2),
    ],
)
def test_an_oversized_msgpack_length_is_refused_before_the_data_arrives(claim: bytes) -> None:
    reader = CallReader(1_000_000)
    reader.feed(claim)
    with pytest.raises(DecodeError):
        reader.is_complete()


@pytest.mark.parametrize(
    "data", [b"\x01\x01", b"\x80\x80", b"\xc1\xc0", b"\x81\x80\x01\xc0", b"\x91" * 5000 + b"\x01\x01"]
)
def test_a_malformed_call_is_refused(data: bytes) -> None:
    reader = CallReader(1_000_000)
    reader.feed(data)
    assert reader.is_complete()
    with pytest.raises(DecodeError):
        reader.next()


def test_a_reply_has_a_header_with_method_seq_and_error_and_then_the_result() -> None:
    unpacker = msgpack.Unpacker()
    unpacker.feed(encode_reply(RpcCall("KVS.Get", 5, None), pack({"Index": 1}), "why not"))
    assert list(unpacker) == [{"ServiceMethod": "KVS.Get", "Seq": 5, "Error": "why not"}, {"Index": 1}]
