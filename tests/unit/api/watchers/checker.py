"""Keeps a blocking query open for each read, and judges all of them after each write.

The index may fall when tombstones are reaped. The following can happen too, and is not judged here:

- The index falls after a restore, or between stale reads at different servers. It can also fall at a change of leader,
  for an ACL token or role that still links to a deleted policy or role.
- The result changes without a higher index:
    - The sorting by network distance, which ``near`` asks for, changes.
    - A token expires, or the permissions of the query's own token change.
    - A node loses its ID, and the query names the node by fewer than the first 8 characters of that ID.
    - An ACL record is deleted. The queries that wait for it wake, but their response has no index.
    - A policy or role is written, and the result is the list of tokens that a secondary datacenter replicates.
"""

import asyncio
from collections import Counter
from collections.abc import Iterator, Sequence
from random import Random
from typing import Any
from unittest import mock

from pyconsul.api.mesh.intentions import all_intentions, legacy_id
from pyconsul.net.http.response import Answer
from pyconsul.rpc.consul.endpoints import ALL_ROUTES
from pyconsul.state.cache import Cache
from pyconsul.state.fsm.commands import Command, TombstoneReap
from pyconsul.testing.config import agent_config
from tests.kit.memory import MANAGEMENT, MemoryAgent, Reply, reply_of
from tests.kit.virtual_time import block, settle
from tests.unit.api.watchers.reads import Read
from tests.unit.api.watchers.writes import IDS, Write, Writer

SAME_INDEX = "the result changed without a higher index"
FALLEN = "the index fell"
ASLEEP = "the result changed, and its watcher was not woken"
OUTDATED = "the watcher got an outdated result"
DISTURBED = "an unrelated write woke the watcher"

HASHED = ("/v1/event/", "/v1/agent/service/")
"""These have a hash in place of an index."""
SOME_RULES = """
    key_prefix "a/b" { policy = "read" } node "n1" { policy = "read" } session "n1" { policy = "read" }
    service_prefix "" { policy = "read" } service "db" { policy = "deny" } service "WEB" { policy = "deny" }
"""
CONFIG = agent_config(max_query_time="100h", default_query_time="100h")
RENEWAL_SECONDS = 60.0
"""After a change of the CA, an agent renews its certificates within this time."""


class Watcher:
    """A client that repeats one blocking query. ``reply``: what a read without any cache last returned."""

    def __init__(self, agent: MemoryAgent, read: Read, token: str) -> None:
        self.read, self._agent, self._token = read, agent, read.token or token
        self._target = ""
        self._blocked: asyncio.Task[Reply] | None = None
        self.reply = Reply(0, b"", {})
        self.subject: Any = None

    def _begin(self, parameter: str = "") -> Answer:
        method, _, target = self._target.rpartition(" ")
        separator = "&" if "?" in target else "?"
        return self._agent.begin(method or "GET", target + separator + parameter, self.read.body, self._token)

    async def fetch(self) -> Reply:
        return await reply_of(self._begin())

    async def block(self, ids: dict[str, str]) -> None:
        """Begins the next blocking query, unless one is still waiting."""
        path, _, last = self.read.target.rpartition("/")
        if (target := f"{path}/{ids.get(last, last)}") != self._target:
            self.cancel()
            self._target = target
            self.reply = await self.fetch()
        if (self._blocked is None or self._blocked.done()) and (version := _version(self.reply)):
            answer = self._begin(f"{'index' if 'X-Consul-Index' in self.reply.headers else 'hash'}={version}")
            self._blocked = asyncio.create_task(reply_of(answer))

    def cancel(self) -> None:
        if self._blocked is not None:
            self._blocked.cancel()
        self._blocked = None

    def differs(self, now: Reply) -> bool:
        return now.status != self.reply.status or self.read.result(now.body) != self.read.result(self.reply.body)

    def violations(self, write: Write, now: Reply, subject: Any) -> Iterator[str]:
        has_changed, old, new = self.differs(now), _version(self.reply), _version(now)
        if old and new:
            if has_changed and new == old:
                yield SAME_INDEX
            may_fall = self._target.startswith(HASHED) or (isinstance(write, TombstoneReap) and not has_changed)
            if not may_fall and int(new) < int(old):
                yield FALLEN
        if self._blocked is None:
            return
        if self._blocked.done():
            woken, self._blocked = self._blocked.result(), None
            if (woken[:2], _version(woken)) != (now[:2], new):
                yield OUTDATED
            if subject == self.subject:
                yield DISTURBED
        elif self.read.token and now.status == 403:
            self.cancel()  # a token's permissions are checked again only when its query returns
        elif has_changed:
            yield ASLEEP


