"""X.509 for the Connect CA: roots, intermediates, leaf certificates and CSRs, with SPIFFE IDs as URI SANs.

Key generation may take seconds (RSA), and this module is slow to import: call it from a thread (``in_x509_thread``).
"""

import hashlib
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any

import msgspec
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.asymmetric.types import CertificatePublicKeyTypes
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from pyconsul.codec.go_numbers import UINT64_MAX
from pyconsul.errors import CallerError
from pyconsul.model.ca import Certificate, Root
from pyconsul.server.connect.spiffe import Host
from pyconsul.system.pem import REMOVE_PASSPHRASE, blocks_in

Key = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey

CURVES = {224: ec.SECP224R1(), 256: ec.SECP256R1(), 384: ec.SECP384R1(), 521: ec.SECP521R1()}
BACKDATE_SECONDS = 60
"""By how much certificates are backdated, to allow for clock skew."""


def new_key(kind: str, bits: int) -> Key:
    if kind == "rsa":
        return rsa.generate_private_key(public_exponent=65537, key_size=bits)
    return ec.generate_private_key(CURVES[bits])


def new_root(trust_domain: str, key: Key, now: float, seconds: float) -> Root:
    """Returns a self-signed root for ``spiffe://<trust domain>``."""
    serial = x509.random_serial_number() >> 96  # Clients parse the serial as a 64-bit number.
    name = f"pri-{serial:x}.consul.ca.{trust_domain[:8]}.consul"
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    builder = _builder(subject, subject, key.public_key(), serial, now, now + seconds)
    builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    builder = builder.add_extension(key_usage(signs_certificates=True), critical=True)
    builder = builder.add_extension(_uri(f"spiffe://{trust_domain}"), critical=False)
    return root_of(_signed(builder, key, x509.SubjectKeyIdentifier.from_public_key(key.public_key())), key)


def given_root(certificate: str, private_key: str) -> Root:
    """Returns the root for a certificate and key that an operator supplied, both in PEM.

    Raises CallerError if the certificate is not a CA's, or the key does not match.
    """
    key = read_key(private_key)
    pem = next((block.text for block in blocks_in(certificate) if block.is_certificate), "")
    try:
        found = x509.load_pem_x509_certificate(pem.encode())
        is_ca = found.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    except (ValueError, x509.ExtensionNotFound) as error:
        raise CallerError(f"error parsing root certificate: {error}", 500) from error
    if not is_ca or found.public_key() != key.public_key():
        raise CallerError("RootCert must be the certificate of an authority, and PrivateKey its key", 500)
    return root_of(found, key)


def read_key(private_key: str, is_stored: bool = False) -> Key:
    """Parses a private key in PEM. Raises CallerError unless it is an EC or RSA key without a passphrase.

    ``is_stored`` says that the key was validated when it was written, and skips the validation of an RSA key, which
    holds the GIL for up to half a second.
    """
    found = next((block for block in blocks_in(private_key) if block.is_key), None)
    if found is not None and found.is_encrypted:
        remedy = REMOVE_PASSPHRASE.format("KEY_FILE")
        raise CallerError(f"error parsing private key: it has a passphrase; {remedy}", 500)
    try:
        pem = found.text.encode() if found else b""
        key = serialization.load_pem_private_key(pem, None, unsafe_skip_rsa_key_validation=is_stored)
    except (ValueError, TypeError) as error:
        raise CallerError(f"error parsing private key: {error}", 500) from error
    if not isinstance(key, ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey):
        raise CallerError("error parsing private key: it must be an EC or RSA key", 500)
    return key


def root_of(certificate: x509.Certificate, key: Key) -> Root:
    return Root(
        id=colons(certificate.fingerprint(hashes.SHA1())),
        serial=certificate.serial_number & UINT64_MAX,
        key_id=colons(_key_id(certificate).digest),
        not_before=int(certificate.not_valid_before_utc.timestamp()),
        not_after=int(certificate.not_valid_after_utc.timestamp()),
        certificate=_pem(certificate),
        private_key=_key_pem(key),
        key_type="rsa" if isinstance(key, rsa.RSAPrivateKey) else "ec",
        key_bits=key.key_size,
    )


def cross_signed(new: Root, old: Root) -> str:
    """Returns the new root's certificate, cross-signed by the old root, for peers that trust only the old one."""
    certificate, signer = (x509.load_pem_x509_certificate(root.certificate.encode()) for root in (new, old))
    builder = x509.CertificateBuilder(
        issuer_name=signer.subject,
        subject_name=certificate.subject,
        public_key=certificate.public_key(),
        serial_number=x509.random_serial_number(),
        not_valid_before=certificate.not_valid_before_utc,
        not_valid_after=min(certificate.not_valid_after_utc, signer.not_valid_after_utc),
    )
    for extension in certificate.extensions:
        if not isinstance(extension.value, x509.AuthorityKeyIdentifier):
            builder = builder.add_extension(extension.value, extension.critical)
    return _pem(_signed(builder, read_key(old.private_key, is_stored=True), _key_id(signer)))


