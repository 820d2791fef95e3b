"""``merge-central-config``: merges config entries into the registrations of proxies and gateways.

See docs/reference/http/catalog.md, "Parameters of catalog reads".
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Any

import msgspec

from pyconsul.api.blocking import Wake, WatchHandle
from pyconsul.api.body_format import Forms
from pyconsul.api.call import Call
from pyconsul.api.catalog.encoded_lists import Find, Rows, RowsOn
from pyconsul.api.catalog.queries import CatalogQuery, WatchSet, records_query
from pyconsul.mesh.lookup import Fields
from pyconsul.mesh.resolved_config import TRANSPARENT, ProxyRequest, ResolvedConfig, Upstream, resolve_config
from pyconsul.model.catalog import Service
from pyconsul.model.config_fields import whole
from pyconsul.model.proxy import NO_PROXY, PROXY, in_order
from pyconsul.state.catalog import CONNECT_PROXY
from pyconsul.state.config_entries import CONFIG
from pyconsul.state.store import Store

Index = Callable[[Store], int]
Watch = Callable[[Store, Wake], WatchHandle]

SETTINGS = ("Mode", "MutualTLSMode", "MeshGateway", "Expose", "TransparentProxy", "AccessLogs")
_EXTENSION = ("Name", "Required", "Arguments")


def is_merged(call: Call) -> bool:
    return "merge-central-config" in call.query


def instances_query(
    call: Call,
    *,
    index: Index,
    watch: Watch,
    rows: Rows,
    find: Find,
    forms: Forms,
    rows_on: RowsOn | None,
    service: str | None,
) -> CatalogQuery:
    """Builds a ``records_query`` for service instances that supports ``?merge-central-config``.

    Each record must have a ``service`` field. If the parameter is given, changes to config entries also wake the query.
    Otherwise, the response of a query with ``rows_on`` is cached.
    """
    if not is_merged(call):
        return records_query(
            call,
            index=index,
            watch=watch,
            rows=rows,
            find=find,
            forms=forms,
            rows_on=rows_on,
            caches_body=rows_on is not None,
            service=service,
        )

    def found(store: Store, some: Sequence[Any]) -> Iterable[Any]:
        return (
            each._replace(service=merge_central_config(call.api.consensus.store, each.service))
            for each in find(store, some)
        )

    index, watch = with_entries(index, watch)
    return records_query(call, index=index, watch=watch, rows=rows, find=found, forms=forms, service=service)


def with_entries(index: Index, watch: Watch) -> tuple[Index, Watch]:
    """Wraps a query's index and watch functions so that they also cover changes to config entries."""

    def watch_both(store: Store, wake: Wake) -> WatchHandle:
        both = WatchSet(wake)
        both.add(watch(store, both.fire))
        both.add(store.watches.table(CONFIG, both.fire))
        return both

    return lambda store: max(index(store), store.config_entries.index), watch_both


def merge_central_config(store: Store, service: Service) -> Service:
    """Returns a proxy or gateway with the settings of config entries merged in. Other services are unchanged.

    The registration takes precedence over service-defaults, which take precedence over proxy-defaults.
    """
    if not service.kind:
        return service
    proxy = dict(service.proxy or {})
    is_sidecar = service.kind == CONNECT_PROXY
    upstreams = [dict(upstream) for upstream in proxy.get("Upstreams") or ()]
    request = ProxyRequest(
        proxy.get("DestinationServiceName", "") if is_sidecar else service.service,
        proxy.get("Mode", ""),
        proxy.get("MeshGateway"),
        [_id_of(upstream) for upstream in upstreams if _is_service(upstream)] if is_sidecar else (),
    )
    found = resolve_config(store.config_entries.fields, request)
    defaults = {name: found.fields[name] for name in SETTINGS if name in found.fields}
    config = _with_defaults(proxy.get("Config") or {}, found.config)
    proxy = _with_defaults(proxy, defaults) | ({"Config": dict(sorted(config.items()))} if config else {})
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
    return msgspec.structs.replace(service, proxy=in_order(PROXY, NO_PROXY | proxy) if proxy else None)


def _extensions(found: ResolvedConfig) -> list[Fields]:
    extensions: list[Fields] = found.fields.get("EnvoyExtensions", [])
    return extensions


def _is_service(upstream: Fields) -> bool:
    return upstream.get("DestinationType", "") in ("", "service")


def _id_of(upstream: Fields) -> Upstream:
    return Upstream(upstream.get("DestinationName", ""), upstream.get("DestinationPeer", ""))


def _merge_upstream(upstream: Fields, config: Fields) -> None:
    """Merges the settings from config entries into a proxy's upstream, in place.

    The mesh gateway mode goes into its own field instead of ``Config``. The protocol is not merged if the upstream is a
    cluster peer's service.
    """
    own, gateway = upstream.get("Config") or {}, config.get("mesh_gateway", {})
    excluded = ("mesh_gateway", "protocol") if upstream.get("DestinationPeer") else ("mesh_gateway",)
    merged_ = _with_defaults(own, {name: value for name, value in config.items() if name not in excluded})
    if merged_:
        upstream["Config"] = dict(sorted(merged_.items()))
    if gateway.get("Mode") and not (upstream.get("MeshGateway") or {}).get("Mode"):
        upstream["MeshGateway"] = gateway


def _implied(upstream: Upstream, config: Fields) -> Fields:
    """Builds an upstream that config entries define, but that the proxy's registration does not list."""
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


def _with_defaults(own: Fields, defaults: Fields) -> Fields:
    """Returns a deep merge of two dicts, in which values that are missing or empty in ``own`` come from defaults."""
    found = dict(own)
    for name, value in defaults.items():
        given = found.get(name)
        if isinstance(given, dict) and isinstance(value, dict):
            found[name] = _with_defaults(given, value)
        elif not given:
            found[name] = value
    return found