def _version(reply: Reply) -> str:
    """The index or the hash. Errors have none that counts, nor has the 404 of some endpoints."""
    found = reply.headers.get("X-Consul-Index") or reply.headers.get("X-Consul-Contenthash", "")
    return found if reply.status in (200, 404) else ""


def _oldest_ids(agent: MemoryAgent) -> dict[str, str]:
    store = agent.store
    ids = {"INTENTION": next((legacy_id(entry.name, rule) for entry, rule in all_intentions(store)), "") or IDS[0]}
    for name, records in ("SESSION", store.sessions.list()), ("QUERY", store.prepared_queries.list()):
        ids[name] = min(records, key=lambda each: each.create_index).id if records else IDS[0]
    return ids


class Checker:
    """``violations``: the first write that showed each, by target and kind. ``changes``: of results, by target."""

    def __init__(self, reads: Sequence[Read], writers: Sequence[Writer]) -> None:
        self._reads, self._writers = reads, writers
        self.violations: dict[tuple[str, str], str] = {}
        self.changes: Counter[str] = Counter()

    async def run(self, seed: int, steps: int, *, filtered: bool = False) -> None:
        """Ends at the first write with violations. ``filtered``: the watchers' token may read only some rows."""
        random, agent = Random(seed), await MemoryAgent(CONFIG, routes=ALL_ROUTES).with_acls()
        token = (await agent.create_token(SOME_RULES))["SecretID"] if filtered else MANAGEMENT
        await agent.backend.ca.begin()
        watchers = [Watcher(agent, read, token) for read in self._reads]
        try:
            for step in range(steps):
                write = random.choice(self._writers)(random, agent.store)
                await self._step(agent, watchers, write, f"seed {seed}, step {step}: {write}")
                if self.violations:
                    break
        finally:
            for watcher in watchers:
                watcher.cancel()
            await agent.backend.certificates.stop()
            await settle()

    async def _step(self, agent: MemoryAgent, watchers: list[Watcher], write: Write, label: str) -> None:
        ids, subjects, ca_index = _oldest_ids(agent), self._subjects(agent), agent.store.ca.index
        for watcher in watchers:
            watcher.subject = subjects[watcher.read.subject]
            await watcher.block(ids)
        if isinstance(write, Command):
            agent.apply(write)
        else:
            await agent.fetch(*write)  # a write that is refused must leave no trace either
        await settle()
        if agent.store.ca.index != ca_index:
            block(RENEWAL_SECONDS)
            await settle()
        subjects = self._subjects(agent)
        with mock.patch.multiple(agent.api, cache=Cache(0), lists=Cache(0), key_lists=Cache(0)):
            for watcher in watchers:
                now, target = await watcher.fetch(), watcher.read.target
                for violation in watcher.violations(write, now, subjects[watcher.read.subject]):
                    self.violations.setdefault((target, violation), label)
                self.changes[target] += watcher.differs(now)
                watcher.reply = now

    def _subjects(self, agent: MemoryAgent) -> dict[Any, Any]:
        return {subject: subject(agent.api) for subject in {read.subject for read in self._reads}}
