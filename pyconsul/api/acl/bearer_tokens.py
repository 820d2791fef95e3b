"""ACL login: verifies a bearer token with its auth method."""

from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from contextlib import aclosing
from functools import lru_cache
from typing import Any

from pyconsul.acl.binding import IdentityAttributes
from pyconsul.acl.jwt_config import JwtConfig, read_jwt_config
from pyconsul.acl.kubernetes import account_path, read_kubernetes_config, service_account, service_name
from pyconsul.api.acl.auth_method_keys import ALGORITHMS, public_key
from pyconsul.api.acl.identity_providers import fetch_json, keys_of
from pyconsul.errors import CallerError
from pyconsul.model.acl import AuthMethod
from pyconsul.system.lazy_import import import_in_thread


async def identify(method: AuthMethod, bearer: str, now: float) -> IdentityAttributes:
    """Verifies a bearer token with an auth method, and returns the attributes of the identity that it proves.

    Whitespace is removed first: it is never part of a JWT, but comes from a file's final newline or from wrapped lines.
    Raises CallerError, with status 403 if the token is not accepted.
    """
    return await _VERIFIERS[method.kind](method.config, "".join(bearer.split()), now)


async def _by_jwt(config: Mapping[str, Any], bearer: str, now: float) -> IdentityAttributes:
    settings = read_jwt_config(config)
    claims = await verified_claims(settings, bearer)
    settings.check_claims(claims, now)
    return settings.attributes(claims)


async def verified_claims(config: JwtConfig, bearer: str) -> dict[str, Any]:
    """Verifies the signature of a JWT against the issuer's keys, and returns the JWT's claims."""
    await import_in_thread("jwt")  # PyJWT is slow to import, and most servers never need it.
    import jwt

    if bearer.count(".") != 2:
        raise CallerError("error parsing token: compact JWS format must have three parts", 500)
    algorithms = config.algorithms or (["RS256"] if config.discovery_url else list(ALGORITHMS))
    # Issuer, audience and times are checked by JwtConfig, with Consul's leeways.
    options: Any = {"verify_signature": True, **dict.fromkeys(_UNCHECKED, False)}
    refusal = "no known key signed token"
    try:
        header = jwt.get_unverified_header(bearer)
        if header.get("alg") not in algorithms:
            raise jwt.InvalidAlgorithmError("The specified alg value is not allowed")
        async with aclosing(_candidate_keys(config, header.get("kid"))) as candidates:
            async for candidate in candidates:
                try:
                    key = jwt.Key.load(candidate, header["alg"])
                    claims: dict[str, Any] = jwt.decode(bearer, key, options=options)
                    return claims
                except jwt.PyJWTError as error:
                    # These errors include a key that does not fit the token's algorithm.
                    refusal = str(error)
    except jwt.PyJWTError as error:
        refusal = str(error)
    raise CallerError(f"Permission denied: error verifying token signature: {refusal}", 403)


async def _candidate_keys(config: JwtConfig, key_id: str | None) -> AsyncGenerator[Any]:
    for text in config.keys:
        yield _public_key(text)
    if not config.keys:
        async with aclosing(keys_of(config, key_id)) as published:
            async for each in published:
                yield each.key


_UNCHECKED = ("verify_aud", "verify_exp", "verify_iat", "verify_iss", "verify_nbf", "verify_sub", "verify_jti")


@lru_cache(256)
def _public_key(text: str) -> Any:
    """Parses a public key, and caches the result.

    Text that cannot be parsed is returned unchanged; verifying a signature with it fails.
    """
    try:
        return public_key(text)
    except ValueError:
        return text


async def _by_kubernetes(config: Mapping[str, Any], bearer: str, now: float) -> IdentityAttributes:
    """Verifies a bearer token with a Kubernetes TokenReview, and looks up its service account's service name."""
    settings = read_kubernetes_config(config)
    host = settings.host if "://" in settings.host else f"https://{settings.host}"

    async def call_api(path: str, body: object = None) -> dict[str, Any]:
        url = host.rstrip("/") + path
        return await fetch_json(url, settings.ca, body, settings.service_account_jwt, obeys_retry_after=True)

    facts = service_account(
        await call_api(
            "/apis/authentication.k8s.io/v1/tokenreviews",
            {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": bearer}},
        )
    )
    try:
        account = await call_api(account_path(facts))
    except CallerError as error:
        # Without the service account's annotation, the pod might get the permissions of another service.
        raise CallerError(f"Permission denied: annotation lookup failed: {error}", 403) from error
    return service_name(facts, account)


_VERIFIERS: dict[str, Callable[[Mapping[str, Any], str, float], Awaitable[IdentityAttributes]]] = {
    "jwt": _by_jwt,
    "kubernetes": _by_kubernetes,
}
