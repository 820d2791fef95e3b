"""Fills in the defaults for a sidecar proxy that is registered with its service (``Connect.SidecarService``).

See docs/reference/http/agent.md, "Services of the agent".
"""

from collections.abc import Mapping
from typing import Any

from pyconsul.codec.duration import SECOND
from pyconsul.codec.host_port import join_host_port
from pyconsul.errors import CallerError
from pyconsul.local.state import SIDECAR_SUFFIX
from pyconsul.mesh.service_kinds import LOCALHOST
from pyconsul.model.catalog import Service
from pyconsul.model.proxy import NO_PROXY
from pyconsul.state.catalog import CONNECT_PROXY


def sidecar_fields(
    given: dict[str, Any], service: Service, ports: Mapping[str, int], assignable: range
) -> dict[str, Any]:
    """Completes the ``given`` sidecar definition with defaults from ``service``, and returns its AGENT_SERVICE fields.

    ``ports`` holds the ports of the agent's services by service ID. A sidecar without a port is assigned one from
    ``assignable``. Raises CallerError if none can be assigned.
    """
    id_ = service.id + SIDECAR_SUFFIX
    defaults = {
        "kind": CONNECT_PROXY,
        "service": service.service + SIDECAR_SUFFIX,
        "tags": service.tags,
        "meta": service.meta,
        "address": service.address,
    }
    fields: dict[str, Any] = {**defaults, **{name: value for name, value in given.items() if value}}
    fields |= {"id": id_, "is_sidecar": True}
    if fields.get("port", 0) < 1:
        fields["port"] = _port(id_, ports, assignable)
    proxy = given.get("proxy", NO_PROXY)
    fields["proxy"] = {
        "DestinationServiceName": service.service,
        "DestinationServiceID": service.id,
        **_local_service(proxy, service),
        **proxy,
    }
    if not given.get("check") and not given.get("checks"):
        fields["checks"] = [
            {
                "name": "Connect Sidecar Listening",
                "tcp": join_host_port(
                    fields["address"] or fields["proxy"].get("LocalServiceAddress", LOCALHOST), fields["port"]
                ),
                "interval_ns": 10 * SECOND,
            },
            {"name": f"Connect Sidecar Aliasing {service.id}", "alias_service": service.id},
        ]
    return fields


def _local_service(proxy: dict[str, Any], service: Service) -> dict[str, Any]:
    """Returns the default ``LocalService…`` fields, which tell a proxy how to reach its service.

    The result is empty if the proxy's definition has a socket path, or both an address and a port.
    """
    if "LocalServiceSocketPath" in proxy or {"LocalServiceAddress", "LocalServicePort"} <= proxy.keys():
        return {}
    if service.socket_path:
        return {"LocalServiceSocketPath": service.socket_path}
    return {"LocalServiceAddress": LOCALHOST} | ({"LocalServicePort": service.port} if service.port else {})


def _port(id_: str, ports: Mapping[str, int], assignable: range) -> int:
    """Assigns a port to a sidecar: its current port if that is in ``assignable``, or else the lowest free one."""
    if not assignable:
        raise CallerError("no port provided for sidecar_service and auto-assignment disabled in config", 500)
    if ports.get(id_, 0) in assignable:
        return ports[id_]
    taken = set(ports.values())
    port = next((port for port in assignable if port not in taken), None)
    if port is None:
        raise CallerError(f"No port left for a sidecar between {assignable[0]} and {assignable[-1]}: give it one", 500)
    return port
