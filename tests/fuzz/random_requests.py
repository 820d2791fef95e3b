"""Sends valid writes with a few values changed at random: by HTTP, by Consul's RPC, and in snapshot archives.

Whatever command a handler makes of them goes to ``Replicas``.
"""

import asyncio
import copy
import json
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from random import Random
from typing import Any
from unittest import mock

import msgpack

from pyconsul.api.call import Call
from pyconsul.errors import CallerError, PyconsulError
from pyconsul.formats import FORMAT, RELEASES
from pyconsul.net.http.response import Response
from pyconsul.rpc.consul.endpoints import ENDPOINTS
from pyconsul.rpc.consul.methods import METHODS
from pyconsul.rpc.wire.calls import RpcCall
from pyconsul.server.requests.command_checks import KEY_WRITES, as_logged
from pyconsul.state.archive.container import ArchiveReader, ArchiveWriter, Meta, state_in
from pyconsul.state.fsm import commands as c
from pyconsul.state.fsm.audit_header import with_header
from pyconsul.system.clock import SystemClock
from pyconsul.system.time_slices import TimeSlices
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import LocalBackend
from tests.fuzz.random_commands import ODD_NUMBERS, ODD_TEXTS, UUIDS
from tests.fuzz.replicas import AUTHOR, Replicas
from tests.kit.memory import MANAGEMENT, MemoryAgent
from tests.support.permissions_table import METHOD, SITE, TABLE

ARCHIVES = sorted((Path(__file__).parents[1] / "unit/state/archive/data").glob("*.snap"))
REPLY_SECONDS = 30
CONFIG = agent_config(connect={"enabled": True}, acl={"enabled": True})

NODE = {"ID": UUIDS[0], "Node": "n1", "Address": "10.0.0.1", "TaggedAddresses": {"lan": "::1"}}
SERVICE = {
    "ID": "p", "Service": "p", "Kind": "connect-proxy", "Port": 1, "Tags": ["a"], "Meta": {"a": "b"},
    "Weights": {"Passing": 1, "Warning": 1}, "TaggedAddresses": {"lan": {"Address": "::1", "Port": 1}},
    "Locality": {"Region": "a"}, "Connect": {"Native": False},
    "Proxy": {
        "DestinationServiceName": "web", "Config": {"a": 1.5}, "Expose": {"Paths": [{"Path": "/", "ListenerPort": 1}]},
        "Upstreams": [{"DestinationName": "db", "LocalBindPort": 2, "Config": {"a": [1]}}],
    },
}  # fmt: skip
CHECK = {
    "Node": "n1", "CheckID": "c", "Name": "c", "Status": "passing", "ServiceID": "p",
    "Definition": {"HTTP": "http://127.0.0.1", "Header": {"a": ["b"]}, "Interval": "1s"},
}  # fmt: skip
LINKS = {"Policies": [{"Name": "p"}], "ServiceIdentities": [{"ServiceName": "web", "Datacenters": ["dc1"]}]}
Write = tuple[str, str, Any]
WRITES: list[Write] = [
    *SITE,
    *(
        (name.split()[0], asked.target, asked.body)
        for name, asked in TABLE.items()
        if not name.startswith(("GET", "HEAD")) and not any(word in name for word in ("/agent/", "keyring", "login"))
    ),
    *[("PUT", "/v1/catalog/register", {**NODE, "NodeMeta": {"a": "b"}, "Service": SERVICE, "Checks": [CHECK]})] * 5,
    *(("PUT", f"/v1/kv/a?flags=1&{option}", 1) for option in ("", "cas=0", "acquire=SESSION", "release=SESSION")),
    ("DELETE", "/v1/kv/a?cas=1", None),
    ("PUT", "/v1/expiring/a?ttl=1h&flags=1&cas=0", 1),
    *(("PUT", "/v1/txn", [{"KV": {"Verb": verb, "Key": "a", "TTL": "1ms"}}]) for verb in ("set", "cas")),
    *(
        ("PUT", "/v1/txn", [{kind: {"Verb": verb, **fields}}])
        for verb in ("set", "cas", "delete")
        for kind, fields in {
            "KV": {"Key": "a", "Value": "YQ==", "Flags": 1, "Index": 0}, "Node": {"Node": NODE},
            "Service": {"Node": "n1", "Service": SERVICE}, "Check": {"Check": CHECK},
        }.items()
    ),
    ("PUT", "/v1/session/create", {"Node": "n1", "TTL": "60s", "LockDelay": 1, "ServiceChecks": [{"ID": "c"}],
                                   "NodeChecks": ["c"], "Behavior": "delete"}),
    ("PUT", "/v1/coordinate/update", {"Node": "n1", "Coord": {"Vec": [1] * 8, "Error": 1, "Height": 1}}),
    ("PUT", "/v1/operator/autopilot/configuration", {"MinQuorum": 1, "LastContactThreshold": "1s"}),
    ("PUT", "/v1/config", {"Kind": "proxy-defaults", "Name": "global", "Config": {"a": {"b": 1.5}}}),
    ("PUT", "/v1/config", {"Kind": "service-splitter", "Name": "web", "Splits": [{"Weight": 100}]}),
    ("PUT", "/v1/connect/ca/configuration", {"Provider": "consul", "Config": {"LeafCertTTL": "72h", "a": 1}}),
    ("POST", "/v1/query", {"Name": "t", "Template": {"Type": "name_prefix_match"}, "DNS": {"TTL": "1s"},
                           "Service": {"Service": "web", "Tags": ["a"], "Failover": {"NearestN": 1}}}),
    ("PUT", "/v1/acl/role", {"Name": "s", **LINKS}),
    ("PUT", "/v1/acl/token", {"AccessorID": UUIDS[1], "Roles": [{"Name": "r"}], "ExpirationTTL": "1h", **LINKS}),
    ("DELETE", f"/v1/acl/token/{UUIDS[1]}", None),
    ("PUT", "/v1/acl/auth-method/m", {**METHOD, "MaxTokenTTL": "1h"}),
]  # fmt: skip


