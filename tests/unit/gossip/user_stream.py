"""A message that memberlist may send over TCP. pyconsul only decodes it."""

from pyconsul.gossip.messages import USER, UserHeader


def encode_user_stream(payload: bytes) -> bytes:
    return bytes((USER,)) + UserHeader(len(payload)).body() + payload
