"""Warns about TLS certificates whose extensions Go, and thus Consul, accepts but OpenSSL rejects.

OpenSSL checks the purpose of each certificate in a chain, and Python cannot turn that check off. Go ignores
``nsCertType`` and the key usage of a leaf, and treats ``anyExtendedKeyUsage`` as valid for every purpose.
"""

from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING

from pyconsul.config.sections import TlsConfig
from pyconsul.config.tls_context import ca_files
from pyconsul.errors import ConfigError
from pyconsul.system.pem import read_blocks

if TYPE_CHECKING:
    from cryptography.x509 import Certificate

CLIENT, SERVER = "client", "server"

_NS_CERT_TYPE = "2.16.840.1.113730.1.1"
_NS_BITS = {CLIENT: 0x80, SERVER: 0x40}


def purpose_warnings(tls: TlsConfig, *, is_server: bool, has_https: bool) -> list[str]:
    """Returns a warning for each extension in the configured certificates that makes handshakes fail. Never raises."""
    uses = [(tls.internal_rpc, CLIENT)]
    if is_server:
        uses.append((tls.internal_rpc, SERVER))
    if has_https:
        uses.append((tls.https, SERVER))
        # CLI commands on this host often present the agent's certificate as their client certificate.
        if tls.https.verify_incoming:
            uses.append((tls.https, CLIENT))
    roles: dict[str, set[str]] = {}
    for part, role in uses:
        if part.cert_file:
            roles.setdefault(part.cert_file, set()).add(role)
        with suppress(ConfigError):
            for file in ca_files(part):
                roles.setdefault(str(file), set()).update((CLIENT, SERVER))
    return [warning for file, wanted in roles.items() for warning in _warnings(file, sorted(wanted))]


def _warnings(file: str, roles: list[str]) -> Iterator[str]:
    """Yields warnings about the certificates in a PEM file that OpenSSL would reject in these TLS roles.

    Certificates that cannot be parsed are skipped. Whether the file is usable at all is decided when it is loaded.
    """
    from cryptography import x509  # This package is imported lazily, because its import is slow.
    from cryptography.exceptions import UnsupportedAlgorithm

    unparsed = (x509.DuplicateExtension, x509.InvalidVersion, x509.UnsupportedGeneralNameType, UnsupportedAlgorithm)
    with suppress(ConfigError):
        for block in filter(lambda block: block.is_certificate, read_blocks(file)):
            with suppress(ValueError, TypeError, *unparsed):
                certificate = x509.load_pem_x509_certificate(block.text.encode())
                for role in roles:
                    for extension, remedy in refused_extensions(certificate, role):
                        yield (
                            f"the certificate {certificate.subject.rfc4514_string()!r} in {file} is refused for a TLS "
                            f"{role} by pyconsul and other programs with OpenSSL, because of its extension "
                            f"{extension}, which Consul accepts: have it issued again {remedy}"
                        )


def refused_extensions(certificate: Certificate, role: str) -> Iterator[tuple[str, str]]:
    """Yields (extension, remedy) for each extension that makes OpenSSL, but not Go, reject the certificate.

    ``role`` says whether the certificate is used for a TLS client or a TLS server.
    """
    from cryptography import x509
    from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey
    from cryptography.x509.oid import ExtendedKeyUsageOID as Purpose

    values = [extension.value for extension in certificate.extensions]
    is_ca = any(isinstance(value, x509.BasicConstraints) and value.ca for value in values)
    purpose = Purpose.CLIENT_AUTH if role == CLIENT else Purpose.SERVER_AUTH
    for value in values:
        if isinstance(value, x509.ExtendedKeyUsage):
            if Purpose.ANY_EXTENDED_KEY_USAGE in value and purpose not in value:
                yield "extendedKeyUsage = anyExtendedKeyUsage", f"with {role}Auth in extendedKeyUsage"
        elif is_ca:
            continue
        elif isinstance(value, x509.KeyUsage):
            enciphers = role == SERVER and value.key_encipherment and isinstance(certificate.public_key(), RSAPublicKey)
            if not (value.digital_signature or enciphers or (role == CLIENT and value.key_agreement)):
                yield "keyUsage", "with digitalSignature in keyUsage"
        elif isinstance(value, x509.UnrecognizedExtension) and value.oid.dotted_string == _NS_CERT_TYPE:
            # In the DER bit string, the flags follow three bytes: the tag, the length and the number of unused bits.
            bits = int.from_bytes(value.value[3:4])
            if not bits & _NS_BITS[role]:
                yield "nsCertType", "without nsCertType"
