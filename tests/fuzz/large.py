"""Inputs too long to be kept as files: what a client or a peer may send in one piece, chosen to make work."""

import random
from collections.abc import Callable

import msgpack

from pyconsul.codec.expression import EXPRESSION_MAX
from pyconsul.gossip.lzw import CLEAR, compress
from pyconsul.gossip.member import VERSIONS
from pyconsul.gossip.messages import STATE_ALIVE, Alive, NodeState, PushPull, PushPullHeader
from pyconsul.gossip.msgpack_codec import pack
from pyconsul.gossip.packet import COMPRESS_HEAD, add_compression, make_compound
from pyconsul.gossip.serf_messages import SerfQuery, SerfState, encode_tags
from pyconsul.net.frames import frame
from pyconsul.rpc.wire import http2
from pyconsul.state.archive.container import ArchiveWriter, Meta
from tests.support import http2_frames

MEGABYTE = 1024 * 1024
ADDRESS = bytes((10, 0, 0, 1))


def _request(body: bytes, path: bytes = b"/v1/txn") -> bytes:
    return b"PUT %b HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%b" % (path, len(body), body)


def _clears(size: int) -> bytes:
    codes = sum(CLEAR << 9 * place for place in range(8)).to_bytes(9, "little")
    return b"\x09" + COMPRESS_HEAD + pack(codes * (size // 9))


def _noise(size: int) -> bytes:
    return b"\x09" + COMPRESS_HEAD + pack(compress(random.Random(1).randbytes(size)))


def _alives() -> bytes:
    meta = encode_tags({"role": "consul"})
    return make_compound([Alive(1, f"h{number}", ADDRESS, 8301, meta, VERSIONS).encode() for number in range(140)])


def _queries() -> bytes:
    item = b"\1" + pack({"Expr": "(a?b?){180}z", "Tag": "id"})
    return make_compound(
        [
            b"\x08" + SerfQuery(3, number, ADDRESS, 8301, "p", (item,), 1, 3, 10**9, "q", b"").encode()
            for number in range(110)
        ]
    )


def _crowd() -> bytes:
    names = [f"host-{number}" for number in range(3000)]
    meta = encode_tags({"role": "node", "dc": "dc1"})
    nodes = tuple(
        NodeState(name, bytes((10, 1, number // 250, number % 250)), 8301, meta, 1, STATE_ALIVE, VERSIONS)
        for number, name in enumerate(names)
    )
    return add_compression(PushPull(True, nodes, SerfState(9, dict.fromkeys(names, 7), (), 1, (), 1).encode()).encode())


def _state(**parts: object) -> bytes:
    return PushPull(True, (), b"\x02" + pack(parts)).encode()


def _events() -> bytes:
    events = [{"Name": f"{number}"} for number in range(100)]
    return _state(Events=[{"LTime": ltime, "Events": events} for ltime in range(200)], EventLTime=200)


def _alike_nodes() -> bytes:
    """They take a hundredth of their size in an archive."""
    state = msgpack.packb({"LastIndex": 1}) + (b"\x00" + msgpack.packb({"Node": "a"})) * 20_000
    writer = ArchiveWriter(1)
    return writer.begin(Meta(index=1, size=len(state))) + writer.write(state) + writer.end()


def _grpc(kind: int, flags: int, number: int, payload: bytes, count: int, streams: int = 0) -> bytes:
    """Many times the same frame, after some incomplete requests."""
    heads = (
        http2_frames.frame(http2.HEADERS, http2.END_HEADERS, 2 * place + 1, b"\x83\x84") for place in range(streams)
    )
    return http2_frames.OPENING + b"".join(heads) + http2_frames.frame(kind, flags, number, payload) * count


def _grpc_requests(block: bytes, count: int) -> bytes:
    return http2_frames.OPENING + b"".join(http2_frames.request(2 * place + 1, block=block) for place in range(count))


LARGE: dict[str, Callable[[], bytes]] = {
    "json/brackets in a text": lambda: b'["' + b"[" * MEGABYTE + b'"]',
    "json/empty lists": lambda: b"[" + b"[]," * (MEGABYTE // 3) + b"[]]",
    "json/not UTF-8": lambda: b'"' + b"\xff" * MEGABYTE + b'"',
    "json/escapes": lambda: b"[" + b'"\\ud800",' * (MEGABYTE // 9) + b"1]",
    "query/names": lambda: b"a&" * (MEGABYTE // 2),
    "query/escapes": lambda: b"a=" + b"%41" * (MEGABYTE // 3),
    "filter/comparisons": lambda: b"Node.Node == x or " * (EXPRESSION_MAX // 18) + b"a in Checks.CheckID",
    "filter/parentheses": lambda: b"(" * MEGABYTE,
    "filter/regular expressions": lambda: (
        b'Checks.Output matches "(x+x+){9}y" or ' * (EXPRESSION_MAX // 39) + b"a in Checks.CheckID"
    ),
    "dns-answer/pointers": lambda: (
        b"\0\0\x81\x80\0\0\xff\xff\0\0\0\0" + b"\1a" * 120 + b"\xc0\x0c\0\5\0\1\0\0\0\0\0\2\xc0\x0c" * 4600
    ),
    "http/transaction": lambda: _request(b"[" + b"{}," * 150_000 + b"{}]"),
    "http/value": lambda: _request(bytes(500_000), b"/v1/kv/a"),
    "http/target": lambda: b"GET /v1/kv/" + b"a/" * (MEGABYTE // 2) + b" HTTP/1.1\r\n\r\n",
    "http/names in a query": lambda: b"GET /v1/kv/a?" + b"a=b&" * 15_000 + b" HTTP/1.1\r\nHost: x\r\n\r\n",
    "http/headers": lambda: b"GET / HTTP/1.1\r\n" + b"a: b\r\n" * 10_000 + b"\r\n",
    "http/pipelined": lambda: b"GET /v1/kv/a HTTP/1.1\r\nHost: x\r\n\r\n" * 5000,
    "http/chunks of one byte": lambda: (
        b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
        + b"1\r\na\r\n" * 50_000
        + b"0\r\n\r\n"
    ),
    "archive/nodes that are alike": _alike_nodes,
    "consul-grpc/pings": lambda: _grpc(http2.PING, 0, 0, bytes(8), 50_000),
    "consul-grpc/empty frames": lambda: _grpc(http2.DATA, 0, 1, b"", 100_000, streams=1),
    "consul-grpc/settings for many streams": lambda: _grpc(http2.SETTINGS, 0, 0, b"\0\4\0\0\0\1", 1000, streams=4096),
    "consul-grpc/requests": lambda: _grpc_requests(b"\x83\x84", 20_000),
    "consul-grpc/table sizes": lambda: _grpc_requests(b"\x20" * 8190 + b"\x83\x84", 10),
    "consul-grpc/Huffman codes": lambda: _grpc_requests(b"\x83\x04\xff\x89\x26" + bytes(5000), 100),
    "http-response/headers": lambda: b"HTTP/1.1 200 OK\n" + b"a:\n" * 300_000,
    "http-response/lengths": lambda: b"HTTP/1.1 200 OK\n" + b"content-length:1\n" * 50_000 + b"\n",
    "http-response/chunks": lambda: b"HTTP/1.1 200 OK\nTransfer-Encoding: chunked\n\n" + b"1\na\n" * 50_000,
    "http-response/location": lambda: b"HTTP/1.1 302 Found\nLocation: " + b"/ /.." * 13_000 + b"\n\n",
    "event-stream/line": lambda: b"data: " + b"a" * 12 * MEGABYTE + b"\n\n",
    "event-stream/lines": lambda: b"data\n" * 30_000 + b"a\r" * 70_000 + b"\n" * 140_000,
    "event-stream/messages": lambda: b"id:1\n\n" * 25_000,
    "event-stream/nested": lambda: b"event: change\ndata: " + b"[" * 100_000 + b"\n\n",
    "rpc/empty frames": lambda: frame(b"") * 100_000,
    "rpc/small requests": lambda: frame(b"\x93\x01\xa1a\xc4\x00") * 20_000,
    "datagram/clears": lambda: _clears(16_000),
    "datagram/noise": lambda: _noise(11_000),
    "datagram/members": _alives,
    "datagram/queries": _queries,
    "stream/clears": lambda: _clears(MEGABYTE // 8),
    "stream/crowd": _crowd,
    "stream/events": _events,
    "stream/lists in a record": lambda: (
        b"\x06" + PushPullHeader(1, 0, True).body() + b"\x81\xa1a" + b"\xdc\x04\x00" * 1024 + b"\x80" * MEGABYTE
    ),
    "stream/times of intents": lambda: _state(StatusLTimes={f"{number}": 1 for number in range(40_000)}),
}
"""By target and name."""
