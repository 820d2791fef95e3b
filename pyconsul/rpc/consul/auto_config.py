"""Serves ``auto_config``, with which a new Consul agent gets its settings from the servers.

The agent presents a JWT, and receives its configuration, a certificate, an ACL token and the gossip key.
"""

import re
from collections.abc import Callable
from typing import Any, NamedTuple

from pyconsul.api.acl.bearer_tokens import identify
from pyconsul.api.context import Api
from pyconsul.codec.duration import SECOND, format_seconds
from pyconsul.codec.host_port import join_host_port
from pyconsul.codec.protobuf import each, integer, message, read, sized, text
from pyconsul.codec.quote import quote
from pyconsul.codec.times import parse_time
from pyconsul.codec.utf8 import to_text
from pyconsul.config.auto_config import failed_assertion, method_of
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import CallerError, DecodeError
from pyconsul.model.acl import NodeIdentity, Token
from pyconsul.rpc.consul.signing import certify, parse_csr
from pyconsul.server.connect.spiffe import AGENT
from pyconsul.state.fsm.commands import AclSet
from pyconsul.system.clock import random_uuid

DISABLED = "Auto Config is disabled"
_VERSIONS = {"TLSv1_0": "tls10", "TLSv1_1": "tls11", "TLSv1_2": "tls12", "TLSv1_3": "tls13"}
_unsafe = re.compile(r"[`'\"\s]")


class AutoConfigRequest(NamedTuple):
    """An agent's request for its initial configuration. ``token`` is its intro token, a JWT."""

    datacenter: str
    node: str
    token: str
    certificate: str
    """The CSR, in PEM."""


def decode_auto_config_request(message: bytes) -> AutoConfigRequest:
    """Decodes the protobuf request of ``AutoConfig.InitialConfiguration``. Raises DecodeError."""
    fields = read(message)
    texts = (fields.get(number, b"") for number in (1, 2, 5, 7))
    return AutoConfigRequest(*(to_text(each) if isinstance(each, bytes) else "" for each in texts))


async def initial_configuration(
    api: Api, given: AutoConfigRequest, gossip_key: Callable[[], str], ca_roots: Any, roots: list[str]
) -> bytes:
    """Authorizes an ``auto_config`` request, and returns the agent's configuration as a protobuf message.

    ``ca_roots`` holds the roots of the service mesh's CA as JSON, or None if there is no such CA. ``roots`` holds the
    servers' own CA certificates. Raises CallerError.
    """
    config, (datacenter, node, token, request) = api.config, given
    if not config.introductions.enabled:
        raise CallerError(DISABLED, 500)
    if datacenter not in ("", config.datacenter):
        why = "agent auto configuration cannot target a remote datacenter"
        raise CallerError(f"invalid datacenter {quote(datacenter)} - {why}", 500)
    await _authorize(api, token, node)
    certificate = await _certificate(api, request, node) if request and ca_roots else None
    found = {
        "Config": {
            "Datacenter": config.datacenter,
            "PrimaryDatacenter": config.primary_datacenter,
            "NodeName": node,
            # Creating the ACL token is the last step that may fail. Otherwise each retry would leak a token.
            "ACL": await _acl_config(api, config, node),
            "Gossip": {
                "RetryJoinLAN": [
                    join_host_port(member.address, member.port)
                    for member in api.backend.agent.members(wan=False, role="consul")
                ],
                "Encryption": {
                    "Key": gossip_key(),
                    "VerifyIncoming": config.encrypt_verify_incoming,
                    "VerifyOutgoing": config.encrypt_verify_outgoing,
                },
            },
            "TLS": _tls(config),
        },
        "CARoots": ca_roots,
        "Certificate": certificate,
        "ExtraCACertificates": roots,
    }
    return b"".join(kind(number, found[name]) for name, number, kind in _REPLY if found[name])


async def _authorize(api: Api, token: str, node: str) -> None:
    """Checks that the JWT is valid for this node, and raises CallerError if not."""
    if not node or _unsafe.search(node):
        raise CallerError(f"Invalid request field. node = `{node}`", 500)
    settings = api.config.introductions
    claims = await identify(method_of(settings), token, api.clock.wall())
    try:
        if failed_assertion(settings, claims, node):
            raise CallerError("Permission denied: Failed JWT claim assertion", 403)
    except DecodeError as error:
        raise CallerError(f"Failed to evaluate a claim assertion: {error}", 500) from error


