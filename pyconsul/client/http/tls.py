"""TLS for the client: contexts from the settings, and Go's error messages.

The blocking client imports this module only for HTTPS, or to validate certificate files.
"""

import os
import socket
import ssl

from pyconsul.client.http.dial import connect_tcp
from pyconsul.client.http.errors import Failure, SettingsError
from pyconsul.client.http.settings import Settings
from pyconsul.errors import ConfigError
from pyconsul.system import pem
from pyconsul.system.oserrors import go_error

_REASONS = {
    "WRONG_VERSION_NUMBER": "http: server gave HTTP response to HTTPS client",
    "HTTP_REQUEST": "http: server gave HTTP response to HTTPS client",
    "SSLV3_ALERT_BAD_CERTIFICATE": "remote error: tls: bad certificate",
    "TLSV13_ALERT_CERTIFICATE_REQUIRED": "remote error: tls: certificate required",
    "SSLV3_ALERT_HANDSHAKE_FAILURE": "remote error: tls: handshake failure",
    "TLSV1_ALERT_UNKNOWN_CA": "remote error: tls: unknown certificate authority",
    "TLSV1_ALERT_PROTOCOL_VERSION": "remote error: tls: protocol version not supported",
    "UNEXPECTED_EOF_WHILE_READING": "EOF",
}

_EXPIRED = 10  # OpenSSL's X509_V_ERR_CERT_HAS_EXPIRED
_HOST_MISMATCH = (62, 64)  # X509_V_ERR_HOSTNAME_MISMATCH, X509_V_ERR_IP_ADDRESS_MISMATCH


def context(settings: Settings, check_name: bool = True) -> ssl.SSLContext:
    """Builds the client's TLS context. Raises SettingsError if a CA, certificate or key file is unusable."""
    made = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    made.minimum_version = ssl.TLSVersion.TLSv1_2
    if not settings.verify:
        made.check_hostname = False
        made.verify_mode = ssl.CERT_NONE
    else:
        made.check_hostname = check_name
        _load_ca_certificates(made, settings)
    if settings.client_cert:
        try:
            pem.use_certificate(made, settings.client_cert, settings.client_key)
        except ConfigError as error:
            raise SettingsError(str(error)) from error
    return made


def _load_ca_certificates(made: ssl.SSLContext, settings: Settings) -> None:
    made.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # an intermediate CA can be a trust anchor, too
    files = []
    if settings.ca_file:
        try:
            with open(settings.ca_file, "rb"):
                files.append(settings.ca_file)
        except OSError as error:
            reason = go_error("open", settings.ca_file, error)
            raise SettingsError(f"Error loading CA File: {reason}") from error
    elif settings.ca_path:
        try:
            os.lstat(settings.ca_path)
            for root, _, names in os.walk(settings.ca_path):
                files += [os.path.join(root, name) for name in sorted(names)]
        except OSError as error:
            raise SettingsError(go_error("lstat", settings.ca_path, error)) from error
    else:
        pem.load_system_cas(made)
    for path in files:
        try:
            pem.load_ca_file(made, path)
        except (ConfigError, OSError) as error:
            raise SettingsError(f"Error loading CA File: Couldn't parse PEM in: {path}") from error


def wrap(connection: socket.socket, settings: Settings) -> socket.socket:
    """Performs the TLS handshake and returns the TLS socket. On error, closes the connection and raises Failure."""
    name = settings.tls_server_name or settings.host
    try:
        made = settings.tls_context or context(settings)
        return made.wrap_socket(connection, server_hostname=name or None)
    except ssl.SSLCertVerificationError as error:
        connection.close()
        if error.verify_code in _HOST_MISMATCH:
            raise Failure(_name_mismatch(settings, name, connection.gettimeout())) from error
        if error.verify_code == _EXPIRED:
            raise Failure("x509: certificate has expired or is not yet valid") from error
        raise Failure("x509: certificate signed by unknown authority") from error
    except OSError as error:
        connection.close()
        raise Failure(describe(error) or str(error)) from error


def _name_mismatch(settings: Settings, name: str, timeout_s: float | None) -> str:
    """Returns the error message for a host name mismatch, listing the names that the certificate is valid for.

    The names are fetched by a second handshake without the name check. No application data is sent on that connection.
    """
    try:
        with (
            connect_tcp(settings.host, settings.connect_port, timeout_s) as plain,
            context(settings, check_name=False).wrap_socket(plain, server_hostname=name) as wrapped,
        ):
            certificate = wrapped.getpeercert() or {}
    except OSError, Failure:
        certificate = {}
    kind = "IP Address" if _is_address(name) else "DNS"
    alternatives = certificate.get("subjectAltName", ())
    names = [str(pair[1]) for pair in alternatives if pair[0] == kind]
    if not names:
        return f"x509: certificate is not valid for any names, but wanted to match {name}"
    return f"x509: certificate is valid for {', '.join(names)}, not {name}"


def _is_address(name: str) -> bool:
    for family in (socket.AF_INET, socket.AF_INET6):
        try:
            socket.inet_pton(family, name)
        except OSError:
            continue
        return True
    return False


def describe(error: OSError) -> str:
    """Returns Go's message for a TLS error, or "" for any other error."""
    reason = getattr(error, "reason", None)
    if not isinstance(reason, str):
        return ""
    return _REASONS.get(reason, f"tls: {reason.lower().replace('_', ' ')}")