def _nested(depth: int) -> Any:
    value: Any = 1
    for _ in range(depth):
        value = [value]
    return value


ODD_IN_JSON = [
    *ODD_TEXTS, *ODD_NUMBERS, "\udc80", 0, 1, 1.0, 1e30, 2**64, True, None, [], [None], ["a", "a"], {}, {"a": None},
    "2562047h", "-1s", "9999-12-31T23:59:59Z", "0001-01-01T00:00:00Z", _nested(190),
]  # fmt: skip
ODD_IN_MSGPACK = [
    *(value for value in ODD_IN_JSON if value != 2**64), float("nan"), float("inf"), b"\xff", {1: 2},
    msgpack.ExtType(1, b"a"), msgpack.Timestamp(1), _nested(300), _nested(480),
]  # fmt: skip


def _places(value: Any) -> Iterator[tuple[Any, Any]]:
    """Each list or dict within the value, with each of its keys."""
    pending = [value]
    while pending:
        holder = pending.pop()
        if isinstance(holder, list | dict):
            for key in range(len(holder)) if isinstance(holder, list) else holder:
                yield holder, key
                pending.append(holder[key])


def mutated(value: Any, random: Random, odd_values: list[Any]) -> Any:
    """A copy in which up to two values are replaced, repeated, or in capitals."""
    root = [copy.deepcopy(value)]
    places = list(_places(root))
    for holder, key in random.choices(places, k=random.choice([0, 1, 1, 1, 2])):
        old = holder[key]
        alike = [each for each in odd_values if type(each) is type(old)]
        if isinstance(old, list | str) and random.random() < 0.4:
            holder[key] = old * 2 if isinstance(old, list) else old.upper()
        else:
            holder[key] = random.choice(random.choice([alike or odd_values, odd_values]))
    return root[0]


def _pack(value: Any) -> bytes:
    packed: bytes = msgpack.packb(value, use_bin_type=False, unicode_errors="surrogateescape")
    return packed


def _unpack(data: bytes) -> list[Any]:
    unpacker = msgpack.Unpacker(unicode_errors="surrogateescape", strict_map_key=False)
    unpacker.feed(data)
    return list(unpacker)


@cache
def records_of(archive: Path) -> list[Any]:
    """The header of its state, followed by the type and the value of each record."""
    with archive.open("rb") as file:
        return _unpack(b"".join(state_in(file, ArchiveReader())))


def archive_of(records: list[Any], index: int = 1) -> bytes:
    state, writer = b"".join(map(_pack, records)), ArchiveWriter(0)
    return writer.begin(Meta(index=index, size=len(state))) + writer.write(state) + writer.end()


