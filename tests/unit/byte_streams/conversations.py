"""A conversation for each reader of a byte stream: it sends ``text`` in real messages, and asserts what arrives.

Where pyconsul has both sides of a protocol, they talk to each other. ``text`` is UTF-8 without line ends.
"""

import asyncio
import gzip
import io
import json
import logging
import ssl
from base64 import b64encode
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import aclosing, suppress
from functools import cache
from types import SimpleNamespace

import aiohttp
import dns.edns
import dns.message
import msgpack
import pytest

import pyconsul
from pyconsul.agent import remote_exec
from pyconsul.api.catalog.health_stream import read_stream
from pyconsul.client import sse
from pyconsul.client.http import http1, json_lists
from pyconsul.client.http.settings import Settings
from pyconsul.codec import protobuf
from pyconsul.config.tls_context import incoming_context, outgoing_context
from pyconsul.dns import recursors
from pyconsul.dns import server as dns_server
from pyconsul.docker_network.engine_api import EngineApi
from pyconsul.errors import NoLeaderError
from pyconsul.gossip.keyring import Keyring
from pyconsul.gossip.messages import Err, NodeState, PushPull
from pyconsul.gossip.msgpack_codec import RECORD_MAX
from pyconsul.gossip.packet import Security
from pyconsul.gossip.pool.streams import GossipStreams
from pyconsul.gossip.stream_codec import StreamDecoder, StreamError, encode_stream
from pyconsul.local import check_docker, check_http2
from pyconsul.local.check_script import Output
from pyconsul.net import stream as gossip_tcp
from pyconsul.net.connection import FrameConnection
from pyconsul.net.dial import Dialer
from pyconsul.net.frames import RPC_PROTOCOL
from pyconsul.net.http.protocol import HttpProtocol
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import StreamedResponse
from pyconsul.net.http.server import HttpServer
from pyconsul.net.listener import SWEEP_SECONDS, Listener
from pyconsul.net.outbound import connect
from pyconsul.net.outbound.fetch import FetchRequest, download, fetch
from pyconsul.net.outbound.http2 import Http2Connection
from pyconsul.net.outbound.stream import OutboundStream
from pyconsul.net.tls import TlsServer
from pyconsul.rpc.consul.auto_encrypt import AutoEncrypt
from pyconsul.rpc.consul.port import CALLS, protocols
from pyconsul.rpc.consul.subscription_messages import SERVICE_HEALTH, SUBSCRIBE, SubscribeRequest, encode_request
from pyconsul.rpc.federation import snapshots
from pyconsul.rpc.forwarding import event_relay
from pyconsul.rpc.wire import http2
from pyconsul.rpc.wire.calls import pack
from pyconsul.rpc.wire.client import ConsulRpcClient
from pyconsul.rpc.wire.grpc_client import GrpcClient
from pyconsul.rpc.wire.router import WanRouter
from pyconsul.server.backend import ReadMode
from pyconsul.state.archive.container import ArchiveReader, state_in
from pyconsul.state.archive.state_reader import StateReader
from pyconsul.state.fsm.commands import KVSet
from pyconsul.state.fsm.state_stream import read_snapshot, write_snapshot
from pyconsul.state.store import KEYS
from pyconsul.system.clock import SystemClock
from pyconsul.system.fair_timers import FairTicker
from pyconsul_cli.command import Io
from pyconsul_cli.main import main
from pyconsul_cli.migration import agent_probe
from tests.kit.memory import MemoryAgent
from tests.support.http2_frames import frame
from tests.support.https_port import Files
from tests.support.seeds import seeded_random
from tests.unit.byte_streams.link import ADDRESS, HOST, PORT, BlockingSocket, Link

Conversation = Callable[[Link, bytes], Awaitable[None]]
CONVERSATIONS: dict[str, Conversation] = {}
LOGGER = logging.getLogger("test")
HOUR = 3600
OK = b"HTTP/1.1 200 OK\r\n"


def conversation(function: Conversation) -> Conversation:
    CONVERSATIONS[function.__name__] = function
    return function


def agent_with(link: Link, text: bytes) -> MemoryAgent:
    agent = MemoryAgent()
    agent.apply(KVSet(b"a", text))
    link.callback(agent.close)
    return agent


