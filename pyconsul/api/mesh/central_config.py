"""``merge-central-config``: proxies and gateways, with what config entries say of them.

HTTP reference, "Parameters of reads".
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

import msgspec

from pyconsul.api.call import Call
from pyconsul.api.catalog.reads import AnyOf, CatalogRead, read_records
from pyconsul.api.mesh.lookup import Fields, find_in
from pyconsul.api.mesh.resolved_config import TRANSPARENT, Asking, Resolved, Upstream, resolved
from pyconsul.api.waiting import Wake, Watched
from pyconsul.model.catalog import Service
from pyconsul.model.config_fields import whole
from pyconsul.model.proxy import PROXY, in_order
from pyconsul.state.catalog import CONNECT_PROXY
from pyconsul.state.config_entries import CONFIG
from pyconsul.state.store import Store

Index = Callable[[Store], int]
Watch = Callable[[Store, Wake], Watched]

SETTINGS = ("Mode", "MutualTLSMode", "MeshGateway", "Expose", "TransparentProxy", "AccessLogs")
_EXTENSION = ("Name", "Required", "Arguments")


def is_merged(call: Call) -> bool:
    return "merge-central-config" in call.query


def read_of_instances(
    call: Call,
    *,
    index: Index,
    watch: Watch,
    rows: Callable[[Store], Sequence[Any]],
    find: Callable[[Store, Sequence[Any]], Iterable[Any]],
    show: Callable[[Any], Any],
    version: Callable[[Store], int] | None,
) -> CatalogRead:
    """As ``read_records``, of records with a ``service``. If config entries count, it also changes with them."""
    if not is_merged(call):
        return read_records(call, index=index, watch=watch, rows=rows, find=find, show=show, version=version)

    def found(store: Store, some: Sequence[Any]) -> Iterable[Any]:
        return (each._replace(service=merged(call.api.consensus.store, each.service)) for each in find(store, some))

    index, watch = with_entries(index, watch)
    return read_records(call, index=index, watch=watch, rows=rows, find=found, show=show)


def with_entries(index: Index, watch: Watch) -> tuple[Index, Watch]:
    """The same, moved by config entries, too."""

    def watch_both(store: Store, wake: Wake) -> Watched:
        both = AnyOf(wake)
        both.add(watch(store, both.fire))
        both.add(store.watches.table(CONFIG, both.fire))
        return both

    return lambda store: max(index(store), store.config_entries.index), watch_both


def merged(store: Store, service: Service) -> Service:
    """What the registration itself says counts, then the service's defaults, then those of all proxies."""
    if not service.kind:
        return service
    proxy = dict(service.proxy or {})
    is_sidecar = service.kind == CONNECT_PROXY
    upstreams = [dict(upstream) for upstream in proxy.get("Upstreams") or ()]
    asking = Asking(
        proxy.get("DestinationServiceName", "") if is_sidecar else service.service,
        proxy.get("Mode", ""),
        proxy.get("MeshGateway"),
        [_id_of(upstream) for upstream in upstreams if _is_service(upstream)] if is_sidecar else (),
    )
    found = resolved(find_in(store.config_entries), asking)
    defaults = {name: found.fields[name] for name in SETTINGS if name in found.fields}
    config = _filled(proxy.get("Config") or {}, found.config)
    proxy = _filled(proxy, defaults) | ({"Config": dict(sorted(config.items()))} if config else {})
    extensions = [
        whole("Extension", {name: each[name] for name in _EXTENSION if name in each}) for each in _extensions(found)
    ]
    for upstream in filter(_is_service, upstreams):
        _merge_upstream(upstream, found.upstreams.get(_id_of(upstream), {}))
    if proxy.get("Mode") == TRANSPARENT:
        named = {_id_of(upstream) for upstream in upstreams if _is_service(upstream)}
        upstreams += [_implied(each, config) for each, config in found.upstreams.items() if each not in named]
    proxy.pop("EnvoyExtensions", None)
    proxy |= {name: each for name, each in (("EnvoyExtensions", extensions), ("Upstreams", upstreams)) if each}
    return msgspec.structs.replace(service, proxy=in_order(PROXY, proxy) or None)


def _extensions(found: Resolved) -> list[Fields]:
    extensions: list[Fields] = found.fields.get("EnvoyExtensions", [])
    return extensions


def _is_service(upstream: Fields) -> bool:
    return upstream.get("DestinationType", "") in ("", "service")


def _id_of(upstream: Fields) -> Upstream:
    return Upstream(upstream.get("DestinationName", ""), upstream.get("DestinationPeer", ""))


def _merge_upstream(upstream: Fields, config: Fields) -> None:
    """The gateway's mode has a place of its own, and a peer knows its protocol best."""
    own, gateway = upstream.get("Config") or {}, config.get("mesh_gateway", {})
    left_out = ("mesh_gateway", "protocol") if upstream.get("DestinationPeer") else ("mesh_gateway",)
    merged_ = _filled(own, {name: value for name, value in config.items() if name not in left_out})
    if merged_:
        upstream["Config"] = dict(sorted(merged_.items()))
    if gateway.get("Mode") and not (upstream.get("MeshGateway") or {}).get("Mode"):
        upstream["MeshGateway"] = gateway


def _implied(upstream: Upstream, config: Fields) -> Fields:
    """One that only config entries name."""
    peer = {"DestinationPeer": upstream.peer} if upstream.peer else {}
    return {
        "DestinationType": "",
        "DestinationNamespace": "default",
        "DestinationPartition": "default",
        **peer,
        "DestinationName": upstream.name,
        "Datacenter": "",
        "Config": dict(sorted(config.items())),
        "MeshGateway": config.get("mesh_gateway", {}),
        "CentrallyConfigured": True,
    }


def _filled(own: Fields, defaults: Fields) -> Fields:
    """What is missing or empty is taken from the defaults, at every depth."""
    found = dict(own)
    for name, value in defaults.items():
        given = found.get(name)
        if isinstance(given, dict) and isinstance(value, dict):
            found[name] = _filled(given, value)
        elif not given:
            found[name] = value
    return found
