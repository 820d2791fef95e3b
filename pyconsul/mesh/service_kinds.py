"""Validates service registrations according to their kind, such as a proxy or a gateway.

The kinds are in docs/reference/http/catalog.md, "Kinds of services". Each rule stands here with its error message.
"""

from collections.abc import Iterator, Sequence
from typing import Any

from pyconsul.codec.host_port import join_host_port
from pyconsul.codec.quote import quote
from pyconsul.model.catalog import Service
from pyconsul.state.catalog import CONNECT_PROXY

GATEWAYS = {"mesh-gateway": True, "terminating-gateway": True, "ingress-gateway": False, "api-gateway": False}
"""The kinds of gateways, and whether each needs a port."""
PROXIES = (CONNECT_PROXY, *GATEWAYS)
NOT_FOR_GATEWAYS = (
    "DestinationServiceName",
    "DestinationServiceID",
    "LocalServiceAddress",
    "LocalServicePort",
    "LocalServiceSocketPath",
    "Upstreams",
)
LOCALHOST = "127.0.0.1"

_SOCKET_DIR = "envoy_hcp_metrics_bind_socket_dir"
_SOCKET_DIR_BYTES_MAX = 70
_SAME_UPSTREAM = (
    ("type", "DestinationType"),
    ("name", "DestinationName"),
    ("partition", "DestinationPartition"),
    ("namespace", "DestinationNamespace"),
    ("peer", "DestinationPeer"),
    ("datacenter", "Datacenter"),
)
"""The fields that identify an upstream, with their names in the error message."""

Rule = tuple[object, str]
"""An evaluated validation rule: a value that is true if the rule is violated, and the error message."""


def kind_errors(service: Service, sidecar: dict[str, Any] | None = None) -> str:
    """Validates a service against the rules of its kind, and returns the errors as one string, empty if it is valid.

    The errors are in Consul's order and formatted like Go's multierror. Only the first error of each upstream is
    included. ``sidecar`` is the definition in ``Connect.SidecarService``, as fields of AGENT_SERVICE.
    """
    kind, proxy, nested = service.kind, service.proxy or {}, sidecar or {}
    unreachable = not service.port and not service.socket_path
    errors = []
    if kind == CONNECT_PROXY:
        destination = proxy.get("DestinationServiceName", "")
        errors += _broken(
            (unreachable, "Port or SocketPath must be set for a connect-proxy"),
            (not destination.strip(), "Proxy.DestinationServiceName must be non-empty for Connect proxy services"),
            (destination == "*", "Proxy.DestinationServiceName must not be a wildcard for Connect proxy services"),
            (service.connect, "A Proxy cannot also be Connect Native, only typical services"),
        )
        errors += [f"Proxy.{error}" for error in socket_dir_errors(proxy.get("Config"))]
        errors += _upstream_errors(proxy.get("Upstreams") or ())
        errors += _path_errors((proxy.get("Expose") or {}).get("Paths") or ())
    elif kind in GATEWAYS:
        errors += _broken(
            (GATEWAYS[kind] and not service.port, f"Port must be non-zero for a {kind}"),
            (sidecar is not None, f"A {kind} cannot have a sidecar service defined"),
            *(
                (proxy.get(name), f"The Proxy.{name} configuration is invalid for a {kind}")
                for name in NOT_FOR_GATEWAYS
            ),
        )
    errors += _broken(
        (nested.get("id"), "A SidecarService cannot specify an ID as this is managed by the agent"),
        (sidecar_of(nested) is not None, "A SidecarService cannot have a nested SidecarService"),
        (service.connect and unreachable, "Port or SocketPath must be set for a Connect native service."),
    )
    return error_list(errors)


def socket_dir_errors(config: dict[str, Any] | None) -> Iterator[str]:
    """Yields an error if the directory for metrics sockets in a proxy config has too long a path.

    Envoy creates Unix sockets in this directory, and their paths must be short.
    """
    folder = (config or {}).get(_SOCKET_DIR)
    length = len(folder.encode("utf-8", "surrogatepass")) if isinstance(folder, str) else 0
    if length > _SOCKET_DIR_BYTES_MAX:
        yield f"Config: {_SOCKET_DIR} length {length} exceeds max {_SOCKET_DIR_BYTES_MAX}"


def sidecar_of(given: dict[str, Any]) -> dict[str, Any] | None:
    """Returns the sidecar definition nested in a service definition, or None. Both have the fields of AGENT_SERVICE."""
    sidecar: dict[str, Any] | None = given.get("connect", {}).get("SidecarService")
    return sidecar


def _upstream_errors(upstreams: Sequence[dict[str, Any]]) -> Iterator[str]:
    """Validates a proxy's upstreams, and yields the first error of each."""
    known, bound = set(), set()
    for upstream in upstreams:
        given = upstream.get
        name, partition, peer = given("DestinationName"), given("DestinationPartition"), given("DestinationPeer")
        kind, datacenter, central = given("DestinationType"), given("Datacenter"), given("CentrallyConfigured")
        port, socket = given("LocalBindPort", 0), given("LocalBindSocketPath")
        key = ", ".join(f"{label}={quote(given(field, ''))}" for label, field in _SAME_UPSTREAM)
        errors = _broken(
            (
                datacenter and partition and not peer,
                "upstreams cannot target another datacenter in non default partition",
            ),
            (
                peer and partition not in (None, "default"),
                "upstreams must target peers in the same partition as the service",
            ),
            (kind not in ("", "service", "prepared_query"), f"unknown upstream destination type: {quote(kind or '')}"),
            (not name, "upstream destination name cannot be empty"),
            (name == "*" and not central, "upstream destination name cannot be a wildcard"),
            (peer and datacenter, "upstream cannot specify both destination peer and datacenter"),
            (
                not port and not socket and not central,
                "upstream local bind port or local socket path must be defined and nonzero",
            ),
            (
                port and socket and not central,
                "only one of upstream local bind port or local socket path can be defined and nonzero",
            ),
            (key in known, f"upstreams cannot contain duplicates of [{key}]"),
        )
        if errors:
            yield errors[0]
            continue
        known.add(key)
        address = given("LocalBindAddress")
        listener = socket if socket and not port and not address else join_host_port(address or LOCALHOST, port)
        if listener in bound and not central:
            yield (
                "upstreams cannot contain duplicates by local bind address and port or unix path; "
                f"{quote(listener)} is specified twice"
            )
        bound.add(listener)


def _path_errors(paths: Sequence[dict[str, Any]]) -> Iterator[str]:
    ports = set()
    for exposed in paths:
        path, port = exposed.get("Path", ""), exposed.get("ListenerPort", 0)
        protocol = exposed.get("Protocol", "").lower()
        yield from _broken(
            (not path, "expose.paths: empty path exposed"),
            (port in ports, "expose.paths: duplicate listener ports exposed"),
            (not 0 < port <= 65535, f"expose.paths: invalid listener port: {port}"),
            (
                protocol not in ("", "http", "http2"),
                f"protocol '{protocol}' not supported for path: {path}, must be in: [http http2]",
            ),
        )
        ports.add(port)


def _broken(*rules: Rule) -> list[str]:
    return [text for broken, text in rules if broken]


def error_list(errors: list[str]) -> str:
    """Formats errors as ``2 errors occurred:`` and one line each; empty if there are none."""
    if not errors:
        return ""
    count = "1 error" if len(errors) == 1 else f"{len(errors)} errors"
    return f"{count} occurred:\n" + "".join(f"\t* {error}\n" for error in errors) + "\n"
