"""What clients ask most: how many requests a second, and what each costs the server.

The second says more on a busy machine, and shows the price of a change when it is compared with a release.
"""

import asyncio
import json
from collections.abc import Callable, Iterator

from compat.bench import load
from compat.bench.peers import Peer, PeerProcess
from compat.bench.settings import Settings, Values

SESSIONS = 200
HANDSHAKES_AT_ONCE = 8
"""Few, since those that are unfinished when a turn ends cost time and are not counted."""
EACH_KEY = """
local n = 0
request = function()
  n = n + 1
  return wrk.format("GET", string.format("/v1/kv/each/%07d", n % KEYS))
end
"""
EIGHT_WRITES = """
local n = 0
request = function()
  n = n + 1
  local writes = {}
  for i = 1, 8 do
    writes[i] = '{"KV":{"Verb":"set","Key":"txn/' .. (n * 8 + i) % 1000 .. '","Value":"dmFsdWUgb2YgYSBrZXk="}}'
  end
  return wrk.format("PUT", "/v1/txn", nil, "[" .. table.concat(writes, ",") .. "]")
end
"""
RENEWAL = """
local n = 0
local sessions = {SESSIONS}
request = function()
  n = n + 1
  return wrk.format("PUT", "/v1/session/renew/" .. sessions[n % #sessions + 1])
end
"""


def frequent(peer: Peer, settings: Settings) -> Iterator[Values]:
    """In turns of one second: over longer times, the speed of a machine changes more than versions differ."""
    if peer.name == "etcd":
        return
    peer.with_https = True
    with peer.running(1) as (server,):
        asyncio.run(load.fill(peer, server, "each/", settings.each_keys, b"v" * 100))
        ids = ",".join(f'"{_session(server)}"' for _ in range(SESSIONS))

        yield {}  # the others start

        def ask(path: str, script: str | None = None) -> load.Rate:
            return load.http_rate(server, path, settings.connections, 1, script)

        requests: dict[str, Callable[[], load.Rate]] = {
            "GET": lambda: ask("/", EACH_KEY.replace("KEYS", str(settings.each_keys))),
            "GET consistent": lambda: ask("/v1/kv/each/0000001?consistent"),
            "txn": lambda: ask("/", EIGHT_WRITES),
            "renewal": lambda: ask("/", RENEWAL.replace("SESSIONS", ids)),
            "PUT": lambda: load.put_rate(peer, server, settings.connections, 1),
            "handshake": lambda: load.handshake_rate(server, "/v1/kv/each/0000001", HANDSHAKES_AT_ONCE, 1),
        }
        for name, measure in requests.items():
            for _ in range(int(settings.seconds)):
                before = server.processor_seconds()
                rate = measure()
                if rate.errors or not rate.requests:
                    raise RuntimeError(f"{name}: {rate.errors} of {rate.requests} requests failed; log: {server.log}")
                cost = (server.processor_seconds() - before) / rate.requests
                yield {f"each {name}": rate.per_second, f"each {name} cost": cost}
        for _ in range(int(settings.seconds)):
            few = load.wake(peer, server, settings.few_watchers, times=3)
            many = load.wake(peer, server, settings.watchers)
            yield {"wake few": few.latency, "wake cost": many.cost}


def _session(server: PeerProcess) -> str:
    _, answer = server.request("PUT", "/v1/session/create", b'{"TTL": "3600s"}')
    return str(json.loads(answer)["ID"])
