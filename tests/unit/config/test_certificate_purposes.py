"""A certificate that only OpenSSL refuses is named at the start. The verdicts are compared with real handshakes."""

import ssl
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID as Purpose
from msgspec.structs import replace

from pyconsul.config.certificate_purposes import CLIENT, SERVER
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.config.tls_context import incoming_context, outgoing_context
from pyconsul.net.tls import _reason
from pyconsul.testing.config import agent_config

CA_KEY, EC_KEY = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
USAGES = (
    "digital_signature content_commitment key_encipherment data_encipherment key_agreement key_cert_sign crl_sign "
    "encipher_only decipher_only"
)
ANY = x509.ExtendedKeyUsage([Purpose.ANY_EXTENDED_KEY_USAGE])
BOTH = {CLIENT, SERVER}


@pytest.fixture(scope="module")
def rsa_key() -> rsa.RSAPrivateKey:
    return rsa.generate_private_key(65537, 2048)


def usage(*names: str) -> x509.KeyUsage:
    return x509.KeyUsage(**{name: name in names for name in USAGES.split()})


def netscape(bits: int) -> x509.UnrecognizedExtension:
    return x509.UnrecognizedExtension(x509.ObjectIdentifier("2.16.840.1.113730.1.1"), bytes([3, 2, 0, bits]))


def configured(folder: Path, key: Any, of_leaf: list[Any], of_ca: list[Any]) -> RuntimeConfig:
    validity = datetime(2020, 1, 1, tzinfo=UTC), datetime(2120, 1, 1, tzinfo=UTC)
    for name, own, extensions in (("ca", CA_KEY, [x509.BasicConstraints(True, None), *of_ca]), ("leaf", key, of_leaf)):
        subject, issuer = (x509.Name.from_rfc4514_string(f"CN={each}") for each in (name, "ca"))
        builder = x509.CertificateBuilder(issuer, subject, own.public_key(), 1, *validity)
        for extension in extensions:
            builder = builder.add_extension(extension, critical=False)
        (folder / f"{name}.pem").write_bytes(builder.sign(CA_KEY, hashes.SHA256()).public_bytes(Encoding.PEM))
    (folder / "key.pem").touch(0o600)
    (folder / "key.pem").write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    files = {"ca_file": "ca.pem", "cert_file": "leaf.pem", "key_file": "key.pem"}
    return agent_config(server=True, tls={"defaults": {name: str(folder / file) for name, file in files.items()}})


def refusal(config: RuntimeConfig, role: str) -> ssl.SSLError | None:
    """Of a handshake in TLS 1.2, whose rules for keys are the stricter ones. Only ``role`` is verified."""
    part = replace(config.tls.internal_rpc, verify_incoming=role == CLIENT, verify_outgoing=role == SERVER)
    up, down, incoming = ssl.MemoryBIO(), ssl.MemoryBIO(), incoming_context(part)
    incoming.maximum_version = ssl.TLSVersion.TLSv1_2
    ends = (outgoing_context(part).wrap_bio(down, up), incoming.wrap_bio(up, down, server_side=True))
    try:
        for end in ends * 3:
            with suppress(ssl.SSLWantReadError):
                end.do_handshake()
    except ssl.SSLError as error:
        return error
    assert all(end.version() for end in ends)
    return None


@pytest.mark.parametrize(
    ("of_leaf", "of_ca", "named", "with_rsa", "with_ec"),
    [
        ([], [], "", set(), set()),
        ([usage("digital_signature"), netscape(0xC0)], [usage("key_cert_sign"), netscape(1)], "", set(), set()),
        ([usage("key_encipherment", "data_encipherment")], [], "keyUsage", {CLIENT}, BOTH),
        ([usage("content_commitment")], [], "keyUsage", BOTH, BOTH),
        ([netscape(0x40)], [], "nsCertType", {CLIENT}, {CLIENT}),
        ([netscape(0x80)], [], "nsCertType", {SERVER}, {SERVER}),
        ([ANY], [], "anyExtendedKeyUsage", BOTH, BOTH),
        ([x509.ExtendedKeyUsage([*ANY, Purpose.SERVER_AUTH])], [], "anyExtendedKeyUsage", {CLIENT}, {CLIENT}),
        ([], [ANY], "anyExtendedKeyUsage", BOTH, BOTH),
    ],
)
def test_config_warns_of_exactly_the_tls_roles_in_which_openssl_refuses_the_certificate(
    tmp_path: Path,
    rsa_key: Any,
    of_leaf: list[Any],
    of_ca: list[Any],
    named: str,
    with_rsa: set[str],
    with_ec: set[str],
) -> None:
    for key, roles in ((rsa_key, with_rsa), (EC_KEY, with_ec)):
        config = configured(tmp_path, key, of_leaf, of_ca)
        warnings = [warning for warning in config.warnings if "OpenSSL" in warning]
        assert {role for role in BOTH if refusal(config, role)} == roles
        assert {role for role in BOTH for warning in warnings if f"TLS {role}" in warning} == roles
        file = str(tmp_path / ("ca.pem" if of_ca else "leaf.pem"))
        assert all(file in warning and named in warning and "issued again" in warning for warning in warnings)


def test_a_wrong_extended_key_usage_is_refused_and_the_log_says_why(tmp_path: Path) -> None:
    config = configured(tmp_path, EC_KEY, [x509.ExtendedKeyUsage([Purpose.SERVER_AUTH])], [])
    error = refusal(config, CLIENT)
    assert error is not None and "needs clientAuth" in _reason(error)


def test_unparsable_certificate_extension_causes_no_error_or_warning(tmp_path: Path) -> None:
    damaged = x509.UnrecognizedExtension(x509.OID_CERTIFICATE_POLICIES, b"\x05\x00")
    assert not [each for each in configured(tmp_path, EC_KEY, [damaged], []).warnings if "OpenSSL" in each]
