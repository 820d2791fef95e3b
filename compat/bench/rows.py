"""The rows of the table: what is measured, and in which unit."""

import asyncio
import statistics
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from compat.bench import load
from compat.bench.fairness import FLOODS, fairness
from compat.bench.frequent import frequent
from compat.bench.overview import overview
from compat.bench.peers import Peer
from compat.bench.services import many_nodes
from compat.bench.settings import Settings, Values

MANY_KEYS_START_SECONDS_MAX = 180.0


def one_server(peer: Peer, settings: Settings) -> Values:
    values: Values = {}
    begin = time.monotonic()
    with peer.running(1) as (server,):
        values["start 1"] = time.monotonic() - begin
        values["memory empty"] = server.rss_bytes()
        server.request("PUT", peer.key_path("one"), peer.put_body(b"v" * 100))
        get = load.get_rate(peer, server, "one", peer.modes["default"], settings.connections, settings.seconds)
        values["1 GET"], values["1 GET p99"] = get.per_second, get.p99
        put = load.put_rate(peer, server, settings.connections, settings.seconds)
        values["1 PUT"], values["1 PUT p99"] = put.per_second, put.p99
        values["fdatasync"] = load.fdatasync_seconds(peer.folder)
        single = load.put_rate(peer, server, 1, settings.seconds)
        values["1 PUT 1 conn"], values["1 PUT 1 conn p50"] = single.per_second, single.p50
        asyncio.run(load.fill(peer, server, "list/", settings.list_keys, b"v" * 100))
        listing = "?recurse" if peer.name != "etcd" else "?recursive=true&quorum=true"
        values["1 list"] = load.get_rate(peer, server, "list/", listing, 8, settings.seconds).per_second
        values["wake"] = load.wake(peer, server, settings.watchers).latency
    return values


def three_servers(peer: Peer, settings: Settings) -> Values:
    values: Values = {}
    begin = time.monotonic()
    with peer.running(3) as servers:
        values["start 3"] = time.monotonic() - begin
        time.sleep(1.0)
        leader, follower = peer.leader_and_follower()
        leader.request("PUT", peer.key_path("one"), peer.put_body(b"v" * 100))
        for where, server in (("leader", leader), ("follower", follower)):
            put = load.put_rate(peer, server, settings.connections, settings.seconds)
            values[f"3 PUT {where}"], values[f"3 PUT {where} p99"] = put.per_second, put.p99
            for mode, query in peer.modes.items():
                get = load.get_rate(peer, server, "one", query, settings.connections, settings.seconds)
                values[f"3 GET {mode} {where}"], values[f"3 GET {mode} {where} p99"] = get.per_second, get.p99
        for mode in peer.modes:
            values[f"3 GET {mode} ratio"] = values[f"3 GET {mode} follower"] / values[f"3 GET {mode} leader"]
        values["memory 3"] = statistics.mean(server.rss_bytes() for server in servers)
    return values


def encrypted(peer: Peer, settings: Settings) -> Values:
    """HTTPS with connections that stay open."""
    if peer.name == "etcd":
        return {}
    values: Values = {}
    peer.with_https = True
    with peer.running(1) as (server,):
        server.request("PUT", peer.key_path("one"), b"v" * 100)
        connections, seconds, path = settings.connections, settings.seconds, peer.key_path("one")
        values["https GET"] = load.http_rate(server, path, connections, seconds, https=True).per_second
        values["https PUT"] = load.put_rate(peer, server, connections, seconds, https=True).per_second
    return values


def failover(peer: Peer, settings: Settings) -> Values:
    """kill -9 of the leader to the next write through another server; the killed one comes back each time."""
    times = []
    with peer.running(3) as servers:
        for _ in range(settings.kills):
            time.sleep(2.0)
            leader, follower = peer.leader_and_follower()
            begin = time.monotonic()
            leader.kill()
            peer.wait_for_write(follower)
            times.append(time.monotonic() - begin)
            leader.start()
            for server in servers:
                peer.wait_for_write(server)
    return {"failover median": statistics.median(times), "failover worst": max(times)}


def growth(peer: Peer, settings: Settings) -> Values:
    with peer.running(1) as (server,):
        asyncio.run(load.fill(peer, server, "small/", 1000, b"v" * 100))
        before = load.put_rate(peer, server, settings.connections, settings.growth_seconds).per_second
        read_before = load.get_rate(
            peer, server, "small/0000001", peer.modes["default"], 64, settings.seconds
        ).per_second
        asyncio.run(load.fill(peer, server, "many/", settings.many_keys, b"v" * 100))
        time.sleep(1.0 if settings.many_keys < 1000 else 10.0)
        memory = server.rss_bytes()
        server.forget_peak()
        after = load.put_rate(peer, server, settings.connections, settings.growth_seconds)
        peak = server.rss_bytes(peak=True)
        read_after = load.get_rate(peer, server, "many/0000100", peer.modes["default"], 64, settings.seconds).per_second
        server.kill()
        begin = time.monotonic()
        server.start()
        peer.wait_for_write(server, MANY_KEYS_START_SECONDS_MAX)
        start = time.monotonic() - begin
    return {
        "memory many": memory,
        "memory peak": peak / memory,
        "growth PUT": after.per_second / before,
        "growth PUT p99": after.p99,
        "growth start": start,
        "growth GET": read_after / read_before,
    }


