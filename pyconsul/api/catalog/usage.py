"""``/v1/operator/usage``: counts the nodes, services and instances of a datacenter, as Consul 1.16 does."""

from collections import Counter
from collections.abc import Coroutine, Sequence
from typing import Any

from pyconsul.api.call import Call
from pyconsul.api.catalog.queries import watch_tables
from pyconsul.api.chunked_json import Chunks, chunked_response
from pyconsul.api.endpoint import BlockingRead, Route
from pyconsul.api.forwarding import OPERATOR
from pyconsul.api.schemas import ANY_OBJECT
from pyconsul.api.state_query import read_info
from pyconsul.codec import json
from pyconsul.mesh.service_kinds import PROXIES
from pyconsul.model.catalog import CONSUL_SERVICE, Service
from pyconsul.net.http.response import Response, json_response
from pyconsul.server.backend import ReadMeta, ReadMode
from pyconsul.state.store import Store
from pyconsul.system.time_slices import in_batches

NATIVE = "connect-native"


class UsageQuery:
    """A query that counts nodes, services and instances.

    An instance counts as billable unless it is a proxy, a gateway, or the ``consul`` service of a server.
    """

    __slots__ = ("_datacenter", "_mode")

    watch = staticmethod(watch_tables("nodes", "services"))

    def __init__(self, datacenter: str, mode: ReadMode) -> None:
        self._datacenter = datacenter
        self._mode = mode

    def index(self, store: Store) -> int:
        return max(store.catalog.nodes_index, store.catalog.services_index)

    def respond(self, store: Store, meta: ReadMeta) -> Response | Coroutine[Any, Any, Response]:
        info = read_info(self.index(store), meta, self._mode)
        return chunked_response(self._counted(store, meta), info)

    def _counted(self, store: Store, meta: ReadMeta) -> Chunks:
        index, counts = self.index(store), Counts()
        yield from in_batches(store.catalog.services(), counts.add)
        usage = {
            "Usage": {self._datacenter: {**counts.serialize(), "Nodes": len(store.catalog.node_table)}},
            "Index": index,
            "LastContact": meta.last_contact_ms * 1_000_000,
            "KnownLeader": meta.known_leader,
            "ConsistencyLevel": self._mode.value,
            "NotModified": False,
            "Backend": 0,
            "ResultsFilteredByACLs": False,
        }
        yield json.encode(usage)


class GlobalUsageQuery(UsageQuery):
    """A query that collects the usage counts of all datacenters."""

    __slots__ = ("_call",)

    def __init__(self, call: Call) -> None:
        super().__init__(call.api.backend.datacenter, call.options.mode)
        self._call = call

    def respond(self, store: Store, meta: ReadMeta) -> Response | Coroutine[Any, Any, Response]:
        return self._of_all(store, meta)

    async def _of_all(self, store: Store, meta: ReadMeta) -> Response:
        api, parts = self._call.api, list[bytes]()
        for part in self._counted(store, meta):
            parts.append(part)
            await self._call.caller.time_slices.next()
        found = json.decode(b"".join(parts))
        found["Usage"] |= await api.server.remote_datacenters.usage(self._call.effective_token)
        return json_response(found, info=read_info(self.index(store), meta, self._mode))


def usage(call: Call) -> UsageQuery:
    if "global" in call.query:
        return GlobalUsageQuery(call)
    return UsageQuery(call.api.backend.datacenter, call.options.mode)


class Counts:
    """A counter of services, and of their instances by kind."""

    def __init__(self) -> None:
        self._all = self._billable = 0
        self._names: set[str] = set()
        self._mesh: Counter[str] = Counter(dict.fromkeys((NATIVE, *PROXIES), 0))

    def add(self, services: Sequence[Service]) -> None:
        self._all += len(services)
        for service in services:
            self._names.add(service.service.lower())
            self._billable += service.service != CONSUL_SERVICE and service.kind not in PROXIES
            kind = _mesh_kind(service)
            if kind:
                self._mesh[kind] += 1

    def serialize(self) -> dict[str, Any]:
        return {
            "Services": len(self._names),
            "ServiceInstances": self._all,
            "ConnectServiceInstances": dict(sorted(self._mesh.items())),
            "BillableServiceInstances": self._billable,
        }


def _mesh_kind(service: Service) -> str:
    if service.kind in PROXIES:
        return service.kind
    return NATIVE if (service.connect or {}).get("Native") is True else ""


ROUTES = (
    Route(
        "/v1/operator/usage",
        GET=BlockingRead(
            usage,
            "Numbers of nodes, services and instances",
            "operator:read",
            "global",
            ANY_OBJECT,
            namespaced=True,
            forwarding=OPERATOR,
        ),
    ),
)
