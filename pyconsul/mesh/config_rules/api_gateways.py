"""Validates ``api-gateway`` config entries, and the routes and certificates that belong to them."""

import re

from pyconsul.codec.quote import quote
from pyconsul.mesh.config_rules.parts import HTTP_METHODS, Errors, Fields, beyond_wildcard, is_domain, tls, within

_LISTENER_NAME = re.compile(r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*")
_RSA_BITS_MIN = 2048
_HTTP_MATCHES = {
    "Query": (("exact", "present", "regex"), "present, exact, or regex"),
    "Headers": (("exact", "prefix", "regex", "suffix", "present"), "present, exact, prefix, suffix, or regex"),
}


def api_gateway(name: str, fields: Fields) -> Errors:
    listeners = fields.get("Listeners", [])
    if not listeners:
        yield "api gateway must have at least one listener"
    labels: set[str] = set()
    ports: dict[int, Fields] = {}
    for listener in listeners:
        label, port = listener.get("Name", ""), listener.get("Port", 0)
        listener["Protocol"] = listener.get("Protocol", "").lower()
        if not _LISTENER_NAME.fullmatch(label):
            yield (
                f"listener name {quote(label)} is invalid, must be at least 1 character and contain only letters, "
                "numbers, or dashes"
            )
        if label in labels:
            yield f"found multiple listeners with the name {quote(label)}"
        labels.add(label)
        other = ports.setdefault(port, listener)
        if any(other.get(field) != listener.get(field) for field in ("Hostname", "Protocol")):
            yield f"listeners {quote(other['Name'])} and {quote(label)} cannot be merged"
        yield from _api_listener(listener, port)


def _api_listener(listener: Fields, port: int) -> Errors:
    protocol, host, secured = listener["Protocol"], listener.get("Hostname", ""), listener.get("TLS", {})
    if protocol not in ("http", "tcp"):
        yield f"unsupported listener protocol {quote(protocol)}, must be one of 'tcp', or 'http'"
    if protocol == "tcp" and host:
        yield "hostname specification is not supported when using TCP"
    if not 0 < port <= 65535:
        yield f"listener port {port} not in the range 1-65535"
    if beyond_wildcard(host):
        yield f"host {quote(host)} is not valid, a wildcard specifier is only allowed as the left-most label"
    for certificate in secured.get("Certificates", []):
        kind = certificate.setdefault("Kind", "inline-certificate")
        if kind != "inline-certificate":
            yield f"unsupported certificate kind: {quote(kind)}, must be 'inline-certificate'"
        if "Name" not in certificate:
            yield "certificate reference must have a name"
    yield from tls(secured.get("MinVersion", ""), secured.get("MaxVersion", ""), secured.get("CipherSuites", []))


def tcp_route(name: str, fields: Fields) -> Errors:
    if len(fields.get("Services", [])) > 1:
        yield "tcp-route currently only supports one service"
    yield from _parents(fields)


def _parents(fields: Fields) -> Errors:
    seen = set()
    for parent in fields.get("Parents", []):
        kind = parent.setdefault("Kind", "api-gateway")
        if kind != "api-gateway":
            yield f"unsupported parent kind: {quote(kind)}, must be 'api-gateway'"
        which = parent.get("Name"), parent.get("SectionName")
        if which in seen:
            yield "route parents must be unique"
        seen.add(which)


def http_route(name: str, fields: Fields) -> Errors:
    for host in fields.get("Hostnames", []):
        if not is_domain(host):
            yield f"host {quote(host)} must be a valid DNS hostname"
        if "*" in host:
            yield f"host {quote(host)} must not be a wildcard"
    yield from _parents(fields)
    for at, rule in enumerate(fields.get("Rules", [])):
        for number, match in enumerate(rule.get("Matches", [])):
            yield from within(f"Rule[{at}], Match[{number}], ", _http_match(match))
        for service in rule.get("Services", []):
            service["Weight"] = max(service.get("Weight", 1), 1)


def _http_match(match: Fields) -> Errors:
    if "Method" in match:
        match["Method"] = match["Method"].upper()
        if match["Method"] not in HTTP_METHODS:
            yield f"Method contains an invalid method {quote(match['Method'])}"
    for part, (ways, told) in _HTTP_MATCHES.items():
        for at, wanted in enumerate(match.get(part, [])):
            if "Name" not in wanted:
                yield f"{part}[{at}], missing required Name field"
            if wanted.get("Match") not in ways:
                yield f"{part}[{at}], match type should be one of {told}"
    path = match.setdefault("Path", {})
    if "Match" not in path:
        path |= {"Match": "prefix", "Value": "/"}
    if path["Match"] not in ("exact", "prefix", "regex"):
        yield "Path, match type should be one of exact, prefix, or regex"
    if path["Match"] != "regex" and not path.get("Value", "").startswith("/"):
        yield f"Path, {path['Match']} type match doesn't start with '/': {quote(path.get('Value', ''))}"


def inline_certificate(name: str, fields: Fields) -> Errors:
    private_key, certificate = fields.get("PrivateKey", ""), fields.get("Certificate", "")
    if "-----BEGIN " not in private_key:
        yield "failed to parse private key PEM"
    if "-----BEGIN " not in certificate:
        yield "failed to parse certificate PEM"
    from cryptography import x509  # The library is slow to import, so it is loaded only when needed.
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey
    from cryptography.hazmat.primitives.serialization import load_pem_private_key

    try:
        # Validating the primes takes a second for a long key, and a bad key harms only its owner.
        key = load_pem_private_key(private_key.encode(), None, unsafe_skip_rsa_key_validation=True)
    except ValueError, TypeError, UnsupportedAlgorithm:
        yield "tls: failed to parse private key"
        return
    if isinstance(key, RSAPrivateKey) and key.key_size < _RSA_BITS_MIN and "BEGIN RSA " in private_key:
        yield f"key length must be at least {_RSA_BITS_MIN} bits"
    try:
        found = x509.load_pem_x509_certificate(certificate.encode())
        matches = found.public_key() == key.public_key()
        hosts = [str(each.value) for each in found.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)] or [""]
        others = [each.value for each in found.extensions if isinstance(each.value, x509.SubjectAlternativeName)]
    except ValueError, UnsupportedAlgorithm:
        yield "failed to parse certificate: x509: malformed certificate"
        return
    if not matches:
        yield "tls: private key does not match public key"
    for host in hosts + [host for names in others for host in names.get_values_for_type(x509.DNSName)]:
        if not is_domain(host):
            yield f"host {quote(host)} must be a valid DNS hostname"
