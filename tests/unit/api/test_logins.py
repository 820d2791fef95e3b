"""Logging in with tokens of others: who is accepted, and what they get."""

import asyncio
import ssl
from collections.abc import Iterator
from typing import Any

import jwt
import msgspec
import pytest
from cryptography.hazmat.primitives import serialization

from pyconsul.config.auto_config import failed_assertion
from pyconsul.server.connect.certificates import new_key, new_root
from pyconsul.state.fsm.commands import AclSet
from pyconsul.system.clock import SystemClock
from pyconsul.system.pem import use_pem
from pyconsul.testing.config import agent_config
from pyconsul_cli.certificates import create_ca, create_certificate
from tests.kit.memory import MANAGEMENT, MemoryAgent
from tests.support.identity_provider import Issuer, Provider
from tests.support.login_forms import LOGINS, NOT_DECODED, SELECTOR, USUAL
from tests.unit.api.logins import login, rule, trusting

pytestmark = pytest.mark.access_control


@pytest.fixture(scope="module")
def issuer() -> Issuer:
    return Issuer()


async def test_login_creates_a_token_and_logout_deletes_it(issuer: Issuer) -> None:
    agent = await trusting(issuer, MaxTokenTTL="1h")
    await rule(agent)
    token = await login(agent, issuer.token())
    assert token["ServiceIdentities"] == [{"ServiceName": "red-web"}]
    assert (token["AuthMethod"], token["Local"], "ExpirationTime" in token) == ("ci", True, True)
    own = token["SecretID"]
    service = {"Name": "red-web", "Port": 80}
    await agent.ask("PUT", "/v1/agent/service/register", service, token=own)
    await agent.ask("PUT", "/v1/agent/service/register", {**service, "Name": "blue-web"}, 403, token=own)
    await agent.ask("POST", "/v1/acl/logout", token=own)
    assert await agent.ask("PUT", "/v1/agent/service/register", service, 403, token=own) == "ACL not found"


async def test_claims_are_lowercased_in_bind_names(issuer: Issuer) -> None:
    agent = await trusting(issuer)
    await agent.ask("PUT", "/v1/acl/role", {"Name": "Dev-red"}, token=MANAGEMENT)
    await rule(agent)
    await rule(agent, BindType="role", BindName="Dev-${value.team}", Selector='value.team == "Red"')
    token = await login(agent, issuer.token(team="Red"))
    assert token["ServiceIdentities"] == [{"ServiceName": "red-web"}]
    assert [role["Name"] for role in token["Roles"]] == ["Dev-red"]


async def test_a_binding_rule_selector_can_test_whether_a_claim_is_present(issuer: Issuer) -> None:
    """As Nomad's setup makes them, for services and for tasks."""
    agent = await trusting(issuer)
    await agent.ask("PUT", "/v1/acl/role", {"Name": "tasks"}, token=MANAGEMENT)
    await rule(agent, Selector='"team" in value')
    await rule(agent, BindType="role", BindName="tasks", Selector='"team" not in value')
    service, task = await login(agent, issuer.token()), await login(agent, issuer.token(team=None))
    assert "ServiceIdentities" in service and "Roles" not in service
    assert "ServiceIdentities" not in task and [role["Name"] for role in task["Roles"]] == ["tasks"]


async def test_login_applies_only_binding_rules_whose_selector_matches_the_claims(issuer: Issuer) -> None:
    agent = await trusting(issuer)
    await agent.ask("PUT", "/v1/acl/role", {"Name": "operators"}, token=MANAGEMENT)
    await rule(agent, BindType="role", BindName="operators", Selector='"ops" in list.groups')
    await rule(agent, BindType="node", BindName="${value.team}-1", Selector='value.team == "red"')
    both = await login(agent, issuer.token())
    assert [role["Name"] for role in both["Roles"]] == ["operators"]
    assert both["NodeIdentities"] == [{"NodeName": "red-1", "Datacenter": "dc1"}]
    assert "NodeIdentities" not in await login(agent, issuer.token(team="blue"))
    assert await login(agent, issuer.token(team="blue", groups=["dev"]), 403) == "Permission denied"


