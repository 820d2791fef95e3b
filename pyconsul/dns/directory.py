"""Where the DNS interface finds answers: in the state of this server, or, for a client agent, at a server."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Iterator
from typing import Protocol

import msgspec

from pyconsul.acl.resolver import Learn
from pyconsul.dns.names import CONNECT, NODE, QUERY, Wanted
from pyconsul.dns.search import Found, LongSearches, NothingHereError, Search, Services, Unfinished, is_healthy
from pyconsul.dns.settings import DnsSettings
from pyconsul.dns.zone import ElsewhereError, Reply, Zone
from pyconsul.errors import PyconsulError
from pyconsul.model.catalog import Node, Service
from pyconsul.model.prepared_query import Failover
from pyconsul.server.backend import ConsensusApi, ReadMeta, ReadMode
from pyconsul.server.others import FoundElsewhere, Others
from pyconsul.state.execution import Asker, candidates, fitting, in_order
from pyconsul.state.store import Store
from pyconsul.system.clock import Clock, Random
from pyconsul.system.tasks import Tasks

Done = Callable[[Reply | PyconsulError], None]


class Asked(msgspec.Struct, array_like=True, frozen=True):
    """``domain``: of the name, as it was spelled; "" for names below ``arpa``. ``settings``: of the asked agent.
    ``secret``, ``node``: the token and the node of a client agent that passes a question on. ``client``: the address of
    who asks, or that of its network. ``most``: more answers are not needed."""

    name: str
    type: int
    domain: str
    settings: DnsSettings
    secret: str = ""
    client: str = ""
    node: str = ""
    most: int = 4096


class _UnlearnedError(Exception):
    """The token of a prepared query has to be asked for first."""

    def __init__(self, ask: Callable[[Callable[[PyconsulError | None], None]], None]) -> None:
        super().__init__()
        self.ask = ask


class Directory(Protocol):
    def version_of_nodes(self, settings: DnsSettings) -> Hashable | None:
        """Another one as soon as a node changes, or what may be seen of it. None: this has to be asked for."""

    def ask(self, asked: Asked, done: Done) -> None:
        """Calls ``done`` once, perhaps at once."""


class OwnDirectory:
    """The state of this server. ``node``: its own one. ``see`` gives what a token may see, by its secret, and may raise
    PyconsulError. ``default``: the secret for questions that bring none. ``learn``: as that of a ``Resolver``."""

    def __init__(
        self,
        consensus: ConsensusApi,
        datacenter: str,
        clock: Clock,
        random: Random,
        node: str = "",
        see: Callable[[str], Store] | None = None,
        default: Callable[[], str] = str,
        learn: Learn | None = None,
        others: Others | None = None,
    ) -> None:
        self._consensus = consensus
        self._node = node
        self._see = see or (lambda secret: consensus.store)
        self._default = default
        self._learn: Learn = learn or (lambda secret: None)
        self._datacenter = datacenter
        self._clock = clock
        self._random = random
        self._services = Services()
        self._others = others
        self._tasks = Tasks()

    def version_of_nodes(self, settings: DnsSettings) -> Hashable | None:
        secret = self._default()
        if not self._is_new_enough(settings) or self._learn(secret) is not None:
            return None
        try:
            viewer = self._see(secret).viewer
        except PyconsulError:
            return None
        store = self._consensus.store
        return store.epoch, store.catalog.nodes_index, viewer

    def _is_new_enough(self, settings: DnsSettings) -> bool:
        """Whether this server may answer without a word from the leader."""
        meta = self._consensus.read_now(ReadMode.STALE if settings.allow_stale else ReadMode.DEFAULT)
        return meta is not None and meta.last_contact_ms <= settings.max_stale * 1000

    def ask(self, asked: Asked, done: Done) -> None:
        ask = self._learn(self._secret(asked))
        if ask is None:
            self._ask(asked, done)
        else:
            ask(lambda error: self._ask(asked, done) if error is None else done(error))

    def _ask(self, asked: Asked, done: Done) -> None:
        if self._is_new_enough(asked.settings):
            self._answer(asked, done, LongSearches())
            return

        def allowed(result: ReadMeta | PyconsulError) -> None:
            if isinstance(result, PyconsulError):
                done(result)
            else:
                self._answer(asked, done, LongSearches())

        self._consensus.read_then(ReadMode.DEFAULT, allowed)

    def _answer(self, asked: Asked, done: Done, long: LongSearches) -> None:
        try:
            reply = self._reply(asked, long)
        except Unfinished as search:
            self._go_on(search.steps, lambda: self._answer(asked, done, long))
        except _UnlearnedError as unlearned:
            unlearned.ask(lambda error: self._answer(asked, done, long) if error is None else done(error))
        except ElsewhereError as error:
            others, wanted = self._others, error.wanted
            if others is None or not others.knows(wanted.datacenter):
                done(error.missing)
            else:
                self._tasks.start(self._answer_for(asked, _found_by(others, wanted, self._secret(asked)), done))
        except NothingHereError as error:
            assert self._others is not None
            far = self._others.fail_over(error.query, self._secret(asked), asked.most)
            self._tasks.start(self._answer_for(asked, far, done))
        else:
            done(reply)

    def _secret(self, asked: Asked) -> str:
        return asked.secret or self._default()

    async def _answer_for(self, asked: Asked, search: Awaitable[FoundElsewhere | None], done: Done) -> None:
        """Answers with what other datacenters know."""
        try:
            found = await search
        except PyconsulError as error:
            done(error)
            return
        if found is None:
            found = FoundElsewhere([], self._datacenter)
        only_passing = asked.settings.only_passing
        found = found._replace(instances=[each for each in found.instances if is_healthy(each.checks, only_passing)])
        zone = Zone(
            OneNode(found),
            asked.settings,
            found.datacenter,
            asked.domain,
            self._random,
            self._clock.wall(),
            Search(lambda wanted: found.instances, lambda name: Found(found.instances, found.service, found.ttl)),
            asked.most,
        )
        # Nothing here tells when it changes there.
        done(msgspec.structs.replace(zone.answer_for(asked.name, asked.type), is_of_node=False))

    def _go_on(self, steps: Iterator[bytes], then: Callable[[], None]) -> None:
        """Takes one step in each iteration of the loop."""
        loop = asyncio.get_running_loop()
        if next(steps, None) is None:
            loop.call_soon(then)
        else:
            loop.call_soon(self._go_on, steps, then)

    def _reply(self, asked: Asked, long: LongSearches) -> Reply | PyconsulError:
        domain = asked.domain or asked.settings.domain
        secret = self._secret(asked)
        try:
            store = self._see(secret)
            zone = Zone(
                store.catalog,
                asked.settings,
                self._datacenter,
                domain,
                self._random,
                self._clock.wall(),
                Search(
                    lambda wanted: self._services.healthy(store, wanted, asked.settings.only_passing, long),
                    lambda name: self._execute(name, asked, secret, long),
                ),
                asked.most,
            )
            return zone.answer(asked.name, asked.type) if asked.domain else zone.reverse(asked.name)
        except PyconsulError as error:
            return error

    def _execute(self, name: str, asked: Asked, secret: str, long: LongSearches) -> Found | None:
        """What a prepared query finds; None if there is none of this name."""
        query = self._consensus.store.prepared_queries.resolve(name)
        if query is None:
            return None
        if query.token and query.token not in long.learned:
            long.learned.add(query.token)
            if (ask := self._learn(query.token)) is not None:
                raise _UnlearnedError(ask)
        asker = Asker(asked.node or self._node, asked.client)
        catalog, service = self._see(query.token or secret).catalog, query.service
        _, found = long.search(
            name,
            None,
            lambda: candidates(catalog, service),
            lambda part: fitting(catalog, service, part),
            lambda found: in_order(catalog, service, asker, self._random.random, found),
        )
        failover = service.failover
        if not found and self._others is not None and failover != NO_FAILOVER:
            raise NothingHereError(query)
        return Found(found, service.service, query.dns.ttl)


NO_FAILOVER = Failover()


class OneNode:
    """What a zone needs to know of another datacenter."""

    def __init__(self, found: FoundElsewhere) -> None:
        self._found = found

    def node(self, name: str) -> Node | None:
        return next((each.node for each in self._found.instances if each.node.node.lower() == name.lower()), None)

    def instances(self, name: str) -> list[Service]:
        return []

    def nodes_at(self, address: str) -> list[Node]:
        return []

    def services_at(self, address: str) -> list[Service]:
        return []


def _found_by(others: Others, wanted: Wanted, secret: str) -> Awaitable[FoundElsewhere]:
    if wanted.kind == NODE:
        return others.node(wanted.datacenter, wanted.name, secret)
    if wanted.kind == QUERY:
        return others.execute(wanted.datacenter, wanted.name, secret)
    return others.service(wanted.datacenter, wanted.name, wanted.tag, wanted.kind == CONNECT, secret)
