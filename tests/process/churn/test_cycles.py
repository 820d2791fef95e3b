"""An agent freezes the objects that survive a collection, so each reference cycle is a leak. None may be left.

Here every object is frozen. A failure shows the shape of each cycle, and how many there are.
"""

import asyncio
import json
import os
import signal
import socket
import ssl
from collections import Counter
from contextlib import AsyncExitStack, closing
from functools import partial
from itertools import count

import dns.message
import msgspec
import pytest

from pyconsul.codec.protobuf import integer, sized, text
from pyconsul.local.check_runner import PROBES
from pyconsul.net.frames import CERTIFY_PROTOCOL, RAFT_PROTOCOL, RPC_PROTOCOL, frame
from pyconsul.net.rpc import RpcRequest
from pyconsul.rpc.consul.grpc_unary import TRANSFER_LEADER
from pyconsul.rpc.consul.port import CALLS, MULTIPLEXED_CALLS, SNAPSHOT
from pyconsul.rpc.consul.subscription_messages import SUBSCRIBE
from pyconsul.rpc.forwarding.http_messages import HTTP_CALL, HttpCall
from pyconsul.rpc.wire import http2, yamux
from pyconsul.rpc.wire.grpc_status import GRPC
from tests.kit.processes import (
    HTTP_PORT,
    MANAGEMENT,
    Cluster,
    acl_flags,
    agent_at,
    call_api,
    create_certificates,
    json_or_none,
    wait_for,
)
from tests.process.churn.endings import NONSENSE, RPC_PORT, TARGETS, Opening, connect_and_end
from tests.process.churn.examined import make_small, report_of
from tests.process.churn.workload import CLOSED_PORT, DNS_PORT, Workload
from tests.support import http2_frames
from tests.support.consul_client import pack
from tests.support.permissions_table import IDS, SITE, TABLE, with_ids

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

HTTPS_PORT, GOSSIP_PORT = 8501, 8301
SETTINGS = f"""
acl {{ tokens {{ default = "{MANAGEMENT}" replication = "{MANAGEMENT}" }} enable_token_replication = true }}
enable_script_checks = true
limits {{ http_max_conns_per_client = 0 rpc_max_conns_per_client = 0 rpc_handshake_timeout = "3s" }}
gossip_wan {{ probe_interval = "1s" probe_timeout = "500ms" }}
log_level = "warn"
performance {{ rpc_hold_timeout = "3s" }}
ports {{ https = {HTTPS_PORT} }}
primary_datacenter = "dc1"
session_ttl_min = "1s"
"""
NEVER = 10**9
"""An index that no write reaches."""
ONCE = "_get_class_mro_and_typevar_mappings"
"""msgspec leaves a cycle when it first inspects a class."""


class Federation:
    """Two servers, a client agent, and the server of a second datacenter. ``tls``: for all that they speak."""

    def __init__(self, cluster, tls):
        self.cluster, self.client = cluster, cluster.new_client(3)
        folder = create_certificates(cluster.folder, "-server")
        flags = ["-server", "-bootstrap", "-datacenter=dc2", f"-retry-join-wan={cluster.agents[0].address}"]
        self.remote = agent_at("remote", cluster.block.address(4), folder, *flags, *cluster.extra, token=MANAGEMENT)
        self.agents = [*cluster.agents, self.client, self.remote]
        self.files = folder / "dc1-server-consul-0.pem", folder / "dc1-server-consul-0-key.pem"
        files = f'ca_file = "{folder}/consul-agent-ca.pem" cert_file = "{self.files[0]}" key_file = "{self.files[1]}"'
        secured = f'tls {{ internal_rpc {{ verify_outgoing = true }} }} encrypt = "{"A" * 43}="'
        for agent in self.agents:
            make_small(agent, "IMPATIENT=1")
            agent.arguments += ["-hcl", f"tls {{ defaults {{ {files} }} }}", *(["-hcl", secured] if tls else [])]
            agent.arguments += [f"-recursor={agent.address}:{CLOSED_PORT}"]
        context = ssl.create_default_context(cafile=folder / "consul-agent-ca.pem")
        context.check_hostname = False
        self.tls = {HTTPS_PORT: context, RPC_PORT: context} if tls else {}
        self.http_port = HTTPS_PORT if tls else HTTP_PORT
        self._known, self._changes = {}, count()

    def start(self):
        self.cluster.start()
        self.client.start()
        self.cluster.wait_until_whole()
        self.cluster.add(self.remote).start()
        for number in range(24):  # more than the sockets take
            self.client.kv_put(f"large/{number}", os.urandom(400_000))
        self.wait_until_federated()
        self.new_cycles()

    def wait_until_federated(self):
        for agent in self.agents:
            for datacenter in "dc1", "dc2":
                path = f"/v1/catalog/nodes?dc={datacenter}"
                wait_for(f"{agent.name} reaches {datacenter}", partial(json_or_none, agent, path))

    def change(self):
        """Gives streams and subscriptions an event."""
        service = {"Service": "web", "Port": next(self._changes)}
        call_api(self.client, "PUT", "/v1/catalog/register", {"Node": "a", "Address": "192.0.2.1", "Service": service})
        self.client.kv_put("app/a", b"%d" % service["Port"])

    def connect_and_end(self, agents, openings):
        for agent in agents:
            asyncio.run(connect_and_end(agent.address, openings, self.tls, self.change))

    def new_cycles(self):
        """Those since the last call. A start leaves some, once."""
        self.change()
        lines = []
        for agent in self.agents:
            found = Counter(report_of(agent, signal.SIGURG))
            new, self._known[agent.pid] = found - self._known.get(agent.pid, found), found
            lines += [f"{agent.name}: {number} of {shape}" for shape, number in new.items() if ONCE not in shape]
        return lines


