"""Validation rules that several kinds of config entries share, such as those for TLS settings and HTTP matches."""

from collections.abc import Iterable, Iterator
from typing import Any

from pyconsul.codec.quote import quote
from pyconsul.mesh.service_kinds import error_list
from pyconsul.state.metadata import KEY_BYTES_MAX, PAIRS_MAX, VALUE_BYTES_MAX

Fields = dict[str, Any]
Errors = Iterator[str]

HTTP_PROTOCOLS = ("http", "http2", "grpc")
HTTP_METHODS = ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "CONNECT", "OPTIONS", "TRACE")

_PATHS = ("PathExact", "PathPrefix", "PathRegex")
_HEADER = ("Present", "Exact", "Prefix", "Suffix", "Regex")
_PARAMETER = ("Present", "Exact", "Regex")

_TLS_VERSIONS = ("TLS_AUTO", "TLSv1_0", "TLSv1_1", "TLSv1_2", "TLSv1_3")
_CIPHERS = frozenset(
    f"TLS_{key}_WITH_{cipher}"
    for key in ("ECDHE_ECDSA", "ECDHE_RSA", "RSA")
    for cipher in ("AES_128_GCM_SHA256", "AES_128_CBC_SHA", "AES_256_GCM_SHA384", "AES_256_CBC_SHA")
) | {f"TLS_ECDHE_{key}_WITH_CHACHA20_POLY1305_SHA256" for key in ("ECDSA", "RSA")}

_EXTENSIONS = tuple(f"builtin/{name}" for name in ("lua", "aws/lambda", "property-override", "wasm", "ext-authz"))


def within(where: str, errors: Iterable[str]) -> Errors:
    """Prefixes each error with its location."""
    return (where + error for error in errors)


def multierror(errors: Iterable[str]) -> Errors:
    """Combines all errors into one message in the format of Go's multierror. Yields nothing if there are none."""
    found = list(errors)
    if found:
        yield error_list(found)


def count(part: Fields, names: Iterable[str]) -> int:
    """Returns how many of the named fields are set in ``part``."""
    return sum(name in part for name in names)


def meta(pairs: dict[str, str]) -> Errors:
    if len(pairs) > PAIRS_MAX:
        yield f"Meta exceeds maximum element count {PAIRS_MAX}"
    for key, value in pairs.items():
        if len(key.encode()) > KEY_BYTES_MAX:
            yield f"Meta key {quote(key)} exceeds maximum length {KEY_BYTES_MAX}"
        if len(value.encode()) > VALUE_BYTES_MAX:
            yield f"Meta value for key {quote(key)} exceeds maximum length {VALUE_BYTES_MAX}"


def request_match(where: str, joint: str, match: Fields) -> Errors:
    """Validates an HTTP match. ``joint`` separates the location from a field name in messages."""
    at = where + joint
    for name in _PATHS[:2]:
        if not match.get(name, "/").startswith("/"):
            yield f"{at}{name} doesn't start with '/': {quote(match[name])}"
    if count(match, _PATHS) > 1:
        yield f"{where} should only contain at most one of PathExact, PathPrefix, or PathRegex"
    for name, ways in (("Header", _HEADER), ("QueryParam", _PARAMETER)):
        for number, wanted in enumerate(match.get(name, [])):
            if "Name" not in wanted:
                yield f"{at}{name}[{number}] missing required Name field"
            if count(wanted, ways) != 1:
                yield f"{at}{name}[{number}] should only contain one of {', '.join(ways[:-1])}, or {ways[-1]}"
    if "Methods" in match:
        methods = match["Methods"] = [method.upper() for method in match["Methods"]]
        for number, method in enumerate(methods):
            if method not in HTTP_METHODS:
                yield f"{at}Methods contains an invalid method {quote(method)}"
            if method in methods[:number]:
                yield f"{at}Methods contains {quote(method)} more than once"


def tls(least: str, most: str, ciphers: list[str]) -> Errors:
    """Validates the minimum and maximum TLS version, which may be empty, and the cipher suites."""
    for version in (least, most):
        if version and version not in _TLS_VERSIONS:
            yield f"no matching TLS version found for {version}, please specify one of [{', '.join(_TLS_VERSIONS)}]"
    if "TLS_AUTO" not in (least, most) and least > most != "":
        yield f"configuring max version {most} less than the configured min version {least} is invalid"
    if ciphers and least == "TLSv1_3":
        yield (
            "configuring CipherSuites is only applicable to connections negotiated with TLS 1.2 or earlier, "
            f"TLSMinVersion is set to {least}"
        )
    unknown = [cipher for cipher in ciphers if cipher not in _CIPHERS]
    if unknown:
        yield f"no matching Envoy TLS cipher suite found for {','.join(unknown)}"


def tls_range(part: Fields) -> Errors:
    return tls(part.get("TLSMinVersion", ""), part.get("TLSMaxVersion", ""), part.get("CipherSuites", []))


def mutual_tls_mode(fields: Fields) -> Errors:
    mode = fields.get("MutualTLSMode", "")
    if mode not in ("", "strict", "permissive"):
        yield f'Invalid MutualTLSMode {quote(mode)}. Must be one of "", "strict", or "permissive".'


def extensions(fields: Fields) -> Errors:
    """Validates Envoy extensions. Their arguments and versions are not checked."""
    for at, extension in enumerate(fields.get("EnvoyExtensions", [])):
        name = extension.get("Name", "")
        if not name:
            yield f"invalid EnvoyExtensions[{at}]: Name is required"
        elif name not in _EXTENSIONS:
            yield f"invalid EnvoyExtensions[{at}][{name}]: name {quote(name)} is not a built-in extension"


def is_domain(name: str) -> bool:
    """Returns whether a DNS name has at most 255 bytes, and 1 to 63 in each label.

    A trailing dot does not count. The characters are not checked.
    """
    labels = [len(label.encode()) for label in name.removesuffix(".").split(".")]
    return all(0 < length < 64 for length in labels) and sum(labels) + len(labels) <= 256


def beyond_wildcard(host: str) -> bool:
    """Returns whether the host name has a ``*`` anywhere but in a leading ``*.``. A lone ``*`` gives True."""
    return "*" in host.removeprefix("*.")