def sign_intermediate(root: Root, request: str, trust_domain: str, now: float, seconds: float) -> str:
    """Signs the intermediate CA certificate of a secondary datacenter, in PEM. Raises CallerError."""
    signer, csr = x509.load_pem_x509_certificate(root.certificate.encode()), _read_request(request)
    own = f"spiffe://{trust_domain}"
    for uri in _names_in(csr, x509.UniformResourceIdentifier):
        if uri.lower() != own:
            raise CallerError(f'incoming CSR domain "{uri}" is not valid for our domain "{own}"', 500)
    end, serial = min(now + seconds, root.not_after), x509.random_serial_number() >> 96
    key = csr.public_key()
    builder = _builder(csr.subject, signer.subject, key, serial, now, end, _key_id_of_consul(key))
    builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
    builder = builder.add_extension(key_usage(signs_certificates=True), critical=True)
    builder = builder.add_extension(_uri(own), critical=not csr.subject)
    return _pem(_signed(builder, read_key(root.private_key, is_stored=True), _key_id(signer)))


def intermediate_csr(trust_domain: str, datacenter: str, key: Key) -> str:
    """Returns the CSR of a secondary datacenter for its intermediate certificate."""
    name = f"sec-{x509.random_serial_number() >> 128:x}.{datacenter}.consul.ca.{trust_domain[:8]}.consul"
    builder = x509.CertificateSigningRequestBuilder(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name[:64])]))
    builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
    builder = builder.add_extension(_uri(f"spiffe://{trust_domain}"), critical=False)
    return builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM).decode()


def with_intermediate(root: Root, signer: str, key: Key) -> Root:
    """Returns the primary's root, with the intermediate certificate ``signer`` and key that a secondary signs with."""
    found = x509.load_pem_x509_certificate(signer.encode())
    return msgspec.structs.replace(
        root, signer=_pem(found), private_key=_key_pem(key), key_id=colons(_key_id(found).digest)
    )


def lifetime(certificate: str) -> tuple[float, float]:
    """Returns the certificate's validity period, in seconds since 1970."""
    found = x509.load_pem_x509_certificate(certificate.encode())
    return found.not_valid_before_utc.timestamp(), found.not_valid_after_utc.timestamp()


def new_csr(hosts: Sequence[Host] = ()) -> tuple[str, str]:
    """Returns a new private key and a CSR for it, in PEM. The CSR asks for ``hosts``; the CA adds the SPIFFE ID."""
    key = ec.generate_private_key(ec.SECP256R1())
    builder = x509.CertificateSigningRequestBuilder(x509.Name([]))
    if hosts:
        builder = builder.add_extension(x509.SubjectAlternativeName(_general_names(hosts)), critical=True)
    return _key_pem(key), builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM).decode()


def names_in(request: str) -> tuple[str, list[Host]]:
    """Returns the single URI SAN of a CSR, and its DNS names and IP addresses. Raises CallerError."""
    csr = _read_request(request)
    uris = _names_in(csr, x509.UniformResourceIdentifier)
    if len(uris) != 1:
        raise CallerError(f"CSR SAN contains an invalid number of URIs: {len(uris)}", 500)
    if _names_in(csr, x509.RFC822Name):
        raise CallerError("CSR SAN does not allow specifying email addresses", 500)
    return uris[0], _hosts(csr)


def hosts_in(request: str) -> list[Host]:
    """Returns the DNS names and IP addresses of a CSR. Raises CallerError."""
    return _hosts(_read_request(request))


def _hosts(csr: x509.CertificateSigningRequest) -> list[Host]:
    hosts = _names_in(csr, x509.DNSName) + _names_in(csr, x509.IPAddress)
    for host in hosts:
        if not isinstance(host, Host) or not str(host).isascii():
            raise CallerError(f"CSR SAN {str(host)!r} is neither a DNS name in ASCII nor an IP address", 500)
    return hosts


