"""A reader that changes servers has the state of each ID that it gets, and skips none that differs."""

import asyncio
import json
from typing import Any

import pytest

from pyconsul.api.catalog.as_json import serialize_health
from pyconsul.api.stream import handler
from pyconsul.codec.json import encode
from pyconsul.errors import CallerError
from pyconsul.model.catalog import Health
from pyconsul.model.kv import serialize_entry
from pyconsul.model.txn import KVOp, ServiceOp
from pyconsul.state.changes import feed, recent_changes
from pyconsul.state.fsm.commands import Command, KVDelete, KVDeleteTree, KVSet, Txn
from tests.support.feed_subscribers import FeedServer
from tests.support.two_servers import RULES, SECRETS, TwoServers
from tests.unit.api.stream.reader import Reader, Seen

KEYS = (b"a", b"a/1", b"a/2", b"a/b/1", b"a/b/2", b"b/1", b"c")
ALL_KEYS = 'key_prefix "" { policy = "read" }'
KEY_RULES = (ALL_KEYS, f'{ALL_KEYS} key_prefix "a/b/" {{ policy = "deny" }}', 'key "a/1" { policy = "read" }')
QUERIES = {
    "kv=a/": ((b"a/",), ()),
    "kv=a/b/&kv=b&kv=b/1&service=web": ((b"a/b/", b"b"), ("web",)),
    "kv=&service=web&service=DB": ((b"",), ("web", "db")),
}


class World(TwoServers):
    """``expected``: the right view for each index, query and token; None if the token is unknown."""

    def __init__(self, seed: int) -> None:
        self.expected: dict[int, dict[tuple[str, str], Any]] = {}
        super().__init__(seed, tuple(f"{rules} {KEY_RULES[at % 3]}" for at, rules in enumerate(RULES)))
        self.readers = {Reader(query, secret, self.verify): self.servers[0] for query in QUERIES for secret in SECRETS}
        self.events = 0

    def write(self, command: Command[Any]) -> None:
        super().write(command)
        views = {(query, secret): self.view(query, secret) for query in QUERIES for secret in SECRETS}
        self.expected[self.servers[0].consensus.store.state_index] = views

    def view(self, query: str, secret: str) -> Any:
        store, (prefixes, services) = self.servers[0].consensus.store, QUERIES[query]
        try:
            allows = self.servers[0].publisher.caller.resolve_token(secret).allows
        except CallerError:
            return None
        entries = [entry for prefix in prefixes for entry in store.kv.list(prefix) if allows("key:read", entry.key)]
        view: dict[tuple[str, ...], Any] = {(entry.key.decode(),): serialize_entry(entry) for entry in entries}
        for service in (each for name in services for each in store.catalog.instances(name)):
            node = store.catalog.node(service.node)
            if allows("node:read", node.node) and allows("service:read", service.service):
                checks = [
                    check
                    for check in store.catalog.checks_of_instance(node.node, service.id)
                    if allows("node:read", check.node)
                    and (not check.service_id or allows("service:read", check.service_name))
                ]
                view[node.node, service.id] = serialize_health(Health(node, service, checks))
        return dict(zip(view, json.loads(encode(list(view.values()))), strict=True))

    def verify(self, reader: Reader, event: Seen) -> None:
        assert event.name != "end" or event.data["Status"] == 403
        if not event.id:
            return
        self.events += event.name == "change"
        key = reader.query, reader.token
        assert reader.view == self.expected[event.id][key]
        if event.name != "end-of-snapshot":
            assert event.id > reader.last_id > 0
            skipped = [views[key] for index, views in self.expected.items() if reader.last_id <= index < event.id]
            assert all(view == skipped[0] for view in skipped)

    def key_change(self) -> Command[Any]:
        pick, value = self.draw.choice, b"%d" % self.draw.randrange(1000)
        operations = [
            KVOp(pick(("set", "set", "delete")), pick(KEYS), value),
            KVOp(pick(("set", "delete-tree")), pick(KEYS)),
            ServiceOp("set", self.service("n1")),
            KVOp(pick(("set", "set", "check-index")), pick(KEYS), index=2**40),
        ]
        single = KVSet(pick(KEYS), value)
        transaction = Txn([operation for operation in operations if self.draw.random() < 0.7])
        return pick((single, single, single, KVDelete(pick(KEYS)), KVDeleteTree(pick((b"", b"a/"))), transaction))

    async def connect(self, reader: Reader, server: FeedServer) -> None:
        """A follower serves a read once it has all that the reader was given."""
        while server.consensus.store.state_index < (reader.last_id or 0):
            self.catch_up(1)
        self.readers[reader] = server
        await reader.connect(server.app)

    async def step(self) -> None:
        draw = self.draw
        reader, chance = draw.choice(list(self.readers)), draw.random()
        if chance < 0.45:
            self.write(draw.choice((self.key_change, self.catalog_change))())
        elif chance < 0.47:
            self.write(self.acl_change())
        elif chance < 0.57:
            self.catch_up(draw.randint(1, 12))
        elif chance < 0.7:
            await self.connect(reader, draw.choice(self.servers))
        elif chance < 0.73:
            await reader.disconnect()
        elif chance < 0.76:
            reader.reading.clear()
        elif chance < 0.765:
            self.restore()
        elif chance < 0.768:
            self.install_snapshot()
        elif chance < 0.82:
            for server in self.servers:
                for subscription in list(server.publisher._all.members):
                    subscription.heartbeat()
        elif chance < 0.96:
            await asyncio.sleep(0)
        else:
            await self.compare()

    async def compare(self) -> None:
        for reader, server in self.readers.items():
            reader.reading.set()
            if not reader.is_connected:
                await self.connect(reader, server)
        for server in self.servers * 3:
            await server.settle()
        for reader, server in self.readers.items():
            assert reader.task is None or not reader.task.done() or reader.task.result() is None
            expected = self.expected.get(server.consensus.store.state_index, {}).get((reader.query, reader.token))
            if reader.is_connected:
                assert reader.view == expected
            else:
                assert reader.response.status == 403 or reader.names[-1] == "end"


@pytest.mark.gate
@pytest.mark.parametrize("seed", range(4))
async def test_a_stream_reader_that_switches_servers_at_random_misses_and_repeats_no_change(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(handler, "PIECE_BYTES", 2000)
    if seed % 2:  # everything takes several steps, and the buffers overflow
        monkeypatch.setattr(feed, "BATCH_ITEMS", 1)
        monkeypatch.setattr(feed, "BUFFER_BYTES_MAX", 4 * feed.ITEM_BYTES)
        for name, value in {"RECENT_BYTES_MAX": 30_000, "BATCH_RECORDS": 2, "BATCH_BYTES": 500}.items():
            monkeypatch.setattr(recent_changes, name, value)
        monkeypatch.setattr(recent_changes, "DELETED_KEYS_MAX", 3)
        monkeypatch.setattr(recent_changes, "INSTANCES_MAX", 2)
    world = World(seed)
    for _ in range(500):
        await world.step()
    await world.compare()
    assert world.events > 50
    for reader in world.readers:
        await reader.disconnect()
    for server in world.servers:
        assert server.publisher.resumed.total and server.publisher.reset.total
        watches = server.consensus.store.watches
        assert not (len(server.publisher) or watches.feed.topics or watches.recent.topics)
