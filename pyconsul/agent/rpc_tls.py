"""Applies ``tls.internal_rpc`` to the connections between agents."""

import re
import ssl

from msgspec.structs import replace

from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.config.tls_context import incoming_context, outgoing_context
from pyconsul.net.dial import Dialer
from pyconsul.net.listener import Listener
from pyconsul.net.tls import TlsServer
from pyconsul.system.pem import use_pem

_BEGIN = "-----BEGIN CERTIFICATE-----"
_certificates = re.compile(f"{_BEGIN}(?:(?!{_BEGIN}).)*?-----END CERTIFICATE-----", re.DOTALL).findall


def server_name(config: RuntimeConfig, datacenter: str = "") -> str:
    """Returns the name in a datacenter's server certificates, such as ``server.dc1.consul``.

    The default is the local datacenter.
    """
    return f"server.{datacenter or config.datacenter}.{config.domain.strip('.')}"


def configure_outgoing_tls(dialer: Dialer, config: RuntimeConfig, own_pem: str = "") -> None:
    """Sets up TLS for outgoing RPC connections. Raises ConfigError, with nothing changed.

    ``own_pem``: a certificate with its key, instead of the configured one.
    """
    part = config.tls.internal_rpc
    context: ssl.SSLContext | None = None
    if part.verify_outgoing or config.tls.auto_encrypt:
        context = outgoing_context(part)
        context.check_hostname = config.tls.verify_server_hostname
        if own_pem:
            use_pem(context, own_pem)
    dialer.context = context
    dialer.server_name = server_name(config) if config.tls.verify_server_hostname else ""


def trust_agent_roots(listener: Listener, context: ssl.SSLContext, own_roots: str) -> None:
    """Makes the RPC listener accept certificates from the Connect CA for client agents.

    Such certificates never identify a server, because an operator may replace that CA's roots.
    """
    configured = set(context.get_ca_certs(binary_form=True)) - listener.agents_roots
    context.load_verify_locations(cadata=own_roots)
    # Earlier roots stay too: an SSLContext cannot drop them.
    listener.agents_roots |= set(map(ssl.PEM_cert_to_DER_cert, _certificates(own_roots))) - configured


def configure_incoming_tls(listener: Listener, config: RuntimeConfig, own_roots: str = "") -> None:
    """Sets up TLS for incoming RPC connections. Raises ConfigError, with nothing changed.

    ``own_roots``: the roots of the Connect CA, which signs for client agents (``auto_encrypt``, ``auto_config``).
    """
    part = config.tls.internal_rpc
    if not (part.cert_file and part.key_file):
        listener.tls = None
    else:
        context, anonymous = incoming_context(part), incoming_context(replace(part, verify_incoming=False))
        if part.verify_incoming and config.certifies_agents:
            # The listener allows a peer without a certificate nothing but to request a certificate.
            context.verify_mode = ssl.CERT_OPTIONAL
        if listener.tls is None:
            listener.tls = TlsServer(
                context, listener.admission, listener.refusals, listener.handshake_seconds, for_agents=True
            )
        listener.tls.context, listener.anonymous_tls = context, anonymous
        listener.agents_roots = frozenset()
        if part.verify_incoming and config.certifies_agents and own_roots:
            trust_agent_roots(listener, context, own_roots)
    listener.only_tls = part.verify_incoming
    by_name = part.verify_incoming and config.tls.verify_server_hostname
    listener.server_name = server_name(config) if by_name else ""
