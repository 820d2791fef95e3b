"""Streams of gossip on their way to messages: what all of them hold together, and who does the long work."""

import asyncio
from contextlib import ExitStack

import pytest

from pyconsul.gossip.messages import Ping, UserMessage
from pyconsul.gossip.packet import Security
from pyconsul.gossip.pool.streams import BUFFERED_GUARANTEED, BUFFERED_MAX, CHUNK, GossipStreams
from pyconsul.gossip.stream_codec import StreamError, encode_stream
from tests.unit.gossip.user_stream import encode_user_stream

SECURITY = Security(nonce=bytes)


def reader_of(data: bytes) -> asyncio.StreamReader:
    reader = asyncio.StreamReader()
    reader.feed_data(data)
    reader.feed_eof()
    return reader


@pytest.mark.parametrize("message", [Ping("a", 7), UserMessage(bytes(range(256)) * 400)], ids=["short", "long"])
async def test_stream_message_round_trips_and_its_buffered_bytes_are_released_on_close(
    message: Ping | UserMessage,
) -> None:
    streams = GossipStreams(SECURITY, compression=True)
    with streams.open(initiator=True) as ours, streams.open(initiator=False) as theirs:
        plain = encode_user_stream(message.payload) if isinstance(message, UserMessage) else message.encode()
        data = await ours.encode(plain)
        assert data == encode_stream(plain, SECURITY, initiator=True, compression=True)
        assert await theirs.read(reader_of(data)) == message
        assert streams.buffered == len(plain) + len(data)
    assert streams.buffered == 0
    streams.close()


async def test_half_read_streams_together_hold_a_bounded_number_of_bytes() -> None:
    streams = GossipStreams(SECURITY, compression=True)
    half = encode_user_stream(bytes(BUFFERED_MAX // 4))[:-1]
    count = 24
    refused = 0
    with ExitStack() as open_streams:
        for _ in range(count):
            stream = open_streams.enter_context(streams.open(initiator=False))
            try:
                await stream.read(reader_of(half))
            except EOFError:
                continue
            except StreamError as error:
                assert error.silent
                refused += 1
        assert 0 < refused < count
        assert streams.buffered <= BUFFERED_MAX + count * (BUFFERED_GUARANTEED + CHUNK)
        small = open_streams.enter_context(streams.open(initiator=False))
        assert await small.read(reader_of(Ping("a", 7).encode())) == Ping("a", 7)
    assert streams.buffered == 0
    streams.close()