def certify(root: Root, request: str, uri: str, now: float, seconds: float, hosts: Sequence[Host] = ()) -> Certificate:
    """Signs a leaf certificate with the CSR's key and a SPIFFE ID. Raises CallerError."""
    signer, csr = x509.load_pem_x509_certificate((root.signer or root.certificate).encode()), _read_request(request)
    end = min(now + seconds, signer.not_valid_after_utc.timestamp())
    if end <= now:
        what = "intermediate" if root.signer else "root"
        raise CallerError(f"{what} expired: certificate expired, expiration date: {signer.not_valid_after_utc}", 500)
    builder = _builder(x509.Name([]), signer.subject, csr.public_key(), x509.random_serial_number(), now, end)
    builder = builder.add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
    builder = builder.add_extension(key_usage(signs_certificates=False), critical=True)
    purposes = [ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.SERVER_AUTH]
    builder = builder.add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
    # RFC 5280 requires critical SANs if the subject is empty.
    builder = builder.add_extension(_uri(uri, hosts), critical=True)
    found = _signed(builder, read_key(root.private_key, is_stored=True), _key_id(signer))
    serial = found.serial_number
    return Certificate(
        serial=colons(serial.to_bytes((serial.bit_length() + 7) // 8, "big")),
        chain="".join([_pem(found), root.signer, *root.intermediates]),
        uri=uri,
        root_id=root.id,
        not_before=int(found.not_valid_before_utc.timestamp()),
        not_after=int(found.not_valid_after_utc.timestamp()),
    )


def _read_request(request: str) -> x509.CertificateSigningRequest:
    """Parses a CSR in PEM. Raises CallerError if it is malformed, or not signed by its own key."""
    try:
        csr = x509.load_pem_x509_csr(request.encode())
    except ValueError as error:
        raise CallerError(f"error parsing CSR: {error}", 500) from error
    if not csr.is_signature_valid:
        raise CallerError("the CSR is not signed by its own key", 500)
    return csr


def _names_in(request: x509.CertificateSigningRequest, kind: type[Any]) -> list[Any]:
    """Returns the CSR's subject alternative names of one kind. Raises CallerError."""
    try:
        names = request.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return []
    except (ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType) as error:
        raise CallerError(f"error parsing CSR: {error}", 500) from error
    return list(names.get_values_for_type(kind))


def colons(data: bytes) -> str:
    """Formats bytes as fingerprints are shown: ``0a:1b:…``."""
    return data.hex(":")


def _builder(
    subject: x509.Name,
    issuer: x509.Name,
    key: CertificatePublicKeyTypes,
    serial: int,
    begin: float,
    end: float,
    key_id: x509.SubjectKeyIdentifier | None = None,
) -> x509.CertificateBuilder:
    return x509.CertificateBuilder(
        issuer_name=issuer,
        subject_name=subject,
        public_key=key,
        serial_number=serial,
        not_valid_before=_time(begin - BACKDATE_SECONDS),
        not_valid_after=_time(end),
    ).add_extension(key_id or x509.SubjectKeyIdentifier.from_public_key(key), critical=False)


def _key_id_of_consul(key: CertificatePublicKeyTypes) -> x509.SubjectKeyIdentifier:
    """Returns the subject key ID as Consul computes it.

    Consul's leaf certificates name their issuer only by this ID, because the issuer's subject is empty.
    """
    packed = key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return x509.SubjectKeyIdentifier(hashlib.sha256(packed).digest())


def _key_id(certificate: x509.Certificate) -> x509.SubjectKeyIdentifier:
    """Returns the subject key ID that the certificate states, if any, since other CAs may compute it differently."""
    try:
        return certificate.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
    except x509.ExtensionNotFound:
        return x509.SubjectKeyIdentifier.from_public_key(certificate.public_key())


def _signed(builder: x509.CertificateBuilder, key: Key, signer: x509.SubjectKeyIdentifier) -> x509.Certificate:
    """Signs a certificate. ``signer`` becomes its authority key ID, by which clients find the issuer's certificate."""
    identifier = x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(signer)
    return builder.add_extension(identifier, critical=False).sign(key, hashes.SHA256())


def key_usage(signs_certificates: bool) -> x509.KeyUsage:
    """Returns the extension that says what the key of a CA certificate, or of a leaf certificate, may be used for."""
    return x509.KeyUsage(
        digital_signature=True,
        content_commitment=False,
        key_encipherment=not signs_certificates,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        encipher_only=False,
        decipher_only=False,
    )


def _uri(uri: str, hosts: Sequence[Host] = ()) -> x509.SubjectAlternativeName:
    return x509.SubjectAlternativeName([*_general_names(hosts), x509.UniformResourceIdentifier(uri)])


def _general_names(hosts: Sequence[Host]) -> list[x509.GeneralName]:
    return [x509.DNSName(host) if isinstance(host, str) else x509.IPAddress(host) for host in hosts]


def _pem(certificate: x509.Certificate) -> str:
    return certificate.public_bytes(Encoding.PEM).decode()


def _key_pem(key: Key) -> str:
    return key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption()).decode()


def _time(seconds: float) -> datetime:
    return datetime.fromtimestamp(int(seconds), UTC)
