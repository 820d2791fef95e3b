"""Serves ``ConfigEntry.ResolveServiceConfig``, which gives an agent the central configuration for a service's proxy.

It is an internal endpoint, so that it supports blocking queries; HTTP has no path for it.
"""

from __future__ import annotations

from pyconsul.api.call import Call
from pyconsul.api.catalog.queries import CatalogQuery, watch_tables
from pyconsul.api.endpoint import BlockingRead, Route
from pyconsul.api.guards import argument
from pyconsul.codec import json
from pyconsul.mesh.resolved_config import ProxyRequest, Upstream, resolve_config
from pyconsul.rpc.wire.argument import Argument
from pyconsul.state.config_entries import CONFIG
from pyconsul.state.store import Store


def resolve_service_config(call: Call) -> CatalogQuery:
    """Resolves the central config for a service's proxy.

    Only the permission for the service itself is checked; the config entries are not filtered by ACLs.
    """
    mode, gateway, upstreams = json.decode(call.body or b"")
    asking = ProxyRequest(call.argument_text, mode, {"Mode": gateway}, [Upstream(*each) for each in upstreams])

    def body(store: Store) -> bytes:
        fields, config, configs = resolve_config(call.api.consensus.store.config_entries.fields, asking)
        upstream_configs = [
            {"Upstream": {"ServiceName": {"Name": name}, "Peer": peer}, "Config": config_}
            for (name, peer), config_ in configs.items()
        ]
        return json.encode({**fields, "ProxyConfig": config or None, "UpstreamConfigs": upstream_configs or None})

    return CatalogQuery(call.options.mode, lambda store: store.config_entries.index, watch_tables(CONFIG), body)


def about(given: Argument) -> tuple[str, str, list[tuple[str, str]]]:
    """Builds the endpoint's request body from a call: the proxy's mode, its mesh gateway mode, and its upstreams.

    Raises DecodeError.
    """
    upstreams = [
        (each.part("ServiceName").text("Name"), each.text("Peer")) for each in given.parts("UpstreamServiceNames")
    ]
    return given.text("Mode"), given.part("MeshGateway").text("Mode"), upstreams


PATH = "/resolved-config/{service}"
ROUTE = Route(
    PATH,
    GET=BlockingRead(
        resolve_service_config, "What config entries say of a service", "service:read", "", resource=argument
    ),
)
