"""Where the DNS interface gets its data: from this server's state or, on a client agent, from a server."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Iterator
from typing import Protocol

import msgspec

from pyconsul.acl.resolver import Prefetch
from pyconsul.dns.names import CONNECT, NODE, QUERY, ParsedName
from pyconsul.dns.search import (
    FailoverNeededError,
    IncrementalSearches,
    InstanceCache,
    Lookups,
    QueryResult,
    SearchPending,
    is_healthy,
)
from pyconsul.dns.settings import DnsSettings
from pyconsul.dns.zone import RemoteDatacenterError, Reply, Zone
from pyconsul.errors import PyconsulError
from pyconsul.model.catalog import Node, Service
from pyconsul.model.prepared_query import Failover
from pyconsul.server.backend import ConsensusApi, ReadMeta, ReadMode
from pyconsul.server.remote_datacenters import RemoteDatacenters, RemoteResult
from pyconsul.state.query_execution import QuerySource, candidates, matching_instances, sort_instances
from pyconsul.state.store import Store
from pyconsul.system.clock import Clock, Random
from pyconsul.system.tasks import Tasks

Done = Callable[[Reply | PyconsulError], None]


class DnsRequest(msgspec.Struct, array_like=True, frozen=True):
    """A DNS question with its context. Client agents send it to servers.

    ``domain``: as the question spells it; "" for names below ``arpa``. ``settings``: of the agent that received it.
    ``secret``, ``node``: the token and the node of a client agent that forwards it. ``client``: the client's address or
    subnet. ``most``: the maximum number of answers needed.
    """

    name: str
    type: int
    domain: str
    settings: DnsSettings
    secret: str = ""
    client: str = ""
    node: str = ""
    most: int = 4096


class _TokenNotCachedError(Exception):
    """The token of a prepared query has to be fetched first."""

    def __init__(self, ask: Callable[[Callable[[PyconsulError | None], None]], None]) -> None:
        super().__init__()
        self.ask = ask


class DnsBackend(Protocol):
    def version_of_nodes(self, settings: DnsSettings) -> Hashable | None:
        """A cache version that changes with any node and with ACLs. None: answers cannot be served from a cache."""

    def ask(self, request: DnsRequest, done: Done) -> None:
        """Calls ``done`` once, perhaps at once."""


class LocalDnsBackend:
    """Answers from this server's state. ``node``: its own node.

    ``see`` returns the store filtered for a token's secret, and may raise PyconsulError. ``default``: the secret for
    questions without one. ``learn``: fetches a remote token, as for a ``Resolver``.
    """

    def __init__(
        self,
        consensus: ConsensusApi,
        datacenter: str,
        clock: Clock,
        random: Random,
        node: str = "",
        see: Callable[[str], Store] | None = None,
        default: Callable[[], str] = str,
        prefetch: Prefetch | None = None,
        others: RemoteDatacenters | None = None,
    ) -> None:
        self._consensus = consensus
        self._node = node
        self._filtered_store = see or (lambda secret: consensus.store)
        self._default = default
        self._fetch_token: Prefetch = prefetch or (lambda secret: None)
        self._datacenter = datacenter
        self._clock = clock
        self._random = random
        self._services = InstanceCache()
        self._remote = others
        self._tasks = Tasks()

    def version_of_nodes(self, settings: DnsSettings) -> Hashable | None:
        secret = self._default()
        if not self._is_fresh_enough(settings) or self._fetch_token(secret) is not None:
            return None
        try:
            viewer = self._filtered_store(secret).viewer
        except PyconsulError:
            return None
        store = self._consensus.store
        return store.epoch, store.catalog.nodes_index, viewer

    def _is_fresh_enough(self, settings: DnsSettings) -> bool:
        """Whether this server may answer without contacting the leader."""
        meta = self._consensus.read_now(ReadMode.STALE if settings.allow_stale else ReadMode.DEFAULT)
        return meta is not None and meta.last_contact_ms <= settings.max_stale * 1000

    def ask(self, request: DnsRequest, done: Done) -> None:
        ask = self._fetch_token(self._secret(request))
        if ask is None:
            self._ask(request, done)
        else:
            ask(lambda error: self._ask(request, done) if error is None else done(error))

    def _ask(self, request: DnsRequest, done: Done) -> None:
        if self._is_fresh_enough(request.settings):
            self._answer(request, done, IncrementalSearches())
            return

        def allowed(result: ReadMeta | PyconsulError) -> None:
            if isinstance(result, PyconsulError):
                done(result)
            else:
                self._answer(request, done, IncrementalSearches())

        self._consensus.read_then(ReadMode.DEFAULT, allowed)

    def _answer(self, request: DnsRequest, done: Done, searches: IncrementalSearches) -> None:
        try:
            reply = self._reply(request, searches)
        except SearchPending as search:
            self._run_steps(search.steps, lambda: self._answer(request, done, searches))
        except _TokenNotCachedError as missing:
            missing.ask(lambda error: self._answer(request, done, searches) if error is None else done(error))
        except RemoteDatacenterError as error:
            others, wanted = self._remote, error.wanted
            if others is None or not others.knows(wanted.datacenter):
                done(error.missing)
            else:
                self._tasks.start(
                    self._answer_from_remote(request, _remote_lookup(others, wanted, self._secret(request)), done)
                )
        except FailoverNeededError as error:
            assert self._remote is not None
            failing_over = self._remote.fail_over(error.query, self._secret(request), request.most)
            self._tasks.start(self._answer_from_remote(request, failing_over, done))
        else:
            done(reply)

    def _secret(self, request: DnsRequest) -> str:
        return request.secret or self._default()

    async def _answer_from_remote(
        self, request: DnsRequest, search: Awaitable[RemoteResult | None], done: Done
    ) -> None:
        """Answers with the result from a remote datacenter."""
        try:
            found = await search
        except PyconsulError as error:
            done(error)
            return
        if found is None:
            found = RemoteResult([], self._datacenter)
        only_passing = request.settings.only_passing
        found = found._replace(instances=[each for each in found.instances if is_healthy(each.checks, only_passing)])
        zone = Zone(
            RemoteCatalog(found),
            request.settings,
            found.datacenter,
            request.domain,
            self._random,
            self._clock.wall(),
            Lookups(
                lambda wanted: found.instances, lambda name: QueryResult(found.instances, found.service, found.ttl)
            ),
            request.most,
        )
        # Not cacheable: a remote change would not invalidate it.
        done(msgspec.structs.replace(zone.answer_remote(request.name, request.type), is_of_node=False))

    def _run_steps(self, steps: Iterator[bytes], then: Callable[[], None]) -> None:
        """Runs one step per iteration of the event loop."""
        loop = asyncio.get_running_loop()
        if next(steps, None) is None:
            loop.call_soon(then)
        else:
            loop.call_soon(self._run_steps, steps, then)

    def _reply(self, request: DnsRequest, searches: IncrementalSearches) -> Reply | PyconsulError:
        domain = request.domain or request.settings.domain
        secret = self._secret(request)
        try:
            store = self._filtered_store(secret)
            zone = Zone(
                store.catalog,
                request.settings,
                self._datacenter,
                domain,
                self._random,
                self._clock.wall(),
                Lookups(
                    lambda wanted: self._services.healthy(store, wanted, request.settings.only_passing, searches),
                    lambda name: self._execute(name, request, secret, searches),
                ),
                request.most,
            )
            return zone.answer(request.name, request.type) if request.domain else zone.reverse(request.name)
        except PyconsulError as error:
            return error

    def _execute(
        self, name: str, request: DnsRequest, secret: str, searches: IncrementalSearches
    ) -> QueryResult | None:
        """Executes a prepared query; None if there is none of this name."""
        query = self._consensus.store.prepared_queries.resolve(name)
        if query is None:
            return None
        if query.token and query.token not in searches.learned:
            searches.learned.add(query.token)
            if (ask := self._fetch_token(query.token)) is not None:
                raise _TokenNotCachedError(ask)
        asker = QuerySource(request.node or self._node, request.client)
        catalog, service = self._filtered_store(query.token or secret).catalog, query.service
        _, found = searches.search(
            name,
            None,
            lambda: candidates(catalog, service),
            lambda part: matching_instances(catalog, service, part),
            lambda found: sort_instances(catalog, service, asker, self._random.random, found),
        )
        failover = service.failover
        if not found and self._remote is not None and failover != NO_FAILOVER:
            raise FailoverNeededError(query)
        return QueryResult(found, service.service, query.dns.ttl)


NO_FAILOVER = Failover()


class RemoteCatalog:
    """Stands in for the catalog of a remote datacenter, with only the nodes that it returned."""

    def __init__(self, found: RemoteResult) -> None:
        self._found = found

    def node(self, name: str) -> Node | None:
        return next((each.node for each in self._found.instances if each.node.node.lower() == name.lower()), None)

    def instances(self, name: str) -> list[Service]:
        return []

    def nodes_at(self, address: str) -> list[Node]:
        return []

    def services_at(self, address: str) -> list[Service]:
        return []


def _remote_lookup(others: RemoteDatacenters, wanted: ParsedName, secret: str) -> Awaitable[RemoteResult]:
    if wanted.kind == NODE:
        return others.node(wanted.datacenter, wanted.name, secret)
    if wanted.kind == QUERY:
        return others.execute(wanted.datacenter, wanted.name, secret)
    return others.service(wanted.datacenter, wanted.name, wanted.tag, wanted.kind == CONNECT, secret)
