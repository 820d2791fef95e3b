"""SPIFFE IDs: the URIs by which certificates name a service, a client agent, or the mesh gateways of a datacenter."""

import re
from ipaddress import IPv4Address, IPv6Address
from typing import NamedTuple
from urllib.parse import quote, unquote

from pyconsul.errors import CallerError

SERVICE, AGENT, MESH_GATEWAY = "service", "agent", "mesh-gateway"
"""The kinds of SPIFFE ID."""

Host = str | IPv4Address | IPv6Address
"""A DNS name or an IP address, which a certificate may have as a SAN beside its ID."""

_PATHS = {
    SERVICE: "ns/default/dc/{datacenter}/svc/{name}",
    AGENT: "agent/client/dc/{datacenter}/id/{name}",
    MESH_GATEWAY: "gateway/mesh/dc/{datacenter}",
}
_PATTERNS = {
    kind: re.compile("spiffe://[^/]*/" + path.format(datacenter="(?P<datacenter>[^/]+)", name="(?P<name>[^/]+)"))
    for kind, path in _PATHS.items()
}


class SpiffeId(NamedTuple):
    """A SPIFFE ID without its trust domain. ``name`` is the service's or node's name; a mesh gateway's ID has none."""

    kind: str
    datacenter: str
    name: str

    @classmethod
    def parse(cls, uri: str) -> SpiffeId:
        """Parses a SPIFFE URI. Raises CallerError (500) unless it names a service, an agent or a mesh gateway.

        The trust domain is ignored, because agents send their CSR before they know it.
        """
        for kind, pattern in _PATTERNS.items():
            if found := pattern.fullmatch(uri):
                return cls(kind, unquote(found["datacenter"]), unquote(found.groupdict().get("name", "")))
        raise CallerError("SPIFFE ID in CSR must be a service, mesh-gateway, or agent ID", 500)

    def uri(self, trust_domain: str) -> str:
        path = _PATHS[self.kind].format(datacenter=self.datacenter, name=quote(self.name, safe="$&+=:@"))
        return f"spiffe://{trust_domain}/{path}"
