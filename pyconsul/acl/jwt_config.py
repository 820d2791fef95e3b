"""Auth methods of type ``jwt``: their configuration, claim validation and claim mappings."""

from collections.abc import Mapping
from typing import Any

import msgspec

from pyconsul.acl.weak_fields import WEAK_NANOSECONDS, WEAK_TEXT, WEAK_TEXT_MAP, WEAK_TEXTS
from pyconsul.codec.duration import SECOND
from pyconsul.codec.fields import Field, Reader
from pyconsul.codec.quote import quote
from pyconsul.errors import CallerError, DecodeError

_FIELDS = Reader(
    (
        Field("JWTValidationPubKeys", "keys", WEAK_TEXTS),
        Field("JWKSURL", "jwks_url", WEAK_TEXT),
        Field("JWKSCACert", "jwks_ca", WEAK_TEXT),
        Field("OIDCDiscoveryURL", "discovery_url", WEAK_TEXT),
        Field("OIDCDiscoveryCACert", "discovery_ca", WEAK_TEXT),
        Field("JWTSupportedAlgs", "algorithms", WEAK_TEXTS),
        Field("BoundIssuer", "issuer", WEAK_TEXT),
        Field("BoundAudiences", "audiences", WEAK_TEXTS),
        Field("ExpirationLeeway", "expiration_leeway_ns", WEAK_NANOSECONDS),
        Field("NotBeforeLeeway", "not_before_leeway_ns", WEAK_NANOSECONDS),
        Field("ClockSkewLeeway", "clock_skew_ns", WEAK_NANOSECONDS),
        Field("ClaimMappings", "claims", WEAK_TEXT_MAP),
        Field("ListClaimMappings", "lists", WEAK_TEXT_MAP),
    )
)


class JwtConfig(msgspec.Struct, frozen=True):
    """The configuration of a JWT auth method.

    One of ``keys`` (PEM), ``jwks_url`` and ``discovery_url`` provides the signing keys. A leeway of 0 selects the
    default, and a negative value means no leeway.
    """

    keys: list[str] = []
    jwks_url: str = ""
    jwks_ca: str = ""
    discovery_url: str = ""
    discovery_ca: str = ""
    algorithms: list[str] = []
    issuer: str = ""
    audiences: list[str] = []
    expiration_leeway_ns: int = 0
    not_before_leeway_ns: int = 0
    clock_skew_ns: int = 0
    claims: dict[str, str] = {}
    lists: dict[str, str] = {}

    def attributes(self, claims: Mapping[str, Any]) -> dict[str, dict[str, Any]]:
        """Maps a JWT's claims to identity attributes. The attribute of a missing claim is None.

        Raises CallerError if a claim has the wrong type.
        """
        return {
            "value": {name: _text(path, _claim(claims, path)) for path, name in self.claims.items()},
            "list": {name: _list(path, _claim(claims, path)) for path, name in self.lists.items()},
        }

    def check_claims(self, claims: Mapping[str, Any], now: float) -> None:
        """Validates a JWT's issuer, audience and validity period. Raises CallerError (403) if one is wrong."""
        issuer = self.discovery_url or self.issuer
        if issuer and claims.get("iss") != issuer:
            raise _denied("invalid issuer (iss) claim")
        audience = claims.get("aud") or []
        audiences = audience if isinstance(audience, list) else [audience]
        if audiences and not self.audiences and not self.discovery_url:
            raise _denied("audience claim found in JWT but no audiences are bound")
        if self.audiences and not set(self.audiences) & {item for item in audiences if isinstance(item, str)}:
            raise _denied("invalid audience (aud) claim")
        issued, begins, ends = (_seconds(claims, name) for name in ("iat", "nbf", "exp"))
        if not issued and not begins and not ends:
            raise _denied("no issue time, notBefore, or expiration time encoded in token")
        ends = ends or max(issued, begins) + _leeway(self.expiration_leeway_ns, 150)
        begins = begins or issued or ends - _leeway(self.not_before_leeway_ns, 150)
        skew = _leeway(self.clock_skew_ns, 60)
        if now > ends + skew:
            raise _denied("token is expired")
        if now < max(issued, begins) - skew:
            raise _denied("token is not valid yet")


def read_jwt_config(config: Mapping[str, Any]) -> JwtConfig:
    """Parses the ``Config`` of a JWT auth method. Raises CallerError (500) if it is invalid."""
    try:
        found = JwtConfig(**_FIELDS(config))
    except DecodeError as error:
        raise invalid_method(str(error)) from error
    if sum(map(bool, (found.keys, found.jwks_url, found.discovery_url))) != 1:
        raise invalid_method(
            "exactly one of 'JWTValidationPubKeys', 'JWKSURL', or 'OIDCDiscoveryURL' must be set for type \"jwt\""
        )
    return found


def invalid_method(text: str) -> CallerError:
    return CallerError(f"Invalid Auth Method: {text}", 500)


def _denied(text: str) -> CallerError:
    return CallerError(f"Permission denied: {text}", 403)


def _leeway(given_ns: int, default_seconds: int) -> float:
    return max(0.0, given_ns / SECOND) if given_ns else default_seconds


def _seconds(claims: Mapping[str, Any], name: str) -> float:
    value = claims.get(name) or 0
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise _denied(f"the claim {name} is no time")
    return value


def _claim(claims: Any, path: str) -> Any:
    """Looks up a claim by name, or by a JSON pointer such as ``/user/name`` or ``/groups/0``."""
    if not path.startswith("/"):
        return claims.get(path)
    for part in path[1:].split("/"):
        if isinstance(claims, list):
            claims = {str(at): item for at, item in enumerate(claims)}
        claims = claims.get(part.replace("~1", "/").replace("~0", "~")) if isinstance(claims, Mapping) else None
    return claims


def _text(path: str, value: Any) -> str | None:
    if value is None:
        return None
    if isinstance(value, bool):
        return "true" if value else "false"
    if not isinstance(value, str | int | float):
        raise _denied(f"the claim {quote(path)} is no text")
    return str(int(value) if isinstance(value, float) and value.is_integer() else value)


def _list(path: str, value: Any) -> list[str] | None:
    if value is None:
        return None
    return [_text(path, item) or "" for item in (value if isinstance(value, list) else [value])]