@pytest.mark.parametrize(
    ("claims", "error"),
    [
        ({"iss": "somebody"}, "invalid issuer"),
        ({"aud": "others"}, "invalid audience"),
        ({"exp": 1000, "iat": 900}, "token is expired"),
        ({"nbf": 9_000_000_000, "exp": 9_000_000_100}, "token is not valid yet"),
        ({"iat": None, "exp": None}, "no issue time"),
        ({"exp": "never"}, "the claim exp is no time"),
        ({"team": {"a": 1}}, 'the claim "team" is no text'),
    ],
)
async def test_invalid_jwts_are_refused(issuer: Issuer, claims: dict[str, Any], error: str) -> None:
    agent = await trusting(issuer)
    await rule(agent)
    refused = await login(agent, issuer.token(**claims), 403)
    assert refused.startswith("Permission denied: ") and error in refused


async def test_a_jwt_with_an_audience_is_refused_without_bound_audiences(issuer: Issuer) -> None:
    agent = await trusting(issuer, Config={"JWTValidationPubKeys": [issuer.public]})
    await rule(agent, BindName="web")
    assert "no audiences are bound" in await login(agent, issuer.token(), 403)
    assert (await login(agent, issuer.token(aud=None)))["ServiceIdentities"] == [{"ServiceName": "web"}]


async def test_claims_are_found_by_json_pointers(issuer: Issuer) -> None:
    claims = {"ClaimMappings": {"/ci.example~1job/protected": "protected"}}
    agent = await trusting(issuer, Config={"JWTValidationPubKeys": [issuer.public], **claims})
    await rule(agent, BindName="deploy", Selector='value.protected == "true"')
    for job, status in (({"protected": True}, 200), ({"protected": False}, 403), ("protected", 403)):
        await login(agent, issuer.token(aud=None, **{"ci.example/job": job}), status)


async def test_a_jwt_signed_by_another_key_is_refused(issuer: Issuer) -> None:
    agent = await trusting(issuer)
    await rule(agent)
    assert "error verifying token signature" in await login(agent, Issuer().token(), 403)
    unsigned = jwt.encode({"iss": "ci"}, None, algorithm="none")
    assert "error verifying token signature" in await login(agent, unsigned, 403)
    assert "compact JWS format must have three parts" in await login(agent, "nonsense", 500)


async def test_login_fails_if_a_claim_yields_an_invalid_service_name(issuer: Issuer) -> None:
    agent = await trusting(issuer)
    await rule(agent)
    assert 'gives the service name "not good-web", which is invalid' in await login(
        agent, issuer.token(team="Not Good"), 500
    )


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"Selector": "foo =="}, "invalid Binding Rule: Selector is invalid: "),
        ({"Selector": 'nothing.team == "x"'}, "invalid Binding Rule: Selector is invalid: "),
        ({"BindName": "${value.nothing}"}, "Invalid Binding Rule: invalid BindName: unknown variable accessed"),
        ({"BindName": ""}, "Invalid Binding Rule: no BindName is set"),
        ({"BindType": "foo"}, 'Invalid Binding Rule: unknown BindType "foo"'),
        ({"AuthMethod": "nosuch"}, 'cannot find auth method with name "nosuch"'),
    ],
)
async def test_invalid_binding_rules_are_refused(issuer: Issuer, fields: dict[str, str], error: str) -> None:
    refused = await rule(await trusting(issuer), 500, **fields)
    assert refused.startswith(error)


async def test_invalid_auth_methods_are_refused(issuer: Issuer) -> None:
    agent = await trusting(issuer)
    for method, error in (
        ({"Type": "nosuch"}, "Type should be one of: [jwt kubernetes]"),
        ({"Type": "jwt"}, "exactly one of 'JWTValidationPubKeys', 'JWKSURL', or 'OIDCDiscoveryURL' must be set"),
        ({"Type": "jwt", "Config": {"Nonsense": 1}}, 'json: unknown field "Nonsense"'),
        ({"Type": "kubernetes", "Config": {"Host": "https://k"}}, "Config.CACert is required"),
        (
            {"Type": "kubernetes", "Config": {"Host": "https://k", "CACert": issuer.public, "ServiceAccountJWT": "x"}},
            "error parsing kubernetes ca cert: ",
        ),
        (
            {"Type": "jwt", "Config": {"JWTValidationPubKeys": [issuer.public, issuer.public[:-99]]}},
            "error parsing public key JWTValidationPubKeys[1]: data does not contain any valid RSA, ECDSA, or ED25519",
        ),
        (
            {"Type": "jwt", "Config": {"JWKSURL": "https://k", "JWKSCACert": "/etc/ca.pem"}},
            "error checking JWKSCACert: could not parse CA PEM value successfully",
        ),
        (
            {"Type": "jwt", "Config": {"JWKSURL": "https://k", "JWTSupportedAlgs": ["RSA"]}},
            "Invalid supported algorithm: RSA",
        ),
    ):
        refused = await agent.ask("PUT", "/v1/acl/auth-method", {"Name": "n", **method}, 500, token=MANAGEMENT)
        assert refused.startswith(f"Invalid Auth Method: {error}")


