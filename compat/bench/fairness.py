"""The latency of a quiet client while another one floods the server, and the throughput of that flood."""

import asyncio
import http.client
import json
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import closing

from compat.bench import load
from compat.bench.peers import Peer, PeerProcess
from compat.bench.settings import Settings, Values
from pyconsul.model.top import SECONDS_MAX

SMALL_READ = 'wrk.format("GET", "/v1/kv/all/0000001")'
WITH_TOP = "small reads, while `top` measures"
FLOODS = {
    "small reads": SMALL_READ,
    WITH_TOP: SMALL_READ,
    "all keys, while they change": (
        'n % 8 > 0 and wrk.format("GET", "/v1/kv/all/?recurse") or wrk.format("PUT", "/v1/kv/all/0", nil, tostring(n))'
    ),
    "filters that differ": 'wrk.format("GET", "/v1/health/service/web?filter=Service.ID!%3Did" .. n)',
    "filters that match nothing": 'wrk.format("GET", "/v1/health/service/web?filter=Service.ID%3D%3Did" .. n)',
    "writes of 400 KB": 'wrk.format("PUT", "/v1/kv/large/" .. n % 20, nil, n .. large)',
}
"""The request number ``n`` of each, in Lua."""
SCRIPT = 'local n, large = 0, ("v"):rep(400000) request = function() n = n + 1 return {} end'
PAUSE_SECONDS = 0.1


def fairness(peer: Peer, settings: Settings) -> Iterator[Values]:
    if peer.name == "etcd":
        return
    with peer.running(1) as (server,), ThreadPoolExecutor(2) as pool:
        asyncio.run(load.fill(peer, server, "all/", settings.each_keys, b"v" * 100))
        asyncio.run(load.put_all(server, settings.each_keys // 10, _registration))
        yield {}  # the others start
        for name, request in FLOODS.items():
            if name == WITH_TOP and peer.name != "pyconsul":
                yield {}
                continue
            script, seconds, top = SCRIPT.format(request), settings.seconds, None
            if name == WITH_TOP:
                seconds = min(seconds, SECONDS_MAX)
                path = f"/v1/operator/top?duration={seconds}s"
                top = pool.submit(server.request, "GET", path, timeout=2 * SECONDS_MAX)
            flood = pool.submit(load.http_rate, server, "/", settings.connections, seconds, script)
            write, read = _median_latencies(server, flood)
            if top is not None and top.result()[0] != 200:
                raise RuntimeError(f"top failed: {top.result()}")
            _wait_until_idle(server)
            yield {f"{name} rate": flood.result().per_second, f"{name} read": read, f"{name} write": write}


def _registration(number: int) -> tuple[str, bytes]:
    node = {"Node": f"node{number}", "Address": "127.0.0.1", "Service": {"Service": "web"}}
    return "/v1/catalog/register", json.dumps(node).encode()


def _median_latencies(server: PeerProcess, flood: Future[load.Rate]) -> list[float]:
    """Of a write and of a read, until the flood ends."""
    seconds: dict[str, list[float]] = {"PUT": [], "GET": []}
    with closing(http.client.HTTPConnection(server.address, server.http_port, timeout=60)) as connection:
        while not wait([flood], PAUSE_SECONDS).done:
            for method, samples in seconds.items():
                began = time.perf_counter()
                connection.request(method, "/v1/kv/quiet")
                response = connection.getresponse()
                body = response.read()
                if response.status != 200:
                    raise RuntimeError(f"the quiet client's {method} failed: {body!r}")
                samples.append(time.perf_counter() - began)
    return [statistics.median(samples) for samples in seconds.values()]


def _wait_until_idle(server: PeerProcess) -> None:
    """A server may go on with abandoned requests, which would slow down the next peer."""
    before = -1.0
    while (now := server.processor_seconds()) - before > PAUSE_SECONDS / 2:
        before = now
        time.sleep(PAUSE_SECONDS)