class RequestFuzzer:
    """The API over ``Replicas``. ``failures``: what they raised. ``logged``: how many commands they applied."""

    def __init__(self, random: Random) -> None:
        self.replicas = Replicas()
        self.failures: list[Exception] = []
        self.logged = 0
        self.request: object = None
        """The one that is being served."""
        self._random = random
        self._backend = LocalBackend()
        self._backend.consensus.machine = self.replicas.leader
        self._backend.consensus.apply = self._apply  # type: ignore[method-assign]
        self._backend.agent.write_coordinates = self._apply
        self._agent = MemoryAgent(CONFIG, backend=self._backend)

    async def start(self) -> None:
        self._apply(c.FormatSet(FORMAT, RELEASES[FORMAT]))
        self._apply(c.HistoryKeep(True))
        await self._agent.with_acls(default_allow=True)
        for method, target, body in SITE:
            response = await self.send(method, target, json.dumps(body).encode())
            assert response.status == 200, (target, response.body)

    def _apply(self, command: c.Command[Any], by: bytes = b"") -> Any:
        """What ``Consensus`` does with a write."""
        try:
            data = with_header(c.encode(command), AUTHOR, 1) if command.signed else c.encode(command)
            if type(command) not in KEY_WRITES:
                command = as_logged(data)
        except (CallerError, UnicodeEncodeError, OverflowError) as error:
            return CallerError(str(error))  # before anything is logged
        self.logged += 1
        try:
            return self.replicas.apply(command, data)
        except Exception as error:  # a callback of the event loop would lose it
            error.add_note(f"at {self.request!r:.3000}")
            self.failures.append(error)
            return PyconsulError()

    async def send(self, method: str, target: str, body: bytes) -> Response:
        sessions = self.replicas.leader.store.sessions.list()
        target = target.replace("SESSION", sessions[0].id if sessions else UUIDS[0])
        response = await asyncio.wait_for(self._agent.respond(method, target, body), REPLY_SECONDS)
        self._backend.agent.write_coordinates_now()
        return response

    async def send_by_http(self) -> None:
        method, target, body = self._random.choice(WRITES)
        if "=" in target and self._random.random() < 0.5:
            target = target.replace("=1", f"={self._random.choice([*ODD_NUMBERS, 2**64, '%ff'])}")
        text = json.dumps(mutated(body, self._random, ODD_IN_JSON))
        self.request = method, target, text
        await self.send(method, target, text.encode())

    async def send_by_rpc(self) -> None:
        for method, fields in await self._calls_for(self._random.choice(WRITES)):
            argument = mutated({**_unpack(_pack(fields))[0], "Token": MANAGEMENT}, self._random, ODD_IN_MSGPACK)
            self.request = method, argument
            reply: asyncio.Future[object] = asyncio.get_running_loop().create_future()
            self._agent.dispatcher.begin(
                RpcCall(method, 1, _unpack(_pack(argument))[0]), TimeSlices(SystemClock()), reply.set_result
            )
            await asyncio.wait_for(reply, REPLY_SECONDS)
            self._backend.agent.write_coordinates_now()

    async def _calls_for(self, write: Write) -> list[tuple[str, Any]]:
        """The call with which a server would forward this request to another datacenter, if there is one."""
        calls: list[tuple[str, Any]] = []

        def forward(call: Call, datacenter: str) -> Response:
            name = next(name for name, endpoint in ENDPOINTS.items() if endpoint is call.access_rules)
            bindings = [each for each in METHODS.by_endpoint.get(name, ()) if each.forwards(call)]
            calls.extend((each.method, each.encode_request(call)) for each in bindings[:1])
            return Response(200)

        method, target, body = write
        with mock.patch.object(self._agent.api.server, "forward_dc", forward):
            await self.send(method, f"{target}{'&' if '?' in target else '?'}dc=other", json.dumps(body).encode())
        return calls

    async def send_archive(self) -> None:
        """Restores an archive with changed, repeated and missing records. Access control is off from then on."""
        random, (header, *rest) = self._random, records_of(self._random.choice(ARCHIVES))
        records = list(zip(rest[::2], rest[1::2], strict=True))
        wanted = random.choice(sorted({kind for kind, _ in records}))
        kind, value = random.choice([record for record in records if record[0] == wanted])
        changed = kind, mutated(value, random, ODD_IN_MSGPACK)
        records = random.sample(records, min(len(records), 20))
        for _ in range(random.randint(1, 2)):
            records.insert(random.randint(0, len(records)), changed)
        header = mutated(header, random, ODD_IN_MSGPACK) if random.random() < 0.1 else header
        index = random.choice([*ODD_NUMBERS, *[1] * 40])
        self.request = header, index, changed
        self._agent.api.resolver = None
        await self.send(
            "PUT", "/v1/snapshot", archive_of([header, *(each for pair in records for each in pair)], index)
        )

    def check(self) -> None:
        """Raises the first failure. Asserts that the replicas are identical."""
        for failure in self.failures:
            raise failure
        try:
            self.replicas.compare()
        except Exception as error:
            error.add_note(f"after {self.request!r:.3000}")
            raise


async def send_requests(seed: int, count: int, archives: int) -> int:
    """Sends ``count`` requests by HTTP and by RPC each, then archives. Returns how many commands they led to."""
    fuzzer = RequestFuzzer(Random(seed))
    await fuzzer.start()
    for _ in range(count):
        await fuzzer.send_by_http()
        await fuzzer.send_by_rpc()
        fuzzer.replicas.restart()
    fuzzer.check()
    for _ in range(archives):
        await fuzzer.send_archive()
        fuzzer.check()
    return fuzzer.logged