async def _acl_config(api: Api, config: RuntimeConfig, node: str) -> dict[str, Any]:
    """Returns the agent's ACL settings. If ACLs are enabled, it creates an agent token for the node and includes it."""
    acl = config.acl
    found = {
        "Enabled": acl.enabled,
        "PolicyTTL": format_seconds(acl.policy_ttl_seconds),
        "RoleTTL": format_seconds(acl.role_ttl_seconds),
        "TokenTTL": format_seconds(acl.token_ttl_seconds),
        "DownPolicy": acl.down_policy,
        "DefaultPolicy": acl.default_policy,
        "EnableKeyListPolicy": acl.enable_key_list_policy,
    }
    if acl.enabled:
        token = Token(
            random_uuid(),
            random_uuid(),
            f'Auto Config Token for Node "{node}"',
            nodes=[NodeIdentity(node, config.datacenter)],
            local=True,
            created_ns=int(api.clock.wall() * SECOND),
        )
        await api.consensus.write(AclSet(token))
        found["Tokens"] = {"Agent": token.secret}
    return found


def _tls(config: RuntimeConfig) -> dict[str, Any]:
    part = config.tls.internal_rpc
    return {
        "VerifyOutgoing": part.verify_outgoing,
        "VerifyServerHostname": config.tls.verify_server_hostname,
        "MinVersion": _VERSIONS.get(part.tls_min_version, ""),
        "CipherSuites": part.tls_cipher_suites,
    }


async def _certificate(api: Api, request: str, node: str) -> dict[str, Any]:
    subject, hosts = await parse_csr(request)
    if subject.kind != AGENT:
        raise CallerError("SPIFFE ID is not an Agent ID", 500)
    if subject.name != node:
        why = f"of the certificate signing request is not for the correct node ({node})"
        raise CallerError(f"Spiffe ID agent name ({subject.name}) {why}", 500)
    found = await certify(api, request, subject, hosts)
    return {
        "SerialNumber": found.serial,
        "CertPEM": found.chain,
        "Agent": node,
        "AgentURI": found.uri,
        "ValidAfter": found.not_before,
        "ValidBefore": found.not_after,
        "CreateIndex": found.index,
        "ModifyIndex": found.index,
    }


def _time(number: int, value: str | int) -> bytes:
    """Encodes a JSON time or Unix seconds as a protobuf Timestamp field."""
    seconds = parse_time(value) // SECOND if isinstance(value, str) else value
    return sized(number, integer(1, seconds)) if seconds > 0 else b""


_INDEXES = message(("CreateIndex", 1, integer), ("ModifyIndex", 2, integer))
_CONFIG = message(
    ("Datacenter", 1, text),
    ("PrimaryDatacenter", 2, text),
    ("NodeName", 3, text),
    (
        "ACL",
        5,
        message(
            ("Enabled", 1, integer),
            ("PolicyTTL", 2, text),
            ("RoleTTL", 3, text),
            ("TokenTTL", 4, text),
            ("DownPolicy", 5, text),
            ("DefaultPolicy", 6, text),
            ("EnableKeyListPolicy", 7, integer),
            ("Tokens", 8, message(("Agent", 5, text))),
        ),
    ),
    (
        "Gossip",
        7,
        message(
            (
                "Encryption",
                1,
                message(("Key", 1, text), ("VerifyIncoming", 2, integer), ("VerifyOutgoing", 3, integer)),
            ),
            ("RetryJoinLAN", 2, each(text)),
        ),
    ),
    (
        "TLS",
        8,
        message(
            ("VerifyOutgoing", 1, integer),
            ("VerifyServerHostname", 2, integer),
            ("CipherSuites", 3, text),
            ("MinVersion", 4, text),
        ),
    ),
)
_ROOT = message(
    ("ID", 1, text),
    ("Name", 2, text),
    ("SerialNumber", 3, integer),
    ("SigningKeyID", 4, text),
    ("ExternalTrustDomain", 5, text),
    ("NotBefore", 6, _time),
    ("NotAfter", 7, _time),
    ("RootCert", 8, text),
    ("IntermediateCerts", 9, each(text)),
    ("Active", 12, integer),
    ("RotatedOutAt", 13, _time),
    ("PrivateKeyType", 14, text),
    ("PrivateKeyBits", 15, integer),
    ("", 16, _INDEXES),
)
_CERTIFICATE = message(
    ("SerialNumber", 1, text),
    ("CertPEM", 2, text),
    ("Agent", 6, text),
    ("AgentURI", 7, text),
    ("ValidAfter", 8, _time),
    ("ValidBefore", 9, _time),
    ("", 11, _INDEXES),
)
_REPLY = (
    ("Config", 1, _CONFIG),
    ("CARoots", 2, message(("ActiveRootID", 1, text), ("TrustDomain", 2, text), ("Roots", 3, each(_ROOT)))),
    ("Certificate", 3, _CERTIFICATE),
    ("ExtraCACertificates", 4, each(text)),
)