async def value_in(agent: MemoryAgent) -> bytes:
    return (await agent.fetch("GET", "/v1/kv/a?raw")).body


async def archive_with(link: Link, text: bytes) -> bytes:
    return (await agent_with(link, text).fetch("GET", "/v1/snapshot")).body


async def arriving(chunks: Iterable[bytes], error: Exception | None = None) -> AsyncIterator[bytes]:
    for chunk in chunks:
        yield chunk
    if error is not None:
        raise error


def sized(body: bytes) -> bytes:
    return b"Content-Length: %d\r\n\r\n%b" % (len(body), body)


def chunked(body: bytes, note: bytes = b"n") -> bytes:
    """``note``: a chunk extension, and a trailer."""
    parts = body[:1], len(body) - 1, note, body[1:], note
    return b"Transfer-Encoding: chunked\r\n\r\n1\r\n%b\r\n%x;%b\r\n%b\r\n0\r\nNote: %b\r\n\r\n" % parts


@cache
def tls_contexts(files: Files) -> tuple[ssl.SSLContext, ssl.SSLContext]:
    return incoming_context(files.part("server")), outgoing_context(files.part(""))


# The server port, and its clients


def server_port(link: Link, agent: MemoryAgent) -> Listener:
    port = Listener(LOGGER)
    port.protocols.update(
        protocols(agent.rpc_endpoints, port.time_slices, AutoEncrypt(gossip_key=str), agent.dispatcher)
    )
    link.callback(FairTicker(port.time_slices, SWEEP_SECONDS, port.sweep).cancel)
    link.listen(port._accept)
    return port