GROUPS: dict[str, Callable[[Peer, Settings], Values | Iterator[Values]]] = {
    "overview": overview,
    "frequent": frequent,
    "one": one_server,
    "three": three_servers,
    "https": encrypted,
    "many-services": many_nodes,
    "fairness": fairness,
    "failover": failover,
    "growth": growth,
}


class Row(NamedTuple):
    """A line of the table. ``unit``: /s, µs, ms, s, MB, or empty for a ratio."""

    name: str
    title: str
    unit: str


ROWS = (
    Row("each GET", "GET, 20,000 keys in turn, 64 connections", "/s"),
    Row("each GET cost", "… CPU time of the server per request", "µs"),
    Row("each GET consistent", "GET ?consistent", "/s"),
    Row("each GET consistent cost", "… CPU time", "µs"),
    Row("each txn", "transaction of 8 writes", "/s"),
    Row("each txn cost", "… CPU time", "µs"),
    Row("each renewal", "renewal of a session", "/s"),
    Row("each renewal cost", "… CPU time", "µs"),
    Row("each PUT", "PUT", "/s"),
    Row("each PUT cost", "… CPU time", "µs"),
    Row("each handshake", "new TLS connections with X25519, each for one GET", "/s"),
    Row("each handshake cost", "… CPU time", "µs"),
    Row("wake few", "one write wakes 150 blocking queries, latency of the last", "ms"),
    Row("wake cost", "one write wakes 1,000 blocking queries, CPU time to take and answer each", "µs"),
    Row("1 GET", "one server, GET, 64 connections", "/s"),
    Row("1 GET p99", "… p99 latency", "ms"),
    Row("1 PUT", "one server, PUT, 64 connections", "/s"),
    Row("1 PUT p99", "… p99 latency", "ms"),
    Row("1 PUT 1 conn", "one server, PUT, one connection", "/s"),
    Row("1 PUT 1 conn p50", "… p50 latency", "ms"),
    Row("fdatasync", "… one fdatasync on this disk", "ms"),
    Row("https GET", "one server, HTTPS, GET, 64 connections", "/s"),
    Row("https PUT", "one server, HTTPS, PUT, 64 connections", "/s"),
    Row("3 PUT leader", "three servers, PUT at the leader", "/s"),
    Row("3 PUT leader p99", "… p99 latency", "ms"),
    Row("3 PUT follower", "three servers, PUT at a follower", "/s"),
    Row("3 PUT follower p99", "… p99 latency", "ms"),
    Row("3 GET default leader", "three servers, GET at the leader", "/s"),
    Row("3 GET default leader p99", "… p99 latency", "ms"),
    Row("3 GET default follower", "three servers, GET at a follower", "/s"),
    Row("3 GET default follower p99", "… p99 latency", "ms"),
    Row("3 GET default ratio", "… throughput ÷ that at the leader", ""),
    Row("3 GET consistent leader", "three servers, GET ?consistent at the leader", "/s"),
    Row("3 GET consistent leader p99", "… p99 latency", "ms"),
    Row("3 GET consistent follower", "three servers, GET ?consistent at a follower", "/s"),
    Row("3 GET consistent follower p99", "… p99 latency", "ms"),
    Row("3 GET consistent ratio", "… throughput ÷ that at the leader", ""),
    Row("1 list", "list of 1,000 keys", "/s"),
    Row("wake", "one write wakes 1,000 blocking queries, latency of the last", "ms"),
    Row("catalog healthy", "health/service, 100 instances", "/s"),
    Row("dns A", "DNS, A of a service with 100 instances", "/s"),
    Row("many healthy", "5,000 nodes, 20,000 instances, 50 changes/s: health/service of each", "/s"),
    Row("many dns A", "… DNS, A of each service", "/s"),
    Row("many dns SRV", "… DNS, SRV of each service", "/s"),
    Row("many dns node", "… DNS, A of each node", "/s"),
    Row("many block", "… longest block of the event loop", "ms"),
    Row("many memory", "… memory", "MB"),
    Row("many snapshot", "… a snapshot", "s"),
    Row("many start", "… start after kill -9 to the next write", "s"),
    Row("start 1", "start of one server to its first write", "s"),
    Row("start 3", "start of three servers to the first write through each", "s"),
    Row("failover median", "failover: kill -9 of the leader to the next write, median", "s"),
    Row("failover worst", "… worst", "s"),
    Row("memory empty", "memory, empty server", "MB"),
    Row("memory many", "memory, 1,000,000 keys of 100 bytes", "MB"),
    Row("memory peak", "… its peak under 20 s of writes ÷ that", ""),
    Row("growth PUT", "PUT throughput at 1,000,000 keys ÷ at 1,000", ""),
    Row("growth PUT p99", "… p99 latency, while snapshots are taken", "ms"),
    Row("growth GET", "GET throughput at 1,000,000 keys ÷ at 1,000", ""),
    Row("growth start", "start with 1,000,000 keys after kill -9 to the next write", "s"),
    *(
        row
        for flood in FLOODS
        for row in (
            Row(f"{flood} rate", f"flood: {flood}", "/s"),
            Row(f"{flood} read", "… median latency of a quiet client's read", "ms"),
            Row(f"{flood} write", "… of its write", "ms"),
        )
    ),
)


def folder_of(root: Path, group: str, peer: str, round_: int) -> Path:
    return root / f"{group}-{peer}-{round_}"