@pytest.fixture(scope="module", params=["plain", "TLS"])
def federation(request, tmp_path_factory):
    flags = [*acl_flags(), "-hcl", SETTINGS]
    with closing(Cluster(tmp_path_factory.mktemp("cycles"), 2, flags, token=MANAGEMENT)) as cluster:
        agents = Federation(cluster, request.param == "TLS")
        agents.start()
        yield agents
    cluster.assert_no_tracebacks()


def assert_no_cycles(federation):
    lines = federation.new_cycles()
    assert not lines, "\n".join(lines)


def test_http_requests_streams_and_uploads_leave_no_reference_cycles(federation):
    def request(target, *headers, method="GET", body="", **how):
        head = "\r\n".join([f"{method} {target} HTTP/1.1", "Host: a", *headers])
        return Opening(federation.http_port, f"{head}\r\n\r\n{body}".encode(), **how)

    unfinished = {"method": "PUT", "body": "a", "answered": False, "times_out": True}
    openings = [
        Opening(federation.http_port, b"", answered=False),
        Opening(federation.http_port, b"GET /v1/", answered=False, times_out=True),
        Opening(federation.http_port, NONSENSE),
        request("/v1/agent/monitor?loglevel=error"),
        request("/v1/agent/metrics/stream"),
        request("/v1/stream?kv=app/&service=web"),
        request("/v1/stream?kv=app/", "X-Consul-Token: unknown"),
        request("/v1/stream?kv=large/"),
        request("/v1/kv/large/?recurse", times_out=True),
        request("/v1/kv/large/?recurse", "Accept-Encoding: gzip"),
        request("/v1/kv/a", "Content-Length: 100000000", method="PUT"),
        request("/v1/txn", "Content-Length: 1", method="PUT", body="{"),
        request(f"/v1/health/service/web?cached&index={NEVER}", answered=False),
        request(f"/v1/event/list?index={NEVER}&wait=1ms"),
        request("/v1/kv/a?dc=unknown"),
    ]
    for dc in "dc=dc1", "dc=dc2":
        openings += [
            request(f"/v1/kv/a?{dc}"),
            request(f"/v1/kv/a?{dc}", "X-Consul-Token: unknown"),
            request(f"/v1/kv/a?{dc}&index={NEVER}", answered=False),
            request(f"/v1/kv/a?{dc}&index={NEVER}&wait=1ms"),
            request(f"/v1/health/service/web?{dc}&index={NEVER}", answered=False),
            request(f"/v1/kv/b?{dc}", "Content-Length: 1", method="PUT", body="a", answered=False),
            request(f"/v1/kv/b?{dc}", "Content-Length: 9", **unfinished),
            request(f"/v1/snapshot?{dc}"),
            request(f"/v1/snapshot?{dc}", "X-Consul-Token: unknown"),
            request(f"/v1/snapshot?{dc}", "Content-Length: 9000000", **unfinished),
            request(f"/v1/snapshot?{dc}", "Content-Length: 1", method="PUT", body="a"),
        ]
    federation.connect_and_end([*federation.cluster.agents, federation.client], openings)
    assert_no_cycles(federation)


