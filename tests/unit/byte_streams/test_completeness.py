"""Every function that looks like a reader of a byte stream is run by a conversation, or is listed here."""

import ast
import re
import sys
from collections.abc import Iterator
from types import CodeType

import pytest

from tests.support.https_port import Files, files
from tests.support.paths import ROOT
from tests.unit.byte_streams.conversations import CONVERSATIONS
from tests.unit.byte_streams.link import Link, every

__all__ = ["files"]

SIGNS_OF_READING = re.compile(
    r"""def\ (feed|data_received|buffer_updated)\(
    | \.(feed|feed_data|data_received|receive_data|decompressobj|stream|iter_any|iter_chunk\w+)\(
    | \.((sock_)?recv\w*|read(1|any|chunk|into|exactly|until))\(
    | \.read\((\d|[\w.]*(BYTES|SIZE|CHUNK|size|count|length))
    | (os|stream|reader|content)\.read(line)?\(
    | for\ \w+\ in\ [\w.]*(chunks|pieces|body|stream|archive|content)\b""",
    re.VERBOSE,
)

EXEMPT = {
    "reads datagrams, which arrive whole": """
        dns/wildcard_udp:WildcardTransport._read docker_network/dns_probe:_timed_out
        docker_network/host_resolver:_answers docker_network/path_probe:unanswered
        docker_network/services/kernel:_waiting_sockets
        local/check_sockets:run_udp migration/agent_probe:silent_members""",
    "decodes a message that is complete": """
        gossip/msgpack_codec:Cursor.__init__ rpc/consul/accounting:counting rpc/wire/calls:unpack_all
        server/secondary/config_entry_replication:_unpacked
        state/archive/config_entry_records:config_entry_from_record""",
    "leaves the framing to a buffered reader of the standard library": """
        agent/auto_join/exec:output_of agent/auto_join/lookup:_results_of_process inputs:_read_within
        keys/sources:_keys_of server/backups/restore_spool:RestoreSpool._read_batch""",
    "only calls a reader that is in a conversation": """
        gossip/pool/exchanges:Exchanges._exchange gossip/pool/exchanges:Exchanges.serve snapshot_file:_records
        snapshot_file:ArchiveVerifier.catch_up
        state/archive/preview:problems_in_consul state/archive/preview:restore_warnings""",
    "copies, joins or discards chunks without looking into them": """
        client/http/http1:FileBody.__iter__ client/http/http1:_recv_in_steps commands/debug:_capture_log
        probing:_certificate_expiry
        commands/snapshot:download commands/snapshot:upload migration/live:_stop_on_enter
        hint_tools:start_of rpc/consul/grpc_stream:_send rpc/consul/remote_subscription:remote_events
        rpc/forwarding/client_side:ClientRpc.request rpc/forwarding/client_side:HttpExchange._upload
        rpc/forwarding/http_service:HttpService._fetch rpc/wire/router:WanRouter.stream
        server/verification/repair:Repair._save_copy system/pipes:OutputPipe._read testing/cut_agent:end_with_stdin""",
    "takes the parts of a response or snapshot as its producer has made them": """
        api/catalog/health_stream:StreamQuery._pieces
        api/shared_results:SharedResults._chunks_of rpc/consul/endpoints:chunks_of
        rpc/consul/endpoints:joined_body server/replication/snapshotter:_grouped""",
    "takes whole lines from the HTTP client": """
        docker_network/compose_removals:was_removed_by_up""",
    "reads no bytes": """
        gossip/merger:Merger._check_versions net/listener:InboundProtocol.data_received
        rpc/consul/connection:Multiplexer.feed""",
}
"""By reason."""


def readers_in(source: str) -> Iterator[str]:
    """The qualified names of functions and methods."""
    lines = [source.count("\n", 0, sign.start()) + 1 for sign in SIGNS_OF_READING.finditer(source)]
    for top in ast.parse(source).body if lines else ():
        prefix, nodes = (f"{top.name}.", top.body) if isinstance(top, ast.ClassDef) else ("", [top])
        for node in nodes:
            is_function = isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
            if is_function and any(node.lineno <= line <= node.end_lineno for line in lines):
                yield prefix + node.name


@pytest.mark.gate
@pytest.mark.virtual_time
async def test_every_byte_stream_reader_is_covered_by_the_chunking_tests_or_exempt(files: Files) -> None:
    called: set[CodeType] = set()
    before = sys.getprofile()
    sys.setprofile(lambda frame, event, argument: event == "call" and called.add(frame.f_code))
    try:
        for conversation in CONVERSATIONS.values():
            async with Link(every(100), files) as link:
                await conversation(link, b"some text")
    finally:
        sys.setprofile(before)
    covered = {(code.co_filename, code.co_qualname) for code in called}
    left_out = {
        f"{path.relative_to(package).with_suffix('')}:{name}"
        for package in (ROOT / "pyconsul", ROOT / "cli/pyconsul_cli")
        for path in package.rglob("*.py")
        for name in readers_in(path.read_text())
        if (str(path), name) not in covered
    }
    exempt = {name for names in EXEMPT.values() for name in names.split()}
    missing = "\n".join(sorted(left_out - exempt))
    assert not missing, (
        "these functions seem to read a stream of bytes, which may be split anywhere. Run each in a conversation of "
        f"tests/unit/byte_streams/conversations.py, or list it under its reason in EXEMPT of this file:\n{missing}"
    )
    needless = sorted(exempt - left_out)
    assert not needless, f"remove these from EXEMPT, since they are gone or run in a conversation: {needless}"


@pytest.mark.parametrize(
    ("source", "readers"),
    [
        ("class A:\n def data_received(self, data): pass\n def other(self): pass", ["A.data_received"]),
        ("def probe(sock): return sock.recv(12)", ["probe"]),
        ("async def head(source): return await source.read(HEAD_BYTES)", ["head"]),
        ("async def lines(response):\n async for each in response.content: pass", ["lines"]),
        ("def whole(file): return file.read()", []),
    ],
)
def test_source_scan_finds_only_functions_that_read_a_byte_stream(source: str, readers: list[str]) -> None:
    assert list(readers_in(source)) == readers