@conversation
async def frames_of_raft_and_rpc(link: Link, text: bytes) -> None:
    port, sent, echoed, ended = server_port(link, agent_with(link, b"")), [text, b"", text], [], asyncio.Event()
    sent += [b"x"] * min(200, len(text) // 10)  # more than one iteration of the event loop handles

    def on_frames(connection: FrameConnection, payloads: list[bytes]) -> None:
        echoed.extend(payloads)
        if len(echoed) >= len(sent):
            connection.close()

    port.protocols[RPC_PROTOCOL] = lambda: FrameConnection(lambda to, got: list(map(to.send, got)), lambda *_: None)
    connection = await Dialer().dial(ADDRESS, RPC_PROTOCOL, on_frames, lambda *_: ended.set())
    assert all(map(connection.send, sent))
    await ended.wait()
    assert echoed == sent


@conversation
async def consul_rpc_over_yamux(link: Link, text: bytes) -> None:
    server_port(link, agent_with(link, b""))
    client, results = ConsulRpcClient(ADDRESS, Dialer()), asyncio.Queue()
    link.callback(client.close)
    client.call("KVS.Apply", {"Op": "cas", "DirEnt": {"Key": "b", "Value": text}}, results.put_nowait)
    assert await results.get() is True
    for _ in range(2):
        client.call("KVS.Get", {"Key": "b"}, results.put_nowait)
    for _ in range(2):
        assert (await results.get())["Entries"][0]["Value"] == text.decode()


@conversation
async def consul_rpc_with_many_small_values(link: Link, text: bytes) -> None:
    """Chunks often begin between two values, where a part of a message looks like a whole one."""
    server_port(link, agent_with(link, b""))
    client, results, tags = ConsulRpcClient(ADDRESS, Dialer()), asyncio.Queue(), list(text.hex()[::100])
    link.callback(client.close)
    service = {"Service": "web", "Tags": tags}
    client.call("Catalog.Register", {"Node": "n", "Address": HOST, "Service": service}, results.put_nowait)
    assert await results.get() == {}
    client.call("Health.ServiceNodes", {"ServiceName": "web"}, results.put_nowait)
    assert (await results.get())["Nodes"][0]["Service"]["Tags"] == tags


@conversation
async def consul_rpc_pipelined(link: Link, text: bytes) -> None:
    server_port(link, agent_with(link, b""))
    reader, writer = await link.open()
    put = {"ServiceMethod": "KVS.Apply", "Seq": 1}, {"Op": "set", "DirEnt": {"Key": "a", "Value": text}}
    writer.writelines([bytes([CALLS]), *map(pack, (*put, {"ServiceMethod": "KVS.Get", "Seq": 2}, {"Key": "a"}))])
    unpacker, replies = msgpack.Unpacker(), []
    while len(replies) < 4 and (data := await reader.read(65_536)):
        unpacker.feed(data)
        replies += unpacker
    assert replies[3]["Entries"][0]["Value"] == text.decode()


@conversation
async def consul_rpc_of_the_migration_probe(link: Link, text: bytes) -> None:
    result = [text[:30_000].decode(errors="ignore"), 1, {}]
    assert agent_probe._call(BlockingSocket(link, pack({"Error": ""}) + pack(result)), "Status.Peers", {}) == result


@conversation
async def grpc_subscription(link: Link, text: bytes) -> None:
    server_port(link, agent := agent_with(link, b""))
    service = {"Service": "web", "Tags": [text.decode()]}
    await agent.ask("PUT", "/v1/catalog/register", {"Node": "n", "Address": HOST, "Service": service})
    request, received = encode_request(SubscribeRequest(SERVICE_HEALTH, b"web", b"", 0, b"dc1", b"")), bytearray()
    end_of_snapshot = protobuf.framed(protobuf.integer(1, agent.store.state_index) + protobuf.integer(2, 1))
    async with aclosing(GrpcClient(ADDRESS, Dialer()).stream(SUBSCRIBE, request)) as chunks:
        while not received.endswith(end_of_snapshot):
            received += await anext(chunks)
    event = bytes(received[protobuf.PREFIX_BYTES : -len(end_of_snapshot)])
    assert text in event
    assert received == protobuf.framed(event) + end_of_snapshot


@conversation
async def snapshot_of_another_datacenter(link: Link, text: bytes, tls: bool = False) -> None:
    port, dialer = server_port(link, agent := agent_with(link, text)), Dialer()
    if tls:
        context, dialer.context = tls_contexts(link.certificates)
        port.tls, dialer.server_name = TlsServer(context, port.admission, port.refusals, 5), "localhost"
    router = WanRouter("dc2", lambda datacenter: "localhost", dialer, seeded_random(1))
    server = SimpleNamespace(rpc_address=ADDRESS, datacenter="dc1")
    link.patch(router, "servers", lambda datacenter: SimpleNamespace(current=server))
    saved = await snapshots.save(router, "dc1", "", ReadMode.DEFAULT)
    archive = [chunk async for chunk in saved.pieces]
    agent.apply(KVSet(b"a", b""))
    await snapshots.restore(router, "dc1", "", arriving(archive))
    assert await value_in(agent) == text


@conversation
async def snapshot_of_another_datacenter_with_tls(link: Link, text: bytes) -> None:
    await snapshot_of_another_datacenter(link, text, tls=True)


# The HTTP server


async def http_server(link: Link, agent: MemoryAgent) -> HttpServer:
    server = HttpServer(agent.app)
    await server.start()
    link.push_async_callback(server.close, 0)
    link.listen(lambda: HttpProtocol(server))
    return server


async def next_body(reader: asyncio.StreamReader) -> bytes:
    head = await reader.readuntil(b"\r\n\r\n")
    assert head.startswith(OK)
    return await reader.readexactly(int(head.partition(b"Content-Length: ")[2].split()[0]))


PUT, GET = b"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\n", b"GET /v1/kv/a?raw HTTP/1.1\r\nHost: x\r\n"


@conversation
async def http_requests_pipelined(link: Link, text: bytes) -> None:
    await http_server(link, agent_with(link, b""))
    reader, writer = await link.open()
    writer.writelines([PUT, sized(text), b"\r\n", GET, b"Note: %b\r\n\r\n" % text[:20_000]])
    writer.writelines([PUT, chunked(text[::-1], text[:3000]), GET, b"\r\n"])
    writer.write_eof()
    assert [await next_body(reader) for _ in range(4)] == [b"true", text, b"true", text[::-1]]


@conversation
async def http_upload(link: Link, text: bytes) -> None:
    await http_server(link, agent_with(link, b""))
    reader, writer = await link.open()
    writer.writelines([PUT.replace(b"kv/a", b"snapshot"), chunked(await archive_with(link, text)), GET, b"\r\n"])
    assert [await next_body(reader) for _ in range(2)] == [b"", text]


@conversation
async def https_request_between_handshake_and_eof(link: Link, text: bytes) -> None:
    server, (context, of_client) = await http_server(link, agent_with(link, text)), tls_contexts(link.certificates)
    port = TlsServer(context, server.app.time_slices, server.refusals, 5)
    link.listen(lambda: port.accept(lambda: HttpProtocol(server)))
    reader, writer = await link.open()
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = of_client.wrap_bio(incoming, outgoing, server_hostname="localhost")
    while True:
        with suppress(ssl.SSLWantReadError):
            tls.write(GET.replace(b"raw", b"keys") + sized(text))
            break
        writer.write(outgoing.read())
        assert incoming.write(await reader.read(65_536))
    writer.write(outgoing.read())
    writer.write_eof()
    incoming.write(await reader.read())
    assert tls.read().endswith(b'\r\n\r\n["a"]')


# Clients of the HTTP API


def blocking_server(link: Link, response: bytes) -> BlockingSocket:
    sock = BlockingSocket(link, response)
    link.patch(http1, "_connect", lambda *_: sock)
    return sock


@conversation
async def http_responses_to_the_blocking_client(link: Link, text: bytes) -> None:
    note = text.hex()[:100_000]
    head = b"%bNote: %b\r\n" % (OK, note.encode())
    bodies = sized(text), chunked(text, note[:4000].encode()), b"\r\n" + text
    sock = blocking_server(link, b"HTTP/1.1 100 Continue\r\n\r\n" + b"".join(head + body for body in bodies))
    connection = http1.Connection(Settings(ADDRESS))
    connection.set_timeout(10)
    for _ in bodies:
        connection.send(PUT, text)
        status, headers = connection.head()
        assert (status, headers["note"], b"".join(connection.body("PUT", status, headers))) == (200, note, text)
    assert sock.sent == (PUT + text) * 3


@conversation
async def early_refusal_to_the_blocking_client(link: Link, text: bytes) -> None:
    sock, body = blocking_server(link, b"HTTP/1.1 413 Too Large\r\n" + sized(text)), bytes(20 * http1.WRITE_SIZE)
    connection = http1.Connection(Settings(ADDRESS))
    connection.send(PUT, body)
    status, headers = connection.head()
    assert (status, b"".join(connection.body("PUT", status, headers))) == (413, text)
    assert len(sock.sent) < len(body) and not connection.reusable


@conversation
async def log_lines_of_monitor(link: Link, text: bytes) -> None:
    lines, output = b"%b\n%b\n" % (text, text), io.BytesIO()
    blocking_server(link, OK + chunked(lines))
    main(["monitor", f"-http-addr={ADDRESS}"], Io(io.BytesIO(), output, output), {})
    assert output.getvalue().startswith(lines + b"\nRemote side ended")


@conversation
async def keys_of_an_export(link: Link, text: bytes) -> None:
    link.patch(json_lists, "BATCH_CHARACTERS", 1)
    keys, output = [text.decode(), '"},{'], io.BytesIO()
    body = json.dumps([{"Key": key} for key in keys], ensure_ascii=False).encode()
    blocking_server(link, OK + chunked(body))
    assert main(["kv", "export", f"-http-addr={ADDRESS}"], Io(io.BytesIO(), output, output), {}) == 0
    assert [entry["key"] for entry in json.loads(output.getvalue())] == keys


@conversation
async def server_sent_events(link: Link, text: bytes) -> None:
    event, parser = b"id: 1\n:\ndata: %b\ndata:\n\n" % text, sse.Parser()
    data = "\ufeff".encode() + b"".join(event.replace(b"\n", end) for end in (b"\r\n", b"\r", b"\n"))
    assert [each for chunk in link.split(data) for each in parser.feed(chunk)] == [(None, b"1", text + b"\n")] * 3
    assert parser.comments == 3


@conversation
async def change_stream_to_the_async_client(link: Link, text: bytes) -> None:
    await http_server(link, agent_with(link, text))
    async with pyconsul.AsyncClient("unix:///in-memory") as client, aclosing(client.follow("a")) as events:
        assert [change.entry.value for change in (await anext(events)).keys] == [text]
        assert (await anext(events)).kind == "end-of-snapshot"


@conversation
async def change_stream_through_a_client_agent(link: Link, text: bytes) -> None:
    events = b"data: %b\n\n" % text * 2
    response = StreamedResponse(pieces=arriving(link.split(events), NoLeaderError()))
    relay = event_relay.EventRelay(Request(b"GET", b"/v1/stream", {}, b"", 0))
    relayed = [chunk async for chunk in relay.relayed(response).pieces]
    assert b"".join(relayed[:-1]) == events
    assert b"event: end" in relayed[-1]


@conversation
async def instances_for_the_agent_cache(link: Link, text: bytes) -> None:
    rows = [text[at : at + 500].hex() for at in range(0, len(text), 1000)]
    upserts = [["n", f"{number:04}", json.dumps(row).encode()] for number, row in enumerate(rows)]
    data = b"".join(map(msgpack.packb, [["gone", "web", b"0"], 7, *upserts, ["gone", "web", None], 300]))
    states = [(index, json.loads(body)) async for index, body in read_stream(arriving(link.split(data)))]
    assert states in ([(300, rows)], [(7, [0]), (300, rows)])  # a state that is outdated on arrival is skipped


# Checks, and other clients of foreign servers


async def dial(address: str = ADDRESS) -> OutboundStream:
    transport, stream = await asyncio.get_running_loop().create_connection(OutboundStream)
    stream.transports.append(transport)
    return stream


@conversation
async def http_responses_to_checks(link: Link, text: bytes) -> None:
    link.patch(connect, "dial", dial)
    request, packed = FetchRequest("GET", f"http://{ADDRESS}", proxy=""), b"Content-Encoding: gzip\r\n"
    two_members, wrong_checksum = gzip.compress(text[:3]) + gzip.compress(text[3:]), gzip.compress(text)[:-8] + bytes(8)
    for rest in b"Folded: a\n %b\n\n%b" % (text, text), packed + chunked(two_members):
        link.respond(b"HTTP/1.1 103 Hints\r\n\r\n" + OK + rest)
        assert (await download(request, HOUR, len(text)))[1] == text
    link.respond(OK + packed + sized(wrong_checksum))
    assert await fetch(request, HOUR, 4096) == (200, "200 OK", text[-4096:])


@conversation
async def tunnels_of_proxies(link: Link, text: bytes) -> None:
    link.patch(connect, "dial", dial)
    for scheme, greeting in ("http", OK + b"Via: p\r\n\r\n"), ("socks5", b"\5\2\1\0\5\0\0\3\5proxy\0\1"):
        link.respond(greeting + text)
        proxy, received = connect.proxy_of("https", ADDRESS, f"{scheme}://user:secret@{ADDRESS}"), bytearray()
        async with connect.connected(ADDRESS, proxy=proxy) as stream:
            while chunk := await stream.read():
                received += chunk
        assert received == text


def last_grpc_response(message: bytes) -> bytes:
    """That of a server which then shuts down."""
    data, head, trailers = protobuf.framed(message), [(":status", "200")], [("grpc-status", "0")]
    return b"".join(
        (
            frame(http2.SETTINGS, 0, 0),
            frame(http2.HEADERS, http2.END_HEADERS, 1, http2.header_block(head)),
            *(frame(http2.DATA, 0, 1, part) for part in (data[:3], data[3:])),
            frame(http2.HEADERS, http2.END_HEADERS | http2.END_STREAM, 1, http2.header_block(trailers)),
            frame(http2.GOAWAY, 0, 0, (1).to_bytes(4) + http2.ENHANCE_YOUR_CALM.to_bytes(4)),
            frame(http2.PING, 0, 0, bytes(8)),
        )
    )


@conversation
async def grpc_response_to_a_check(link: Link, text: bytes) -> None:
    link.respond(last_grpc_response(protobuf.sized(2, text[:3000]) + protobuf.integer(1, 1)))
    assert await check_http2._health(Http2Connection(await dial()), "http", ADDRESS, "") == "SERVING"


@conversation
async def grpc_stream_of_a_server_that_shuts_down(link: Link, text: bytes) -> None:
    link.respond(last_grpc_response(text[:3000]))
    chunks = [chunk async for chunk in GrpcClient(ADDRESS, Dialer()).stream(SUBSCRIBE, b"")]
    assert b"".join(chunks) == protobuf.framed(text[:3000])


@conversation
async def output_of_docker_exec(link: Link, text: bytes) -> None:
    link.respond(OK + b"\r\n" + b"".join(b"\1\0\0\0" + len(each).to_bytes(4) + each for each in (text, b"", text)))
    async with aiohttp.ClientSession(connector=aiohttp.UnixConnector("/in-memory")) as session:
        await check_docker._start(session, "http://docker/exec/1/start", output := Output(4096))
    assert (output._count, output._tail) == (2 * len(text), (text * 2)[-4096:])


@conversation
async def events_of_docker(link: Link, text: bytes) -> None:
    version = OK + b"Connection: close\r\n" + sized(b'{"ApiVersion": "1.41"}')
    link.respond(version, OK + chunked(b'{"id": "%b"}\n' % b64encode(text[:20_000]) * 3))
    link.push_async_callback((engine := EngineApi("/in-memory")).close)
    assert len([each async for each in engine.follow("/events")]) == 1 + 3


@conversation
async def output_of_remote_exec(link: Link, text: bytes) -> None:
    link.respond(text)
    reader, writer = await link.open()
    writer.write(b"script")
    stored = asyncio.Queue()
    await remote_exec._copy_output(reader, SimpleNamespace(output=stored.put))
    assert b"".join(stored.get_nowait() for _ in range(stored.qsize())) == text


# DNS and gossip


@conversation
async def dns_over_tcp(link: Link, text: bytes) -> None:
    listener = dns_server.DnsListener(agent_with(link, b"").dns, SystemClock(), LOGGER)
    link.listen(lambda: dns_server._Connection(listener))
    padding = dns.edns.GenericOption(dns.edns.PADDING, text[:10_000])
    query = dns.message.make_query("local.node.consul", "A", options=[padding], payload=16_384).to_wire()
    answer = await recursors._exchange_tcp(HOST, PORT, query)
    assert dns.message.from_wire(answer).answer[0][0].address == HOST
    reader, writer = await link.open()
    writer.write((len(query).to_bytes(2) + query) * 2)
    writer.write_eof()
    assert await reader.read() == (len(answer).to_bytes(2) + answer) * 2


def push_pull(text: bytes) -> PushPull:
    nodes = (NodeState(f"n{at}", bytes(4), 1, text[at : at + 200], 1, 0, bytes(6)) for at in range(0, len(text), 2000))
    return PushPull(True, tuple(nodes), text)


@conversation
async def gossip_exchange(link: Link, text: bytes) -> None:
    streams, message = GossipStreams(Security(bytes), compression=False), push_pull(text)
    link.callback(streams.close)
    link.respond(message.encode())
    with streams.open(initiator=True) as stream:
        assert await gossip_tcp.exchange(HOST, PORT, b"?", stream.read, HOUR) == message


def decode_gossip(link: Link, data: bytes, security: Security) -> object:
    *incomplete, message = map(StreamDecoder(security, initiator=True).feed, link.split(data))
    assert not any(incomplete)
    return message


@conversation
async def gossip_with_label_compression_or_encryption(link: Link, text: bytes) -> None:
    for ring, message in (None, push_pull(text[:3000])), (Keyring([bytes(16)]), push_pull(text)):
        security = Security(bytes, ring, b"label")
        assert decode_gossip(link, encode_stream(message.encode(), security, True, not ring), security) == message


@conversation
async def gossip_record_and_its_limit(link: Link, text: bytes) -> None:
    message = Err(text.decode())
    if len(text) < RECORD_MAX:
        assert decode_gossip(link, message.encode(), Security(bytes)) == message
    else:
        with pytest.raises(StreamError, match="record too long"):
            decode_gossip(link, message.encode(), Security(bytes))


# Snapshots


@conversation
async def snapshot_archive(link: Link, text: bytes) -> None:
    reader, file = StateReader(), BlockingSocket(link, await archive_with(link, text))
    rows = [row for chunk in state_in(file, ArchiveReader()) for row in reader.feed(chunk)] + list(reader.end())
    assert [row.value for part, row in rows if part == KEYS] == [text]


@conversation
async def snapshot_of_raft(link: Link, text: bytes) -> None:
    store = agent_with(link, text).store
    contents = read_snapshot(link.split(b"".join(write_snapshot(store.freeze()))), store.parts)
    assert [row.value for row in contents.rows[KEYS]] == [text]