def test_rpc_calls_of_pyconsul_and_consul_agents_leave_no_reference_cycles(federation):
    def own(method, argument=b"", protocol=RPC_PROTOCOL, **how):
        request = msgspec.msgpack.encode(RpcRequest(1, method, argument))
        return Opening(RPC_PORT, bytes([protocol]) + frame(request), **how)

    def forwarded(target, **how):
        call = HttpCall(1, "a", b"GET", target.encode(), {b"x-consul-token": MANAGEMENT.encode()}, b"", None, False)
        return own(HTTP_CALL.name, HTTP_CALL.write(call), **how)

    def consuls(method, answered=True, **argument):
        data = pack({"ServiceMethod": method, "Seq": 0}) + pack({"Datacenter": "dc1", "Token": MANAGEMENT} | argument)
        stream = yamux.header(yamux.DATA, yamux.SYN, 1, len(data))
        return [
            Opening(RPC_PORT, each + data, answered) for each in (bytes([CALLS]), bytes([MULTIPLEXED_CALLS]) + stream)
        ]

    def grpc(path, message):
        head = dict(http2_frames.REQUEST) | {":path": path.decode(), "content-type": "application/grpc"}
        request = http2_frames.request(1, b"\0" + frame(message), http2.header_block(list(head.items())))
        return Opening(RPC_PORT, bytes([GRPC]) + http2_frames.OPENING + request)

    protocols = CALLS, MULTIPLEXED_CALLS, SNAPSHOT, GRPC, RAFT_PROTOCOL, RPC_PROTOCOL, CERTIFY_PROTOCOL
    openings = [
        Opening(RPC_PORT, b"", answered=False, times_out=True),
        Opening(RPC_PORT, NONSENSE),
        *(Opening(RPC_PORT, bytes([each]), answered=False) for each in protocols),
        Opening(RPC_PORT, bytes([RPC_PROTOCOL]) + frame(bytes(9))[:-1], answered=False, times_out=True),
        own("version"),
        own("unknown"),
        own("apply", NONSENSE),
        own("certify-agent", NONSENSE, CERTIFY_PROTOCOL),
        forwarded("/v1/kv/large/?recurse"),
        forwarded("/v1/stream?kv=app/"),
        forwarded(f"/v1/kv/a?index={NEVER}", answered=False),
        *consuls("Unknown.Method"),
        *consuls("KVS.List", Key="large/"),
        grpc(b"/unknown/Method", b""),
        grpc(TRANSFER_LEADER, text(1, "unknown")),
    ]
    for dc in "dc1", "dc2", "unknown":
        for token in MANAGEMENT, "unknown":
            asker = {"Datacenter": dc, "Token": token}
            openings += [
                *consuls("KVS.Apply", Op="set", DirEnt={"Key": "b"}, **asker),
                *consuls("KVS.Get", Key="a", MinQueryIndex=NEVER, MaxQueryTime=1000, **asker),
                *consuls("Health.ServiceNodes", answered=False, ServiceName="web", MinQueryIndex=NEVER, **asker),
                grpc(SUBSCRIBE, integer(1, 1) + text(3, token) + text(5, dc) + sized(10, text(1, "web"))),
                *(Opening(RPC_PORT, bytes([SNAPSHOT]) + pack(asker | {"Op": op}), answered=not op) for op in (0, 1)),
            ]
    federation.connect_and_end(federation.cluster.agents, openings)
    assert_no_cycles(federation)


def test_dns_and_gossip_traffic_leaves_no_reference_cycles(federation):
    def question(name, **how):
        return Opening(DNS_PORT, dns.message.make_query(name, "SRV").to_wire(prepend_length=True), **how)

    push_pull = b"\x06" + pack({"Nodes": 0, "UserStateLen": 0, "Join": False})
    names = "web.service.consul", "web.service.dc2.consul", "web.service.unknown.consul", "example.com"
    openings = [
        *(question(each, times_out=True) for each in names),
        *(Opening(port, b"", answered=False, times_out=True) for port in (DNS_PORT, GOSSIP_PORT)),
        Opening(DNS_PORT, b"\0\3abc", answered=False),
        Opening(GOSSIP_PORT, push_pull),
        Opening(GOSSIP_PORT, push_pull[:-3], answered=False),
        Opening(GOSSIP_PORT, NONSENSE, answered=False),
    ]
    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        for port in DNS_PORT, GOSSIP_PORT:
            for data in NONSENSE, b"\7\1\0\1\0", *(question(each).data[2:] for each in names):
                udp.sendto(data, (federation.client.address, port))
    federation.connect_and_end([federation.cluster.agents[0], federation.client], openings)
    call_api(federation.client, "PUT", f"/v1/agent/join/{federation.cluster.agents[1].address}")
    assert_no_cycles(federation)


