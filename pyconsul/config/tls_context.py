"""Creates the TLS contexts that the configuration describes. Errors have Consul's messages."""

import ssl
import stat
import warnings
from pathlib import Path

from pyconsul.config.sections import TlsProtocolConfig
from pyconsul.errors import ConfigError
from pyconsul.system import pem
from pyconsul.system.oserrors import go_error

VERSIONS = {
    "": ssl.TLSVersion.TLSv1_2,
    "TLS_AUTO": ssl.TLSVersion.TLSv1_2,
    "TLSv1_0": ssl.TLSVersion.TLSv1,
    "TLSv1_1": ssl.TLSVersion.TLSv1_1,
    "TLSv1_2": ssl.TLSVersion.TLSv1_2,
    "TLSv1_3": ssl.TLSVersion.TLSv1_3,
}

CIPHERS = {
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA": "ECDHE-ECDSA-AES128-SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256": "ECDHE-ECDSA-AES128-GCM-SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA": "ECDHE-ECDSA-AES256-SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384": "ECDHE-ECDSA-AES256-GCM-SHA384",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-ECDSA-CHACHA20-POLY1305",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA": "ECDHE-RSA-AES128-SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256": "ECDHE-RSA-AES128-GCM-SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA": "ECDHE-RSA-AES256-SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384": "ECDHE-RSA-AES256-GCM-SHA384",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-RSA-CHACHA20-POLY1305",
}
"""OpenSSL's names of the suites that Consul accepts, for TLS 1.2 and below."""

OLD_VERSIONS_ALLOWED = ":@SECLEVEL=0"
"""The cipher list suffix that permits TLS 1.0 and 1.1. Without it, OpenSSL refuses them whatever the minimum is."""


def incoming_context(part: TlsProtocolConfig) -> ssl.SSLContext:
    """Creates the server-side TLS context for incoming connections. Raises ConfigError."""
    context = pem.AnchoredContext(ssl.PROTOCOL_TLS_SERVER)
    # TLS 1.3 session tickets are disabled: hardly any client resumes a session, and each ticket costs a tenth of a
    # handshake. Sessions of older TLS versions can still be resumed.
    context.num_tickets = 0
    _configure(context, part)
    if part.verify_incoming:
        _load_ca_certificates(context, part)
        context.verify_mode = ssl.CERT_REQUIRED
    return context


def outgoing_context(part: TlsProtocolConfig) -> ssl.SSLContext:
    """Creates the client-side TLS context for outgoing connections. Raises ConfigError.

    The context verifies the server's certificate if ``verify_outgoing`` is set. It does not verify the host name.
    """
    context = pem.AnchoredContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    _configure(context, part)
    if part.verify_outgoing:
        _load_ca_certificates(context, part)
    else:
        context.verify_mode = ssl.CERT_NONE
    return context


def check_files(part: TlsProtocolConfig) -> None:
    """Checks that the certificates can be loaded, even if nothing uses them yet. Raises ConfigError."""
    context = pem.AnchoredContext(ssl.PROTOCOL_TLS_SERVER)
    _configure(context, part)
    if part.ca_file or part.ca_path:
        _load_ca_certificates(context, part)


def ca_certificates(part: TlsProtocolConfig) -> list[str]:
    """Returns the configured CA certificates as PEM strings. Raises ConfigError if they cannot be loaded."""
    if not (part.ca_file or part.ca_path):
        return []
    context = pem.AnchoredContext(ssl.PROTOCOL_TLS_SERVER)
    _load_ca_certificates(context, part)
    return list(map(ssl.DER_cert_to_PEM_cert, context.get_ca_certs(binary_form=True)))


def ca_files(part: TlsProtocolConfig) -> list[Path]:
    """Returns the CA files to load: ``ca_file`` if it is set, and otherwise the files under ``ca_path``.

    Raises ConfigError if ``ca_path`` is inaccessible or has no files.
    """
    return [Path(part.ca_file)] if part.ca_file else _files_in(part.ca_path) if part.ca_path else []


def _configure(context: ssl.SSLContext, part: TlsProtocolConfig) -> None:
    context.options |= ssl.OP_NO_RENEGOTIATION
    minimum = VERSIONS[part.tls_min_version]
    names = [name.strip() for name in part.tls_cipher_suites.split(",") if name.strip()]
    for name in names:
        if name not in CIPHERS:
            raise ConfigError(f'tls_cipher_suites: unsupported cipher "{name}", please specify some of {list(CIPHERS)}')
    ciphers = ":".join(map(CIPHERS.__getitem__, names)) or "DEFAULT"
    context.set_ciphers(ciphers + (OLD_VERSIONS_ALLOWED if minimum < ssl.TLSVersion.TLSv1_2 else ""))
    with warnings.catch_warnings():
        # Python warns about TLS 1.0 and 1.1, but these versions are only enabled if the operator asks for them.
        warnings.simplefilter("ignore", DeprecationWarning)
        context.minimum_version = minimum
    if part.cert_file and part.key_file:
        _load_certificate(context, part.cert_file, part.key_file)


def _load_certificate(context: ssl.SSLContext, cert_file: str, key_file: str) -> None:
    try:
        pem.use_certificate(context, cert_file, key_file)
    except ConfigError as error:
        raise ConfigError(f"Failed to load cert/key pair: {error}") from error


def _load_ca_certificates(context: pem.AnchoredContext, part: TlsProtocolConfig) -> None:
    # Any configured CA is a trust anchor, even an intermediate one.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    for file in ca_files(part):
        try:
            context.anchors |= frozenset(pem.load_ca_file(context, str(file)))
        except ConfigError as error:
            raise ConfigError(f"Error loading CA File: {error}") from error
        except OSError as error:
            raise ConfigError(f"Error loading from {file}: {go_error('open', str(file), error)}") from error


def _files_in(ca_path: str) -> list[Path]:
    """Returns all files under a directory, recursively, or the path itself if it is a file.

    Raises ConfigError if no file is found.
    """
    top = Path(ca_path)
    try:
        if stat.S_ISREG(top.stat().st_mode):
            return [top]
        files = sorted(each for each in top.rglob("*") if each.is_file())
    except OSError as error:
        raise ConfigError(go_error("lstat", ca_path, error)) from error
    if not files:
        raise ConfigError(f"Error loading from CAPath: no CAs found in {ca_path}")
    return files
