"""What checks of several kinds are tried against, and what all tests of local services share."""

import ssl
from collections.abc import Iterator
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from pyconsul.net.outbound.tls import SYSTEM_CONTEXTS
from pyconsul.system.pem import use_pem
from pyconsul_cli.certificates import create_ca, create_certificate


@pytest.fixture(autouse=True)
def _patient_ttl_updates(monkeypatch: pytest.MonkeyPatch) -> None:
    """A busy machine must not look like a stalled disk."""
    monkeypatch.setattr("pyconsul.local.file_writer.PATIENCE_SECONDS", 60.0)
    monkeypatch.setattr("pyconsul.local.file_writer.STALLED_SECONDS", 600.0)


@pytest.fixture
def untrusted(tmp_path: Path) -> ssl.SSLContext:
    """Of a server whose authority nobody knows."""
    authority = create_ca(10, "consul", "", "", [])
    made = create_certificate(authority.certificate_pem, authority.key_pem, 10, ["s"], ["127.0.0.1"], True)
    certificate, key = tmp_path / "cert.pem", tmp_path / "key.pem"
    certificate.write_bytes(made.certificate_pem)
    key.write_bytes(made.key_pem)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    return context


@pytest.fixture
def home_made(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ssl.SSLContext]:
    """Of a server whose authority this system knows. Its certificate has no Authority Key Identifier, which Python's
    default context demands."""
    authority = create_ca(10, "consul", "", "", [])
    made = create_certificate(authority.certificate_pem, authority.key_pem, 10, ["s"], ["127.0.0.1"], True)
    full = x509.load_pem_x509_certificate(made.certificate_pem)
    names = full.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    times = (full.not_valid_before_utc, full.not_valid_after_utc)
    builder = x509.CertificateBuilder(full.issuer, full.subject, full.public_key(), 1, *times, [names])
    plain = builder.sign(serialization.load_pem_private_key(authority.key_pem, None), hashes.SHA256())
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    use_pem(context, (made.key_pem + plain.public_bytes(serialization.Encoding.PEM)).decode())
    (tmp_path / "ca.pem").write_bytes(authority.certificate_pem)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    SYSTEM_CONTEXTS.forget()
    yield context
    SYSTEM_CONTEXTS.forget()
