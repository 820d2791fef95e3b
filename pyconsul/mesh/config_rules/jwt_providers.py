"""Validates ``jwt-provider`` config entries, which describe an issuer of the JWTs that requests carry."""

import re

from pyconsul.codec.base64 import decode_base64
from pyconsul.codec.quote import quote
from pyconsul.errors import DecodeError
from pyconsul.mesh.config_rules.parts import Errors, Fields, count, multierror

_CLOCK_SKEW_SECONDS = 30
_URI = re.compile("/|[a-zA-Z][a-zA-Z0-9+.-]*:")
_DISCOVERY = ("STATIC", "STRICT_DNS", "LOGICAL_DNS", "EDS", "ORIGINAL_DST")
_LOCATIONS = {"Header": "header", "QueryParam": "query param", "Cookie": "cookie"}
_TRUSTED_CA = ("Filename", "EnvironmentVariable", "InlineString", "InlineBytes")


def jwt_provider(name: str, fields: Fields) -> Errors:
    fields.setdefault("ClockSkewSeconds", _CLOCK_SKEW_SECONDS)
    if "JSONWebKeySet" not in fields:
        yield "JSONWebKeySet is required"
    keys = fields["JSONWebKeySet"]
    if count(keys, ("Local", "Remote")) != 1:
        yield "must specify exactly one of Local or Remote JSON Web key set"
    yield from _remote(keys["Remote"]) if "Remote" in keys else _local(keys["Local"])
    yield from multierror(_locations(fields))
    if "Forwarding" in fields and "HeaderName" not in fields["Forwarding"]:
        yield "Header name required for forwarding config"


def _local(keys: Fields) -> Errors:
    if count(keys, ("Filename", "JWKS")) != 1:
        yield "must specify exactly one of String or filename for local keyset"
    try:
        decode_base64(keys.get("JWKS", ""))
    except DecodeError:
        yield "JWKS must be valid base64 encoded string"


def _remote(keys: Fields) -> Errors:
    uri, cluster = keys.get("URI", ""), keys.get("JWKSCluster", {})
    if not uri:
        yield "Remote JWKS URI is required"
    if not _URI.match(uri):
        yield f"Remote JWKS URI is invalid: parse {quote(uri)}: invalid URI for request, uri: {uri}"
    pause = keys.get("RetryPolicy", {}).get("RetryPolicyBackOff", {})
    if "MaxInterval" in pause and pause.get("BaseInterval", 0) > pause["MaxInterval"]:
        yield "retry policy backoff's MaxInterval should be greater or equal to BaseInterval"
    if cluster.get("DiscoveryType", "STATIC") not in _DISCOVERY:
        yield f"unsupported jwks cluster discovery type: {quote(cluster['DiscoveryType'])}"
    secured = cluster.get("TLSCertificates")
    if secured is not None and count(secured, ("CaCertificateProviderInstance", "TrustedCA")) != 1:
        yield "must specify exactly one of: CaCertificateProviderInstance or TrustedCA for JKWS' TLSCertificates"
    if secured and "TrustedCA" in secured and count(secured["TrustedCA"], _TRUSTED_CA) != 1:
        choices = "Filename, EnvironmentVariable, InlineString or InlineBytes"
        yield f"must specify exactly one of: {choices} for JWKS' TrustedCA"


def _locations(fields: Fields) -> Errors:
    for location in fields.get("Locations", []):
        if count(location, _LOCATIONS) != 1:
            yield "must set exactly one of: JWT location header, query param or cookie"
        else:
            ((where, found),) = location.items()
            if "Name" not in found:
                yield f"JWT location {_LOCATIONS[where]} name must be specified"
