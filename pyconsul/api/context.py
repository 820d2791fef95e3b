"""What all handlers share: the backend, the configuration, recent events."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Protocol

import msgspec

from pyconsul.acl.resolver import ResolvedToken, Resolver
from pyconsul.api.cache.cached import ResponseCache, SeenRequests
from pyconsul.api.history_queue import HistoryQueue
from pyconsul.api.limits import OTHER_BODY_MAX
from pyconsul.api.load_meter import LoadMeter
from pyconsul.api.request_limits import RequestLimits
from pyconsul.api.shared_results import SharedResults
from pyconsul.api.timeouts import Timeouts
from pyconsul.api.warnings import WarnOnce
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import NoPathError
from pyconsul.local.agent_tokens import AgentTokenStore
from pyconsul.local.events import EventBuffer
from pyconsul.local.leaf_certificates import LeafCertificateCache
from pyconsul.local.services import LocalServices
from pyconsul.logs.agent_log import AgentLog
from pyconsul.model.top import TopOptions, TopReport
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Answer, Response
from pyconsul.server.backend import Backend, RemoteDatacenters
from pyconsul.state.cache import Cache
from pyconsul.state.own_data import is_blank, is_unconfirmed, primary_of
from pyconsul.system.clock import Clock, Random
from pyconsul.telemetry.metrics import Metrics
from pyconsul.telemetry.names import BLOCKING_EVALUATED, BLOCKING_WOKEN

AsyncStep = Callable[[Callable[[Any], None]], None]
"""An asynchronous step. It calls its argument with the result, or with an error."""


CACHE_BYTES_MAX = 32 * 1024 * 1024


class CachedBody(msgspec.Struct, frozen=True, gc=False):
    """An encoded response body. ``filtered_by_acls``: the ACL filter removed results."""

    index: int
    body: bytes
    filtered_by_acls: bool = False


class AgentBackend(Backend, Protocol):
    """The backend, together with the agent's own services and checks."""

    @property
    def local(self) -> LocalServices: ...

    @property
    def certificates(self) -> LeafCertificateCache: ...


class Api:
    """The context that every handler gets. An agent has one, for local and forwarded requests alike.

    A reload may replace ``config`` at any time. ``ui_handler`` serves the web UI: it gets a request and what follows
    ``ui_path`` in its path. ``ui_path`` begins and ends with a slash.
    """

    def __init__(
        self,
        backend: AgentBackend,
        config: RuntimeConfig,
        events: EventBuffer,
        clock: Clock,
        random: Random,
        metrics: Metrics | None = None,
    ) -> None:
        self.backend = backend
        self.consensus = backend.consensus
        self.local = backend.local
        self.config = config
        self.other_body_max = OTHER_BODY_MAX
        self.events = events
        self.clock = clock
        self.random = random
        self.metrics = metrics or Metrics()
        self.blocked = 0
        """The number of blocking queries that are waiting."""
        self.woken = self.metrics.count(BLOCKING_WOKEN)
        self.evaluated = self.metrics.count(BLOCKING_EVALUATED)
        self.cache: Cache[CachedBody] = Cache(CACHE_BYTES_MAX)
        """Encoded lists, cached until their data changes."""
        self.shared_results = SharedResults(clock)
        self.timeouts = Timeouts()
        self.seen_requests = SeenRequests()
        self.wildcard_warnings = WarnOnce("the wildcards of ingress gateways")
        self.service_warnings = WarnOnce("services that need unsupported features or share a check ID")
        """Once, because agents send a service again with each change of its checks."""
        self.response_cache = ResponseCache(clock)
        self.request_limits = RequestLimits(clock, self.metrics, lambda: backend.consensus.is_leader)
        self.meter = LoadMeter()
        self.meter.buffers["response-cache"] = lambda: self.cache.size + self.shared_results.size
        self.measure_server: Callable[[str, str, TopOptions], Awaitable[TopReport]] | None = None
        """Has the server at this address measure its load, for this token; None in a client agent."""
        self.resolver: Resolver | None = None
        """Resolves ACL tokens; None while ACLs are disabled."""
        self.leader_resolver: Resolver | None = None
        """At a server: resolves tokens at the leader, for the metrics while ``resolver`` is out of service."""
        self.audit_headers: dict[tuple[ResolvedToken, str, str], bytes] = {}
        """Cache of encoded audit headers (keys/audit.py)."""
        self.history_queue = HistoryQueue()
        self.tokens = AgentTokenStore()
        """The agent's own tokens."""
        self.logs: AgentLog | None = None
        """The agent's log, for ``/v1/agent/monitor``; None in a server without one."""
        self.forward_dc: Callable[[Any, str], Answer] | None = None
        """Forwards a call to a remote datacenter; None without WAN federation."""
        self.remote_datacenters: RemoteDatacenters | None = None
        """Queries remote datacenters, for failover, the keyring and usage."""
        self.subscribe: Callable[..., Any] | None = None
        """``Publisher.subscribe``; None in a client agent."""
        self.ui_handler: Callable[[Request, bytes], Response] | None = None
        self.ui_path = b"/ui/"

    @property
    def primary(self) -> str:
        """The primary datacenter, which owns ACLs and config entries; empty if it is this one."""
        return primary_of(self.config, self.consensus.store)

    @property
    def is_primary_unknown(self) -> bool:
        """Whether ``primary`` may change when this server has caught up with the leader."""
        return self.config.server and is_unconfirmed(self.config) and is_blank(self.consensus.store)

    @property
    def primary_of_tokens(self) -> str:
        """Like ``primary``, but empty with token replication: then this datacenter has copies, and local tokens."""
        return "" if self.config.acl.enable_token_replication else self.primary

    def forward(self, call: Any, datacenter: str) -> Answer:
        """Forwards the call to a remote datacenter. Raises CallerError (500) if that is unknown."""
        if self.forward_dc is None:
            raise NoPathError
        return self.forward_dc(call, datacenter)