@pytest.fixture(scope="module")
def provider(issuer: Issuer) -> Iterator[Provider]:
    provider = Provider(issuer)
    yield provider
    provider.close()


@pytest.mark.parametrize("field", ["JWKSURL", "OIDCDiscoveryURL"])
async def test_signing_keys_are_fetched_from_the_provider(
    issuer: Issuer, provider: Provider, field: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyconsul.api.acl.identity_providers.JWKS_REFETCH_SECONDS", 0.0)
    url = f"{provider.url}/keys" if field == "JWKSURL" else provider.url
    mapped = {"BoundAudiences": ["consul"], "ClaimMappings": {"team": "team"}}
    agent = await trusting(issuer, Config={field: url, **mapped})
    await rule(agent)
    who = "ci" if field == "JWKSURL" else provider.url
    assert (await login(agent, issuer.token(iss=who)))["ServiceIdentities"] == [{"ServiceName": "red-web"}]
    await login(agent, Issuer().token(iss=who), 403)
    await login(agent, issuer.token(iss="another"), 200 if field == "JWKSURL" else 403)


async def test_oidc_discovery_login_succeeds_without_bound_audiences(issuer: Issuer, provider: Provider) -> None:
    config = {"OIDCDiscoveryURL": provider.url, "ClaimMappings": {"team": "team"}}
    agent = await trusting(issuer, Config=config)
    await rule(agent)
    await login(agent, issuer.token(iss=provider.url))


async def test_an_auth_method_may_mix_key_types(issuer: Issuer) -> None:
    other = new_key("ec", 256).public_key()
    form = serialization.PublicFormat.SubjectPublicKeyInfo
    keys = [issuer.public, other.public_bytes(serialization.Encoding.PEM, form).decode()]
    for order in (keys, keys[::-1]):
        config = {"JWTValidationPubKeys": order, "JWTSupportedAlgs": ["RS256", "ES256"], "BoundAudiences": ["consul"]}
        agent = await trusting(issuer, Config={**config, "ClaimMappings": {"team": "team"}})
        await rule(agent)
        await login(agent, issuer.token())


async def test_a_validation_key_may_be_a_pem_certificate_with_leading_text(issuer: Issuer) -> None:
    key = new_key("ec", 256)
    config = {
        "JWTValidationPubKeys": [
            "Schlüssel\n" + new_root("ci", key, SystemClock.wall(), 3600).certificate.replace("\n", " ")
        ],
        "JWTSupportedAlgs": ["ES256"],
        "BoundAudiences": ["consul"],
        "ClaimMappings": {"team": "team"},
    }
    agent = await trusting(issuer, Config=config)
    await rule(agent)
    claims = {"aud": "consul", "iat": int(SystemClock.wall()), "team": "red"}
    assert (await login(agent, jwt.encode(claims, jwt.Key.load(key, "ES256"))))["ServiceIdentities"]


async def test_login_gives_500_if_the_oidc_provider_is_unreachable(issuer: Issuer) -> None:
    agent = await trusting(issuer, Config={"OIDCDiscoveryURL": "http://127.0.0.1:1"})
    assert "cannot ask http://127.0.0.1:1/.well-known/openid-configuration: " in await login(agent, issuer.token(), 500)


async def test_login_fails_if_the_auth_methods_ca_certificate_is_unreadable(issuer: Issuer) -> None:
    """As an earlier version may have stored it."""
    agent = await trusting(issuer)
    config = {"OIDCDiscoveryURL": "https://127.0.0.1:1", "OIDCDiscoveryCACert": "/etc/ca.pem"}
    (method,) = agent.backend.consensus.store.acl.auth_methods.values()
    agent.backend.consensus.apply(AclSet(msgspec.structs.replace(method, config=config)))
    assert await login(agent, issuer.token(), 500) == "the auth method's CA certificate cannot be read"


async def test_a_kubernetes_service_account_can_log_in(issuer: Issuer) -> None:
    provider = Provider(issuer)
    config = {"Host": provider.url, "CACert": f"Für alle\n{issuer.certificate}", "ServiceAccountJWT": "own"}
    agent = await trusting(issuer, Type="kubernetes", Config=config)
    name = "${serviceaccount.namespace}-${serviceaccount.name}"
    await rule(agent, BindName=name, Selector='serviceaccount.namespace == "shop"')
    assert (await login(agent, "pod"))["ServiceIdentities"] == [{"ServiceName": "shop-web"}]
    assert provider.reviewed[-1] == ("/apis/authentication.k8s.io/v1/tokenreviews", "Bearer own")
    assert "service account jwt not valid" in await login(agent, "another", 403)
    provider.annotations = {"consul.hashicorp.com/service-name": "shop-front"}
    assert (await login(agent, "pod"))["ServiceIdentities"] == [{"ServiceName": "shop-shop-front"}]
    provider.review_error = "etcd is unavailable"
    assert "lookup failed: etcd is unavailable" in await login(agent, "pod", 403)
    provider.close()


async def fetching(issuer: Issuer, url: str) -> MemoryAgent:
    """An API that fetches the issuer's keys there."""
    config = {"JWKSURL": url, "BoundAudiences": ["consul"], "ClaimMappings": {"team": "team"}}
    agent = await trusting(issuer, Config=config)
    await rule(agent)
    return agent


async def test_rotated_jwks_keys_and_keys_without_a_kid_are_accepted_at_once(
    issuer: Issuer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyconsul.api.acl.identity_providers.JWKS_REFETCH_SECONDS", 0.0)
    provider, new = Provider(issuer), Issuer()
    agent = await fetching(issuer, f"{provider.url}/keys")
    await login(agent, issuer.token())
    provider.keys = [{**new.jwk, "kid": "2"}]
    await login(agent, new.token(name="2"))
    await login(agent, new.token(name=None))
    assert "no known key signed" in await login(agent, new.token(name="3"), 403)
    nameless = {name: value for name, value in issuer.jwk.items() if name != "kid"}
    provider.keys = [{"kty": "of the future"}, nameless]
    await login(agent, issuer.token(name="4"))
    provider.close()


async def test_an_invalid_jwks_response_fails_the_login_with_an_error_naming_the_url(
    issuer: Issuer, provider: Provider
) -> None:
    await login(await fetching(issuer, f"{provider.url}/moved"), issuer.token())
    for path in ("page", "none/openid"):
        refused = await login(await fetching(issuer, f"{provider.url}/{path}"), issuer.token(), 500)
        assert refused.startswith(f"cannot ask {provider.url}/{path}: ")


async def test_a_hanging_jwks_server_does_not_delay_logins_that_use_another_jwks_server(
    issuer: Issuer, provider: Provider
) -> None:
    heard, over = asyncio.Event(), asyncio.Event()

    async def say_nothing(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        heard.set()
        await over.wait()
        writer.close()

    async with await asyncio.start_server(say_nothing, "127.0.0.1", 0) as silent:
        agent = await fetching(issuer, f"http://127.0.0.1:{silent.sockets[0].getsockname()[1]}")
        waiting = [asyncio.ensure_future(login(agent, issuer.token(), 500)) for _ in range(40)]
        await heard.wait()
        await login(await fetching(issuer, f"{provider.url}/keys"), issuer.token())
        await asyncio.to_thread(bool)  # threads are free for others
        assert not any(each.done() for each in waiting)
        over.set()
        assert all("cannot ask http://127.0.0.1:" in refused for refused in await asyncio.gather(*waiting))


def over_tls(issuer: Issuer) -> tuple[Provider, str, str]:
    """With its host and port, and the certificate of its authority."""
    authority = create_ca(1, "consul", "", "", [])
    made = create_certificate(authority.certificate_pem, authority.key_pem, 1, ["k"], ["127.0.0.1"], True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    use_pem(context, (made.key_pem + made.certificate_pem).decode())
    provider = Provider(issuer, context)
    return provider, provider.url.removeprefix("http://"), authority.certificate_pem.decode()


async def test_login_fails_if_the_jwks_server_certificate_has_an_unknown_ca(issuer: Issuer, provider: Provider) -> None:
    stranger, host, _ = over_tls(issuer)
    for url in (f"https://{host}/keys", f"HTTPS://{host}/keys", f"{provider.url}/moved?https://{host}/keys"):
        assert "certificate verify failed" in await login(await fetching(issuer, url), issuer.token(), 500)
    stranger.close()


async def test_kubernetes_login_uses_tls_for_a_host_without_a_scheme(issuer: Issuer) -> None:
    provider, host, ca = over_tls(issuer)
    agent = await trusting(issuer, Type="kubernetes", Config={"Host": host, "CACert": ca, "ServiceAccountJWT": "own"})
    await rule(agent, BindName="${serviceaccount.name}")
    assert (await login(agent, "pod"))["ServiceIdentities"] == [{"ServiceName": "web"}]
    provider.close()


@pytest.mark.parametrize("form", ["{}\n", "  {}\r\n", "\t{}\u00a0", "wrapped"])
async def test_white_space_in_a_bearer_token_is_ignored(issuer: Issuer, form: str) -> None:
    agent, token = await trusting(issuer), issuer.token()
    await rule(agent)
    await login(agent, f"{token[:76]}\n{token[76:]}" if form == "wrapped" else form.format(token))


async def test_trailing_newlines_in_kubernetes_tokens_are_ignored(issuer: Issuer, provider: Provider) -> None:
    config = {"Host": provider.url, "CACert": issuer.certificate, "ServiceAccountJWT": "own\n"}
    agent = await trusting(issuer, Type="kubernetes", Config=config)
    await rule(agent, BindName="web")
    await login(agent, "pod\n")
    assert provider.reviewed[-1][1] == "Bearer own"


@pytest.mark.parametrize(
    ("refusals", "error"),
    [
        pytest.param([(429, "0"), (503, "0")], "", id="invited to retry"),
        pytest.param([(429, "")], "status 429", id="without Retry-After"),
        pytest.param([(429, "60")], "status 429", id="a delay beyond the timeout"),
        pytest.param([(401, "0")], "status 401", id="a lasting error"),
    ],
)
async def test_a_kubernetes_login_is_retried_only_if_the_api_server_invites_that_in_time(
    issuer: Issuer, provider: Provider, refusals: list[tuple[int, str]], error: str
) -> None:
    config = {"Host": provider.url, "CACert": issuer.certificate, "ServiceAccountJWT": "own"}
    agent = await trusting(issuer, Type="kubernetes", Config=config)
    await rule(agent, BindName="web")
    provider.reviewed, provider.refusals = [], list(refusals)
    if error:
        assert (await login(agent, "pod", 500)).endswith(error) and len(provider.reviewed) == 1
    else:
        assert (await login(agent, "pod"))["SecretID"] and len(provider.reviewed) == 3


async def test_a_failed_login_does_not_show_the_password_in_the_providers_url(
    issuer: Issuer, provider: Provider
) -> None:
    agent = await fetching(issuer, provider.url.replace("://", "://consul:hunter2@") + "/page")
    error = await login(agent, issuer.token(), 500)
    assert "consul:***@" in error and "hunter2" not in error


async def test_a_login_ignores_the_case_of_the_methods_name(issuer: Issuer) -> None:
    agent = await trusting(issuer)
    await rule(agent)
    token = await agent.ask("POST", "/v1/acl/login", {"AuthMethod": "CI", "BearerToken": issuer.token()})
    assert token["AuthMethod"] == "ci"
    await agent.ask("POST", "/v1/acl/login", {"AuthMethod": "cd", "BearerToken": issuer.token()}, 403)


@pytest.mark.parametrize(("given", "claims", "status"), LOGINS)
async def test_a_jwt_auth_method_config_is_decoded_as_in_consul(
    issuer: Issuer, given: dict[str, Any], claims: dict[str, Any], status: int
) -> None:
    agent = await trusting(issuer, Config={"JWTValidationPubKeys": issuer.public, **USUAL, **given})
    await rule(agent, BindName="web", Selector=SELECTOR)
    await login(agent, issuer.token(**claims), status)


@pytest.mark.parametrize("given", NOT_DECODED)
async def test_an_auth_method_config_that_consul_cannot_decode_is_refused(
    issuer: Issuer, given: dict[str, Any]
) -> None:
    method = {"Name": "n", "Type": "jwt", "Config": {"JWTValidationPubKeys": issuer.public, **given}}
    await (await trusting(issuer)).ask("PUT", "/v1/acl/auth-method", method, 500, token=MANAGEMENT)


@pytest.mark.parametrize(("algorithms", "status"), [(None, 200), ("ES256", 200), ("RS256", 403)])
async def test_a_jwt_is_accepted_if_its_algorithm_fits_the_key_and_jwt_supported_algs_permits_it(
    issuer: Issuer, algorithms: str | None, status: int
) -> None:
    key = new_key("ec", 256)
    public = key.public_key().public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo)
    agent = await trusting(issuer, Config={"JWTValidationPubKeys": public.decode(), "JWTSupportedAlgs": algorithms})
    await rule(agent, BindName="web")
    claims = {"iat": int(SystemClock.wall())}
    await login(agent, jwt.encode(claims, jwt.Key.load(key, "ES256")), status)
    await login(agent, jwt.encode(claims, jwt.Key.load("a shared secret of sufficient length", "HS256")), 403)


@pytest.mark.parametrize(
    ("fields", "granted", "warned"),
    [
        *(
            ({"Selector": selector}, False, True)
            for selector in (
                'value.team matches "^r"',
                'value.team not matches "^b"',
                'value.team != "blue"',
                '"blue" not in value.team',
                'not value.team == "blue"',
                '"banned" not in list.groups',
                'list.groups not contains "banned"',
                'not ("banned" in list.groups or value.team == "blue")',
                'not (not value.team != "blue")',
                'value["team"] != "blue" and value.iss == "ci"',
                'list.groups is empty or "ops" in list.groups',
                "not list.groups is not empty or value.team == red",
            )
        ),
        ({"BindName": "admin${value.team}"}, False, True),
        ({"BindName": "${ value.team }-web"}, False, True),
        ({"Selector": 'value.team == "red"'}, False, False),
        ({"Selector": '"team" in value', "BindName": "${value.team}"}, False, False),
        ({"Selector": 'value.team != "blue" or value.iss == "ci"'}, True, False),
        ({"Selector": 'not (value.team == "blue" and value.iss == "other")'}, True, False),
        ({"Selector": '"groups" not in list or "banned" not in list.groups'}, True, False),
    ],
)
async def test_a_binding_rule_that_depends_on_a_missing_claim_grants_nothing(
    issuer: Issuer, fields: dict[str, str], granted: bool, warned: bool, caplog: pytest.LogCaptureFixture
) -> None:
    if "matches" in fields.get("Selector", ""):
        pytest.importorskip("re2")
    mappings = {"ClaimMappings": {"team": "team", "iss": "iss"}, "ListClaimMappings": {"groups": "groups"}}
    agent = await trusting(
        issuer, Config={"JWTValidationPubKeys": issuer.public, "BoundAudiences": "consul", **mappings}
    )
    made = await rule(agent, **{"BindName": "web", **fields})
    await login(agent, issuer.token())
    assert not caplog.records
    await login(agent, issuer.token(team=None, groups=None), 200 if granted else 403)
    assert [made["ID"] in str(vars(record)) for record in caplog.records] == [True] * warned


def test_a_missing_claim_fails_a_claim_assertion() -> None:
    static = {"claim_assertions": ['value.banned != "${node}"']}
    settings = agent_config(auto_config={"authorization": {"static": static}}).introductions
    assert not failed_assertion(settings, {"value": {"banned": "n2"}}, "n1")
    assert failed_assertion(settings, {"value": {"banned": "n1"}}, "n1")
    assert failed_assertion(settings, {"value": {"banned": None}}, "n1")
