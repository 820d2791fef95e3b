"""Validates ``service-defaults``, ``proxy-defaults``, ``mesh`` and ``exported-services`` config entries."""

from pyconsul.codec import json
from pyconsul.errors import DecodeError
from pyconsul.mesh.config_rules.chains import by_locality
from pyconsul.mesh.config_rules.parts import (
    Errors,
    Fields,
    extensions,
    is_domain,
    multierror,
    mutual_tls_mode,
    tls_range,
    within,
)
from pyconsul.mesh.service_kinds import socket_dir_errors

_LIMITS = {
    "MaxConnections": "max connections",
    "MaxPendingRequests": "max pending requests",
    "MaxConcurrentRequests": "max concurrent requests",
}
_FAILOVER = ("", "sequential", "order-by-locality")


def service_defaults(name: str, fields: Fields) -> Errors:
    if name == "*":
        yield "service-defaults name must be the name of a service, and not a wildcard"
    yield from mutual_tls_mode(fields)
    _lowercase_protocol(fields)
    yield from multierror(_service_defaults(fields))


def _service_defaults(fields: Fields) -> Errors:
    yield from _balance("inbound", fields)
    if {"UpstreamConfig", "Destination"} <= fields.keys():
        yield "UpstreamConfig and Destination are mutually exclusive for service defaults"
        return
    upstreams = fields.get("UpstreamConfig", {})
    for upstream in upstreams.get("Overrides", []):
        name = upstream.get("Name", "")
        where = f"error in upstream override for {name}:{upstream.get('Peer', '') if name else ''}: "
        if name in ("", "*"):
            yield where + ("Wildcard name is not supported" if name else "Name is required")
        else:
            yield from within(where, _upstream(upstream))
    if "Name" in upstreams.get("Defaults", {}):
        yield "error in upstream defaults: Name must be empty"
    else:
        yield from within("error in upstream defaults: ", _upstream(upstreams.get("Defaults", {})))
    if "Destination" in fields:
        yield from _destination(fields["Destination"])
    yield from extensions(fields)


def _lowercase_protocol(part: Fields) -> None:
    if "Protocol" in part:
        part["Protocol"] = part["Protocol"].lower()


def _balance(direction: str, part: Fields) -> Errors:
    value = part.get(f"Balance{direction.capitalize()}Connections", "exact_balance")
    if value != "exact_balance":
        yield f"invalid value for balance_{direction}_connections: {value}"


def _upstream(upstream: Fields) -> Errors:
    _lowercase_protocol(upstream)
    if upstream.get("ConnectTimeoutMs", 0) < 0:
        del upstream["ConnectTimeoutMs"]
    first = [next(errors, "") for errors in (_health(upstream), _limits(upstream), _balance("outbound", upstream))]
    return multierror(filter(None, first))


def _health(upstream: Fields) -> Errors:
    check = upstream.get("PassiveHealthCheck", {})
    if check.get("Interval", 0) < 0:
        yield "passive health check interval cannot be negative"
    for name, label in (
        ("EnforcingConsecutive5xx", "enforcing_consecutive_5xx"),
        ("MaxEjectionPercent", "max_ejection_percent"),
    ):
        if check.get(name, 0) > 100:
            yield f"passive health check {label} must be a percentage between 0 and 100"
    if check.get("BaseEjectionTime", 0) < 0:
        yield "passive health check base_ejection_time cannot be negative"


def _limits(upstream: Fields) -> Errors:
    limits = upstream.get("Limits", {})
    return (f"{label} cannot be negative" for name, label in _LIMITS.items() if limits.get(name, 0) < 0)


def _destination(destination: Fields) -> Errors:
    addresses = destination.get("Addresses", [])
    if not addresses:
        yield "Destination must contain at least one valid address"
    seen = set()
    for address in addresses:
        if address in seen:
            yield f"Duplicate address '{address}' is not allowed"
        elif not is_domain(address) or "*" in address:
            why = f"Could not validate address {address} as an IP or Hostname"
            yield f"Destination address '{address}' is invalid {why}"
        seen.add(address)
    port = destination.get("Port", 0)
    if not 1 <= port <= 65535:
        yield f"Invalid Port number {port}"


def proxy_defaults(name: str, fields: Fields) -> Errors:
    yield from _access_logs(fields.get("AccessLogs", {}))
    yield from socket_dir_errors(fields.get("Config"))
    yield from multierror(extensions(fields))
    if fields.get("FailoverPolicy", {}).get("Mode", "") not in _FAILOVER:
        yield "Failover-policy mode must be one of '', 'sequential', or 'order-by-locality'"
    yield from by_locality(fields)
    yield from mutual_tls_mode(fields)


def _access_logs(logs: Fields) -> Errors:
    kind = logs.get("Type", "")
    if kind not in ("", "file", "stderr", "stdout"):
        yield f"invalid access log type: {kind}"
    if kind == "file" and "Path" not in logs:
        yield "path must be specified when using file type access logs"
    if {"JSONFormat", "TextFormat"} <= logs.keys():
        yield "cannot specify both access log JSONFormat and TextFormat"
    if kind != "file" and "Path" in logs:
        yield "path is only valid for file type access logs"
    try:
        json.decode(logs.get("JSONFormat", "{}").encode())
    except DecodeError as error:
        yield f"invalid access log json for JSON format: {error}"


def mesh(name: str, fields: Fields) -> Errors:
    for direction in ("Incoming", "Outgoing"):
        found = tls_range(fields.get("TLS", {}).get(direction, {}))
        yield from within(f"error in {direction.lower()} TLS configuration: ", found)


def exported_services(name: str, fields: Fields) -> Errors:
    if name != "default":
        yield 'exported-services Name must be "default"'
    for at, service in enumerate(fields.get("Services", [])):
        for number, consumer in enumerate(service.get("Consumers", [])):
            yield from within(f"Services[{at}].Consumers[{number}]: ", _consumer(consumer))
        if "Name" not in service:
            yield f"Services[{at}]: service name cannot be empty"
        service.pop("Namespace", None)
        if "Consumers" not in service:
            yield f"Services[{at}]: must have at least one consumer"


def _consumer(consumer: Fields) -> Errors:
    if "SamenessGroup" in consumer:
        yield "sameness-groups are an enterprise-only feature"
    if {"Peer", "Partition"} <= consumer.keys():
        yield "must define at most one of Peer, Partition, or SamenessGroup"
    if consumer.get("Peer") == "*":
        yield "exporting to all peers (wildcard) is not supported"
