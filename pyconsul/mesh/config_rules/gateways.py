"""Validates ``ingress-gateway`` and ``terminating-gateway`` config entries."""

from pyconsul.codec.quote import quote
from pyconsul.mesh.config_rules.parts import (
    HTTP_PROTOCOLS,
    Errors,
    Fields,
    beyond_wildcard,
    is_domain,
    tls_range,
)

_NO_LIMITS = {"MaxConnections": 0, "MaxPendingRequests": 0, "MaxConcurrentRequests": 0}
"""Fields that an ingress gateway's defaults always get, because clients read them without checking that they exist."""


def ingress_gateway(name: str, fields: Fields) -> Errors:
    if "Defaults" in fields:
        fields["Defaults"] = _NO_LIMITS | fields["Defaults"]
    gateway = fields.get("TLS", {})
    yield from tls_range(gateway)
    ports = set()
    for listener in fields.get("Listeners", []):
        port = listener.get("Port", 0)
        if port in ports:
            yield f"port {port} declared on two listeners"
        ports.add(port)
        yield from _ingress_listener(gateway, listener, port)


def _ingress_listener(gateway: Fields, listener: Fields, port: int) -> Errors:
    services, at = listener.get("Services", []), f"listener on port {port}"
    protocol = listener["Protocol"] = listener.get("Protocol", "tcp").lower()
    if protocol not in ("tcp", *HTTP_PROTOCOLS):
        yield f"protocol must be 'tcp', 'http', 'http2', or 'grpc'. '{protocol}' is an unsupported protocol"
    if not services:
        yield f"No service declared for listener with port {port}"
    if protocol == "tcp" and len(services) > 1:
        yield f"Multiple services per listener are only supported for L7 protocols, 'http', 'grpc' and 'http2' ({at})"
    yield from tls_range(listener.get("TLS", {}))
    names, hosts = set(), set()
    for service in services:
        name = service.get("Name", "")
        yield from _ingress_service(service, name, protocol, at)
        if name in names:
            yield f"Service {name} cannot be added multiple times ({at})"
        names.add(name)
        yield from _sds(gateway, listener, service, at)
        for host in service.get("Hosts", []):
            if host in hosts:
                yield f"Hosts must be unique within a specific listener ({at})"
            hosts.add(host)
            yield from _host(host, gateway.get("Enabled", False))


def _ingress_service(service: Fields, name: str, protocol: str, at: str) -> Errors:
    if protocol == "tcp":
        for part, told in (("RequestHeaders", "request"), ("ResponseHeaders", "response")):
            if service.get(part):
                yield f"{told} headers only valid for http, http2 and grpc protocols (service {quote(name)} on {at})"
        if name == "*":
            yield f"Wildcard service name is only valid for protocol = 'http' ({at})"
        if "Hosts" in service:
            yield f"Associating hosts to a service is not supported for the tcp protocol ({at})"
    if not name:
        yield f"Service name cannot be blank ({at})"
    if name == "*" and "Hosts" in service:
        yield f"Associating hosts to a wildcard service is not supported ({at})"


def _sds(gateway: Fields, listener: Fields, service: Fields, at: str) -> Errors:
    """Validates SDS settings, which need a cluster and a resource. Listeners and services may inherit the cluster."""
    of_all = gateway.get("SDS", {})
    of_listener, of_service = (part.get("TLS", {}).get("SDS", {}) for part in (listener, service))
    if "CertResource" in of_all and "ClusterName" not in of_all:
        yield "TLS.SDS.ClusterName is required if CertResource is set"
    if "ClusterName" in of_all and "CertResource" not in of_all | of_listener:
        yield f"TLS.SDS.CertResource is required if ClusterName is set for gateway ({at})"
    if "ClusterName" in of_listener and "CertResource" not in of_listener:
        yield f"TLS.SDS.CertResource is required if ClusterName is set for listener ({at})"
    if "CertResource" in of_listener and "ClusterName" not in of_all | of_listener:
        yield f"TLS.SDS.ClusterName is required if CertResource is set ({at})"
    if "CertResource" in of_service:
        which = f"(service {quote(service['Name'])} on {at})"
        if "Hosts" not in service:
            yield f"A service specifying TLS.SDS.CertResource must have at least one item in Hosts {which}"
        if "ClusterName" not in of_all | of_listener | of_service:
            yield f"TLS.SDS.ClusterName is required if CertResource is set {which}"


def _host(host: str, has_tls: bool) -> Errors:
    if host == "*":
        if has_tls:
            yield "Host '*' is not allowed when TLS is enabled, all hosts must be valid DNS records to add as a DNSSAN"
        return
    if not is_domain(host):
        yield f"Host {quote(host)} must be a valid DNS hostname"
    if beyond_wildcard(host):
        yield f"Host {quote(host)} is not valid, a wildcard specifier is only allowed as the leftmost label"


def terminating_gateway(name: str, fields: Fields) -> Errors:
    seen = set()
    for service in fields.get("Services", []):
        if "Name" not in service:
            yield "Service name cannot be blank."
        linked = service["Name"]
        if linked in seen:
            yield f"Service {quote(linked)} was specified more than once within a namespace"
        seen.add(linked)
        if {"CertFile", "KeyFile"} & service.keys() and not {"CAFile", "CertFile", "KeyFile"} <= service.keys():
            yield f"Service {quote(linked)} must have a CertFile, CAFile, and KeyFile specified for TLS origination"