async def test_health_checks_and_failed_joins_leave_no_reference_cycles(federation):
    agent, tls = federation.client, ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER) if federation.tls else None
    if tls:
        tls.load_cert_chain(*federation.files)
        tls.set_alpn_protocols(["h2", "http/1.1"])

    async def serve(target, reader, writer):
        with closing(writer):
            await target(reader, writer)

    def run(addresses):
        checks = [{"Args": each} for each in (["true"], ["false"], ["sleep", "60"], ["/missing"])]
        for each in addresses:
            url = f"http{'s' if tls else ''}://{each}/"
            checks += [{"TCP": each}, {"UDP": each}, {"HTTP": url}, {"HTTP": url, "TLSSkipVerify": False}]
            checks += [{"GRPC": each, "GRPCUseTLS": bool(tls)}, {"H2PING": each, "H2PingUseTLS": bool(tls)}]
        checks = [{"Interval": "1s", "Timeout": "3s", "TLSSkipVerify": True} | each for each in checks]
        checks += [{"TTL": "1s"}, {"AliasService": "missing"}, {"AliasNode": "a", "AliasService": "web"}]
        call_api(agent, "PUT", "/v1/agent/service/register", {"Name": "checked", "Checks": checks})
        for each in addresses:
            assert agent.request("PUT", f"/v1/agent/join/{each}", b"", 60).status == 500
        results = partial(call_api, agent, "GET", "/v1/agent/checks")
        wait_for("all have run", lambda: all(each["Output"] or each["Type"] == "script" for each in results().values()))
        kinds = PROBES.keys() - {"docker", "os_service", "udp"}
        wait_for(
            "a check of each kind passes",
            lambda: kinds <= {each["Type"] for each in results().values() if each["Status"] == "passing"},
        )
        call_api(agent, "PUT", "/v1/agent/service/deregister/checked")

    async with AsyncExitStack() as stack:
        refusing = stack.enter_context(socket.socket())
        refusing.bind(("127.0.0.1", 0))
        sockets = [refusing]
        for target in TARGETS:
            for context in {None, tls}:
                server = await asyncio.start_server(partial(serve, target), "127.0.0.1", ssl=context)
                stack.callback(server.close)
                sockets += server.sockets
        await asyncio.to_thread(run, [f"127.0.0.1:{each.getsockname()[1]}" for each in sockets])
    assert_no_cycles(federation)


def test_a_successful_workload_leaves_no_reference_cycles(federation):
    asyncio.run(Workload([*federation.cluster.agents, federation.client]).run_until(1000))
    assert_no_cycles(federation)


@pytest.mark.parametrize("victim", ["leader", "remote"])
def test_calls_to_a_server_that_hangs_dies_and_returns_leave_no_reference_cycles(federation, victim):
    server = federation.remote if victim == "remote" else federation.cluster.leader()
    others = [each for each in federation.agents if each is not server]
    dc = "dc2" if victim == "remote" else "dc1"
    waiting = [f"kv/a?index={NEVER}&", f"health/service/web?index={NEVER}&", "stream?kv=app/&", "snapshot?"]

    async def get(agent, target):
        reader, writer = await asyncio.open_connection(agent.address, HTTP_PORT)
        with closing(writer):
            writer.write(f"GET /v1/{target}dc={dc} HTTP/1.1\r\nHost: a\r\n\r\n".encode())
            await reader.read(1)

    async def fail():
        calls = [asyncio.create_task(get(agent, each)) for agent in others for each in waiting]
        await asyncio.gather(*(get(agent, "kv/a?") for agent in others))
        server.pause()
        calls += [asyncio.create_task(get(agent, "kv/a?consistent&")) for agent in others]
        watcher, path = next(each for each in others if each is not federation.client), "/v1/agent/members?wan=1"
        await asyncio.to_thread(wait_for, "it has failed", lambda: server.name not in alive(watcher, path), 120)
        server.kill9()
        await asyncio.gather(*(get(agent, "kv/a?consistent&") for agent in others))
        for each in calls:
            each.cancel()

    def alive(agent, path):
        return {each["Name"].partition(".")[0] for each in call_api(agent, "GET", path) if each["Status"] == 1}

    asyncio.run(fail())
    server.start()
    federation.wait_until_federated()
    assert_no_cycles(federation)


def test_allowed_and_denied_requests_to_each_endpoint_leave_no_reference_cycles(federation):
    """It comes last, because it changes the agents' settings."""
    reaches_out = "/join/", "/login"
    for agent in federation.client, *federation.cluster.agents:
        responses = {path: agent.request(method, path, json.dumps(body).encode()) for method, path, body in SITE}
        ids = {path: responses[path].json()["ID"] for path in IDS if responses[path].status == 200}
        for name, asked in sorted(TABLE.items(), key=lambda row: not row[0].startswith("GET")):
            if not (asked.endless or asked.upsets or any(each in name for each in reaches_out)):
                for token, body in ("unknown", asked.data), (MANAGEMENT, b"{"), (MANAGEMENT, asked.data):
                    agent.request(name.split()[0], with_ids(asked.target, ids), body, 60, token)
    assert_no_cycles(federation)
