"""Judges the TLS sessions that are open by a context that has replaced their own, as after a reload."""

import ssl
from functools import cached_property

from pyconsul.system.pem import AnchoredContext

REDIAL_SECONDS = 5.0
"""How long an agent may take to replace a connection that new TLS settings do not allow."""


class TlsRules:
    """What a context requires of a peer. Make one for each round over the connections, since a context can gain CAs."""

    def __init__(self, context: ssl.SSLContext) -> None:
        self._context = context
        self._removed: dict[ssl.SSLContext, set[bytes]] = {}
        """For each former context, the certificates (DER) that only it trusts."""

    @cached_property
    def _ciphers(self) -> set[str]:
        return {cipher["name"] for cipher in self._context.get_ciphers()}

    def allow(self, session: ssl.SSLObject) -> bool:
        """Returns whether a session's TLS version, cipher suite and peer would still pass a handshake."""
        old, new = session.context, self._context
        version, cipher = session.version(), session.cipher()
        if old is new or version is None or cipher is None:
            return True
        if ssl.TLSVersion[version.replace(".", "_")] < new.minimum_version or cipher[0] not in self._ciphers:
            return False
        if ssl.CERT_NONE in (old.verify_mode, new.verify_mode):
            return new.verify_mode == ssl.CERT_NONE
        if old not in self._removed:
            self._removed[old] = _trusted_by(old) - _trusted_by(new)
        if not self._removed[old]:
            return True
        root = root_of(session)  # A resumed session does not tell its root, which may be one of those removed.
        return bool(root) and root not in self._removed[old]


def _trusted_by(context: ssl.SSLContext) -> set[bytes]:
    return {*context.get_ca_certs(binary_form=True), *(context.anchors if isinstance(context, AnchoredContext) else ())}


def root_of(session: ssl.SSLObject | None) -> bytes:
    """Returns the CA certificate (DER) that has verified the peer's certificate, or b"" if none was verified."""
    chain = session.get_verified_chain() if session is not None else None
    return bytes(chain[-1]) if chain else b""
