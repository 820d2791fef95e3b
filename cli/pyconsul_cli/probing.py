"""Probes an agent for ``pyconsul doctor``: its settings, what its ports allow without a token, and its certificates."""

import datetime
import ssl
from collections.abc import Mapping, Sequence
from typing import Any

lazy from cryptography import x509

from pyconsul.client.http.client import Client
from pyconsul.client.http.dial import connect_tcp
from pyconsul.client.http.errors import ClientError, Failure, StatusError
from pyconsul.client.http.hidden_keys import AUTHORIZE
from pyconsul.client.http.settings import Settings
from pyconsul.codec.host_port import join_host_port
from pyconsul.codec.ip import is_loopback
from pyconsul.formats import RELEASE_TAG
from pyconsul_cli import listeners
from pyconsul_cli.command import to_bytes
from pyconsul_cli.diagnostics import DNS_ACCESS, EVERYTHING, AgentProbe
from pyconsul_cli.dns_access import wider_access
from pyconsul_cli.output import to_json

TIMEOUT_SECONDS = 3.0
"""The timeout of each request to a probed agent."""
HTTP_PORT, HTTPS_PORT = 8500, 8501
SERVER_PORT, TLS_FOLLOWS = 8300, b"\x03"
PERMISSIONS = (
    "key:read key:write node:read node:write service:read service:write session:write agent:write event:write "
)
PERMISSIONS += "query:write keyring:write operator:write acl:write"


def probe_agent(client: Client, member: Mapping[str, Any], local_info: Mapping[str, Any]) -> AgentProbe:
    """Reads a member's settings, tries its HTTP ports without a token, and finds out when its certificates expire.

    ``local_info`` is the ``/v1/agent/self`` response of the agent that the command talks to.
    """
    settings = client.settings
    name, address, tags = member["Name"], member["Addr"], member.get("Tags") or {}
    is_own = name == local_info["Member"]["Name"]
    try:
        told, lacks_token = dict(local_info) if is_own else _self_info_of(settings, address), False
    except ClientError as error:
        is_denied = isinstance(error, StatusError) and error.code == 403
        told, lacks_token = None, is_denied and _token_for_others(settings) != settings.token
    # Another agent on the member's host may have answered at that port.
    is_hidden = told is not None and told.get("Member", {}).get("Name") != name
    told = None if is_hidden else told
    ports = (told or local_info).get("DebugConfig", {})
    http, https = _port(ports.get("HTTPPort"), HTTP_PORT), _port(ports.get("HTTPSPort"), HTTPS_PORT)
    # A member's loopback address is of no use if the command runs on another host.
    host = settings.host if is_own and is_loopback(address) and not settings.socket_path else address
    anonymous_access = {}
    for scheme, port, names in (("http", http, listeners.HTTP), ("https", https, listeners.HTTPS)):
        found = listeners.exposed(ports, names) if told else None
        if found is None:
            is_local = is_loopback(address) and not is_own and not listeners.has_wildcard_listener(port)
            found = [] if is_hidden or is_local else [listeners.ListeningSocket(address, port)]
        results = (_allowed(client, scheme, host if each.is_wildcard else each.host, each.port) for each in found)
        anonymous_access[scheme] = next((result for result in results if result is not None), None)
    expiries = {https: _certificate_expiry(address, https, RELEASE_TAG in tags)}
    # The RPC port is probed only if TLS is configured. Otherwise pyconsul's servers would warn of the handshake, and
    # Consul's would show a certificate that they renew by themselves.
    tls = ports.get("TLS", {}).get("InternalRPC", {})
    has_tls = "use_tls" in tags or (RELEASE_TAG in tags and any(map(tls.get, ("CertFile", "CAFile", "CAPath"))))
    if tags.get("role") == "consul" and has_tls:
        server = int(tags.get("port", SERVER_PORT))
        expiries[server] = _certificate_expiry(address, server, RELEASE_TAG in tags, TLS_FOLLOWS)
    return AgentProbe(
        name,
        tags.get(RELEASE_TAG, ""),
        told,
        {scheme: permissions for scheme, permissions in anonymous_access.items() if permissions is not None},
        {port: end for port, end in expiries.items() if end is not None},
        member,
        lacks_token,
    )


