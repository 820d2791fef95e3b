"""Authorizes the ``auto_config`` requests of Consul's client agents, by their intro tokens (JWTs)."""

import re
from typing import Any

from pyconsul.acl.binding import IdentityAttributes, selects
from pyconsul.acl.jwt_config import read_jwt_config
from pyconsul.codec.duration import SECOND
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.config.sections import AutoConfigAuthorization
from pyconsul.errors import CallerError, ConfigError, DecodeError
from pyconsul.model.acl import AuthMethod

_SECTION = "auto_config.authorization"
_placeholder = re.compile(r"\$\{\s*(node|segment|partition)\s*\}")


def method_config(settings: AutoConfigAuthorization) -> dict[str, Any]:
    """Converts the settings to the ``Config`` of a JWT auth method. Empty lists and maps become None."""
    return {
        "JWTValidationPubKeys": list(settings.jwt_validation_pub_keys) or None,
        "JWKSURL": settings.jwks_url,
        "JWKSCACert": settings.jwks_ca_cert,
        "OIDCDiscoveryURL": settings.oidc_discovery_url,
        "OIDCDiscoveryCACert": settings.oidc_discovery_ca_cert,
        "JWTSupportedAlgs": list(settings.jwt_supported_algs) or None,
        "BoundIssuer": settings.bound_issuer,
        "BoundAudiences": list(settings.bound_audiences) or None,
        "ClaimMappings": dict(settings.claim_mappings) or None,
        "ListClaimMappings": dict(settings.list_claim_mappings) or None,
        "ExpirationLeeway": int(settings.expiration_leeway_seconds * SECOND),
        "NotBeforeLeeway": int(settings.not_before_leeway_seconds * SECOND),
        "ClockSkewLeeway": int(settings.clock_skew_leeway_seconds * SECOND),
    }


def method_of(settings: AutoConfigAuthorization) -> AuthMethod:
    """Builds a JWT auth method from the settings, so that intro tokens are validated in the same way as logins."""
    return AuthMethod("auto-config", "jwt", config=method_config(settings))


def failed_assertion(settings: AutoConfigAuthorization, attributes: IdentityAttributes, node: str) -> str:
    """Returns the first claim assertion that fails for this node, or an empty string if all hold.

    Raises DecodeError for an invalid assertion.
    """
    for assertion in settings.claim_assertions:
        if not selects(_with_names(assertion, node), attributes, f"{_SECTION} claim assertion {assertion}"):
            return assertion
    return ""


def _with_names(assertion: str, node: str) -> str:
    names = {"node": node, "segment": "", "partition": "default"}
    return _placeholder.sub(lambda match: names[match[1]], assertion)


def check_auto_config(config: RuntimeConfig) -> None:
    """Validates ``auto_config.authorization``. Raises ConfigError."""
    settings = config.introductions
    if not config.tls.internal_rpc.cert_file:
        raise ConfigError(f"{_SECTION}.enabled cannot be set without providing a TLS certificate for the server")
    try:
        attributes = read_jwt_config(method_of(settings).config).attributes({})
        all(selects(_with_names(each, "fake"), attributes) for each in settings.claim_assertions)
    except (CallerError, DecodeError) as error:
        raise ConfigError(f"{_SECTION}.static has invalid configuration: {error}") from error
