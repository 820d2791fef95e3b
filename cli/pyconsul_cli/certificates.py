"""Creates CAs and certificates: ECDSA on P-256, SHA-256. Imported only by the commands that need it."""

import datetime
import ipaddress
import os
from collections.abc import Sequence

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from pyconsul.server.connect.certificates import key_usage
from pyconsul.system.pem import REMOVE_PASSPHRASE, blocks

CLOCK_SKEW = datetime.timedelta(minutes=5)


class CertificateError(Exception):
    """A certificate or key cannot be used. Where Go has such an error, the message follows its wording."""


class KeyPair:
    """A certificate and its private key, in PEM."""

    def __init__(self, certificate: x509.Certificate, key: ec.EllipticCurvePrivateKey) -> None:
        self.certificate_pem = certificate.public_bytes(serialization.Encoding.PEM)
        self.key_pem = key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.TraditionalOpenSSL,
            serialization.NoEncryption(),
        )


def _builder(
    subject: x509.Name,
    issuer: x509.Name,
    serial: int,
    key: ec.EllipticCurvePrivateKey,
    signer: ec.EllipticCurvePrivateKey,
    days: int,
    *,
    signs_certificates: bool,
) -> x509.CertificateBuilder:
    """Returns a certificate builder with the fields that CA certificates and leaf certificates share."""
    now = datetime.datetime.now(datetime.UTC)
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(serial)
        .not_valid_before(now - CLOCK_SKEW)
        .not_valid_after(now + datetime.timedelta(days=days))
        .add_extension(x509.BasicConstraints(ca=signs_certificates, path_length=None), critical=True)
        .add_extension(key_usage(signs_certificates=signs_certificates), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), critical=False)
    )


def create_ca(days: int, domain: str, name: str, cluster_id: str, constraints: Sequence[str]) -> KeyPair:
    key = ec.generate_private_key(ec.SECP256R1())
    serial = x509.random_serial_number()
    subject = x509.Name(
        [
            x509.NameAttribute(NameOID.ORGANIZATION_NAME, "pyconsul"),
            x509.NameAttribute(NameOID.COMMON_NAME, (name or f"Agent CA {serial}")[:64]),
        ]
    )
    builder = _builder(subject, subject, serial, key, key, days, signs_certificates=True)
    if cluster_id:
        trust_domain = x509.UniformResourceIdentifier(f"spiffe://{cluster_id}.{domain}")
        builder = builder.add_extension(x509.SubjectAlternativeName([trust_domain]), critical=False)
    if constraints:
        permitted = [x509.DNSName(allowed) for allowed in constraints]
        builder = builder.add_extension(x509.NameConstraints(permitted, None), critical=True)
    return KeyPair(builder.sign(key, hashes.SHA256()), key)


def names_of_agent(
    kind: str, datacenter: str, domain: str, node: str, more: Sequence[str], addresses: Sequence[str]
) -> tuple[list[str], list[str]]:
    """Returns the names and the IP addresses to put into an agent's certificate.

    The first name is the subject, and the rest are the DNS names. ``kind`` is "server", "client" or "cli".
    """
    subject = f"{kind}.{datacenter}.{domain}"
    names = [subject, *more]
    if node:
        names.append(f"{node}.server.{datacenter}.{domain}")
    names.append(subject)
    if kind == "cli":
        return names, list(addresses)
    return [*names, "localhost"], [*addresses, "127.0.0.1"]


def create_certificate(
    ca_pem: bytes,
    ca_key_pem: bytes,
    days: int,
    names: Sequence[str],
    addresses: Sequence[str],
    authenticates: bool,
) -> KeyPair:
    """Creates a private key and a certificate for it, signed by the given CA.

    ``names`` holds the subject, followed by all DNS names. With ``authenticates``, the certificate is marked for both
    server and client authentication. Raises CertificateError if the CA, its key, a name or an address is unusable.
    """
    signer = _load_key(ca_key_pem)
    first = next((block.text for block in blocks(ca_pem) if block.is_certificate), "")
    try:
        ca = x509.load_pem_x509_certificate(first.encode())
    except ValueError as error:
        raise CertificateError("failed to parse CA: no PEM-encoded data found") from error
    if not _is_ca(ca):
        raise CertificateError("the signing certificate may not sign others: it is no CA")
    if ca.public_key() != signer.public_key():
        raise CertificateError(
            "failed to create certificate: x509: provided PrivateKey doesn't match parent's PublicKey"
        )
    try:
        alternatives: list[x509.GeneralName] = [x509.DNSName(name) for name in names[1:]]
        alternatives += [x509.IPAddress(ipaddress.ip_address(address)) for address in addresses]
    except ValueError as error:
        raise CertificateError(f"failed to create certificate: {error}") from error
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, names[0][:64])])
    serial = x509.random_serial_number()
    builder = _builder(subject, ca.subject, serial, key, signer, days, signs_certificates=False)
    builder = builder.add_extension(x509.SubjectAlternativeName(alternatives), critical=False)
    if authenticates:
        both = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
        builder = builder.add_extension(x509.ExtendedKeyUsage(both), critical=False)
    return KeyPair(builder.sign(signer, hashes.SHA256()), key)


def _is_ca(ca: x509.Certificate) -> bool:
    try:
        return ca.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    except x509.ExtensionNotFound:
        return False


def _load_key(pem: bytes) -> ec.EllipticCurvePrivateKey:
    found = next((block for block in blocks(pem) if block.is_key), None)
    if found is None:
        raise CertificateError("no PEM-encoded data found")
    if found.is_encrypted:
        raise CertificateError(f"the CA's key has a passphrase; {REMOVE_PASSPHRASE.format('THE_KEY')}")
    try:
        key = serialization.load_pem_private_key(found.text.encode(), None)
    except (ValueError, TypeError) as error:
        raise CertificateError("no PEM-encoded data found") from error
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise CertificateError("failed to create certificate: the CA's key is not an ECDSA key")
    return key


def write_public(path: str, data: bytes) -> None:
    _write(path, data, 0o666)


def write_key(path: str, data: bytes) -> None:
    _write(path, data, 0o600)


def _write(path: str, data: bytes, mode: int) -> None:
    """Creates a file with the given permissions. Fails if it exists, because an overwritten key would be lost."""
    with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as file:
        file.write(data)