def settings_of(settings: Settings, agent: AgentProbe, local_info: Mapping[str, Any]) -> Settings:
    """Returns the client settings for reaching a probed agent. Another one gets a token only over verified TLS."""
    if agent.name == local_info["Member"]["Name"]:
        return settings
    other = settings.at(join_host_port(agent.member["Addr"], settings.connect_port))
    other.token, other.auth = _token_for_others(settings), ""
    return other


def _token_for_others(settings: Settings) -> str:
    """Returns the ACL token to send to other members, which is empty unless their certificates are verified.

    A user who turns off verification trusts the one agent at the given address, not every host in the gossip pool.
    """
    return settings.token if settings.scheme == "https" and settings.verify else ""


def _port(configured: object, default: int) -> int:
    """Returns the configured port, or if that is disabled the default one, which another agent may have open."""
    return configured if isinstance(configured, int) and configured > 0 else default


def _client(address: str, scheme: str, port: int, token: str = "") -> Client:
    client = Client(Settings(f"{scheme}://{join_host_port(address, port)}", token))
    client.settings.verify = False
    client.timeout_s = TIMEOUT_SECONDS
    return client


def _self_info_of(settings: Settings, address: str) -> dict[str, Any]:
    """Fetches another agent's ``/v1/agent/self`` from the port that the command uses. Raises ClientError.

    The agent's certificate is verified as for the command's own connection.
    """
    with _client(address, settings.scheme, settings.connect_port, _token_for_others(settings)) as client:
        client.settings.tls_context = settings.tls_context
        client.settings.tls_server_name = settings.tls_server_name
        return client.get("/v1/agent/self").json_object()


def _allowed(own: Client, scheme: str, address: str, port: int) -> Sequence[str] | None:
    """Returns the permissions that a request without a token has at this port, or None if the port is unreachable.

    The permissions in ``PERMISSIONS`` are tried. If some are granted, but no more than DNS needs, the rules of the
    agent's default or anonymous token are read as well. That is done through ``own``, the command's client, which has
    the operator's token.
    """
    checks = [
        dict(zip(("Resource", "Access"), permission.split(":"), strict=True)) for permission in PERMISSIONS.split()
    ]
    with _client(address, scheme, port) as client:
        try:
            response = client.request("POST", AUTHORIZE, body=to_bytes(to_json(checks)))
            if response.status == 401:  # ACLs are disabled
                return EVERYTHING
            allowed = response.expect_ok().json_objects()
        except StatusError:
            return ()
        except ClientError:
            return None
        found = [f"{each['Resource']}:{each['Access']}" for each in allowed if each.get("Allow")]
        if found and set(found) <= DNS_ACCESS:
            try:
                found += wider_access(own, client)
            except ClientError, KeyError:  # Consul before 1.12 does not expand tokens
                found.append("perhaps more (the token's rules cannot be read)")
    return found


def _certificate_expiry(address: str, port: int, is_ours: bool, first: bytes = b"") -> datetime.datetime | None:
    """Returns when the TLS certificate at this port expires, or None if no TLS handshake succeeds.

    ``first`` is the protocol byte to send before the handshake. An agent of pyconsul (``is_ours``) does not get the
    handshake's last message, because it would warn of the missing client certificate.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = context.wrap_bio(incoming, outgoing)
    try:
        with connect_tcp(address, port, TIMEOUT_SECONDS) as plain:
            plain.sendall(first)
            while True:
                try:
                    tls.do_handshake()
                    break
                except ssl.SSLWantReadError:
                    plain.sendall(outgoing.read())
                    if not incoming.write(plain.recv(65536)):
                        return None
            if not is_ours:
                plain.sendall(outgoing.read())
    except Failure, OSError:
        return None
    data = tls.getpeercert(binary_form=True)
    return x509.load_der_x509_certificate(data).not_valid_after_utc if data else None
