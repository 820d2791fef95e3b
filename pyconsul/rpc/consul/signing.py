"""Signs the CSRs of Consul's agents: for the agents themselves, their services and their gateways."""

import logging
from typing import Any

from pyconsul.api.context import Api
from pyconsul.api.mesh.connect_ca import check_enabled
from pyconsul.codec.duration import SECOND
from pyconsul.codec.times import pack_time
from pyconsul.errors import CallerError
from pyconsul.model.ca import Certificate
from pyconsul.rpc.wire.argument import Argument
from pyconsul.server.backend import resolve_token
from pyconsul.server.connect.ca import in_x509_thread
from pyconsul.server.connect.spiffe import AGENT, MESH_GATEWAY, SERVICE, Host, SpiffeId
from pyconsul.system.log import pairs

_PERMISSIONS = {SERVICE: "service:write", AGENT: "node:write", MESH_GATEWAY: "mesh:write"}
_FIELDS = {SERVICE: "Service", AGENT: "Agent", MESH_GATEWAY: "Kind"}
"""The result's field that names the certificate's subject. The same name with ``URI`` appended holds its URI."""

log = logging.getLogger("agent.server.connect")


async def sign(api: Api, given: Argument) -> dict[str, Any]:
    """Serves ``ConnectCA.Sign``: authorizes a CSR, and returns the signed certificate. Raises PyconsulError.

    Agents also renew their own certificates with this method.
    """
    check_enabled(api)
    request = given.text("CSR")
    subject, hosts = await parse_csr(request)
    if api.resolver is not None:
        (await resolve_token(api.resolver, given.token)).require(_PERMISSIONS[subject.kind], subject.name)
    own = api.backend.datacenter
    if subject.kind != AGENT and subject.datacenter != own:
        raise CallerError(f"SPIFFE ID in CSR from a different datacenter: {subject.datacenter}, we are {own}", 500)
    found, field = await certify(api, request, subject, hosts), _FIELDS[subject.kind]
    return {
        field: subject.name or subject.kind,
        f"{field}URI": found.uri,
        "SerialNumber": found.serial,
        "CertPEM": found.chain,
        "ValidAfter": pack_time(found.not_before * SECOND),
        "ValidBefore": pack_time(found.not_after * SECOND),
        "CreateIndex": found.index,
        "ModifyIndex": found.index,
    }


async def certify_agent(api: Api, node: str, request: str) -> Certificate:
    """Signs the CSR of a pyconsul client agent, which contains no SPIFFE ID. Raises PyconsulError."""
    hosts = await in_x509_thread(lambda certificates: certificates.hosts_in(request))
    return await certify(api, request, SpiffeId(AGENT, api.backend.datacenter, node), hosts)


async def parse_csr(request: str) -> tuple[SpiffeId, list[Host]]:
    """Returns the SPIFFE ID of a CSR, and its DNS and IP SANs. Raises CallerError."""
    uri, hosts = await in_x509_thread(lambda certificates: certificates.names_in(request))
    return SpiffeId.parse(uri), hosts


async def certify(api: Api, request: str, subject: SpiffeId, hosts: list[Host]) -> Certificate:
    """Has the CA sign a CSR, leaving out any SAN that names a server.

    Agents trust this CA, so the holder of a certificate with such a SAN could impersonate a server.
    """
    domain, datacenters = api.config.domain.strip("."), {api.backend.datacenter, *api.backend.datacenters()}
    of_servers = {f"{first}.{datacenter}.{domain}".lower() for first in ("server", "*") for datacenter in datacenters}
    allowed = [host for host in hosts if str(host).lower().rstrip(".") not in of_servers]
    if len(allowed) < len(hosts):
        log.warning(
            "a certificate does not get the DNS name of a server that its CSR asks for",
            extra=pairs(kind=subject.kind, name=subject.name),
        )
    return await api.backend.ca.certify(subject.name, request, subject.kind, allowed)
