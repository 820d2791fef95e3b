"""The cached keys of an identity provider, while it replaces them, withdraws them, fails or hangs."""

import asyncio
from typing import Any

import pytest

from pyconsul.acl.jwt_config import read_jwt_config
from pyconsul.api.acl import identity_providers
from pyconsul.api.acl.bearer_tokens import verified_claims
from pyconsul.api.acl.identity_providers import JWKS_TTL_SECONDS
from pyconsul.errors import CallerError
from tests.support.identity_provider import Issuer
from tests.support.set_clock import SetClock

pytestmark = pytest.mark.access_control

OLD, NEW = Issuer(), Issuer()


class KeyEndpoint:
    """Takes the place of the network and of the clock. ``fetches``: when the keys were requested.

    ``discovery``: the discovery document, or None while it is down. The keys are served only at ``keys_url``.
    """

    def __init__(self, field: str) -> None:
        self.clock = SetClock()
        self.keys = [OLD.jwk]
        self.keys_url = "https://ci.example/keys" if field == "OIDCDiscoveryURL" else "https://ci.example"
        self.discovery: dict[str, str] | None = {"jwks_uri": self.keys_url}
        self.is_down = self.discovery_hangs = False
        self.responds = asyncio.Event()
        self.responds.set()
        self.requested = asyncio.Event()
        self.fetches: list[float] = []
        self._config = read_jwt_config({field: "https://ci.example"})

    async def fetch_json(self, url: str, ca_pem: str) -> dict[str, Any]:
        if "openid" in url:
            if self.discovery_hangs:
                await asyncio.Event().wait()
            if self.discovery is None:
                raise CallerError(f"cannot ask {url}: status 503", 500)
            return self.discovery
        if url != self.keys_url:
            return {"keys": [OLD.jwk]}  # a former address may go on serving withdrawn keys
        keys = self.keys
        self.fetches.append(self.clock.now)
        self.requested.set()
        await self.responds.wait()
        if self.is_down:
            raise CallerError(f"cannot ask {url}: status 503", 500)
        return {"keys": keys}

    async def login(self, issuer: Issuer, key_id: str | None = "1") -> int:
        try:
            await verified_claims(self._config, issuer.token(key_id))
        except CallerError as error:
            return error.status
        return 200


@pytest.fixture(params=["JWKSURL", "OIDCDiscoveryURL"])
def endpoint(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> KeyEndpoint:
    endpoint, sleep = KeyEndpoint(request.param), asyncio.sleep

    async def skip(seconds: float) -> None:
        endpoint.clock.now += max(0.0, seconds)
        await sleep(0)

    monkeypatch.setattr(identity_providers, "fetch_json", endpoint.fetch_json)
    monkeypatch.setattr(identity_providers, "time", endpoint.clock)
    monkeypatch.setattr(asyncio, "sleep", skip)
    return endpoint


async def test_cached_keys_still_verify_logins_in_a_provider_outage_and_warnings_are_throttled(
    endpoint: KeyEndpoint, caplog: pytest.LogCaptureFixture
) -> None:
    assert await endpoint.login(OLD) == 200
    endpoint.is_down = True
    endpoint.clock.now += JWKS_TTL_SECONDS
    for _ in range(3):
        assert [await endpoint.login(*each) for each in ((OLD, "1"), (NEW, "1"), (NEW, "2"))] == [200, 403, 500]
    assert [record.levelname for record in caplog.records] == ["WARNING"]
    endpoint.clock.now += 100 * JWKS_TTL_SECONDS
    assert await endpoint.login(OLD) == 200
    assert len(caplog.records) == 2


with_discovery = pytest.mark.parametrize("endpoint", ["OIDCDiscoveryURL"], indirect=True)


@with_discovery
@pytest.mark.parametrize("document", [None, {"error": "maintenance"}])
async def test_keys_are_refreshed_from_the_last_known_jwks_url_while_discovery_is_down(
    endpoint: KeyEndpoint, document: dict[str, str] | None, caplog: pytest.LogCaptureFixture
) -> None:
    assert await endpoint.login(OLD) == 200
    endpoint.discovery, endpoint.keys = document, [NEW.jwk | {"kid": "2"}]
    assert await endpoint.login(NEW, "2") == 200
    assert await endpoint.login(OLD) == 500
    assert [record.levelname for record in caplog.records] == ["WARNING"]


@with_discovery
@pytest.mark.virtual_time
async def test_a_login_with_a_new_key_succeeds_while_discovery_hangs(endpoint: KeyEndpoint) -> None:
    assert await endpoint.login(OLD) == 200
    endpoint.discovery_hangs, endpoint.keys = True, [NEW.jwk | {"kid": "2"}]
    assert await endpoint.login(NEW, "2") == 200


@with_discovery
async def test_an_outdated_jwks_url_is_not_used_again_when_discovery_goes_down(endpoint: KeyEndpoint) -> None:
    assert await endpoint.login(OLD) == 200
    endpoint.keys_url, endpoint.keys = "https://keys.example", [NEW.jwk]
    endpoint.discovery, endpoint.is_down = {"jwks_uri": endpoint.keys_url}, True
    assert await endpoint.login(NEW) == 403
    endpoint.discovery, endpoint.is_down = None, False
    assert [await endpoint.login(NEW), await endpoint.login(OLD)] == [200, 403]


@with_discovery
async def test_a_login_fails_if_discovery_has_never_worked(endpoint: KeyEndpoint) -> None:
    endpoint.discovery = None
    assert await endpoint.login(OLD) == 500


async def test_an_invalid_jwks_response_keeps_the_cached_keys(endpoint: KeyEndpoint) -> None:
    assert await endpoint.login(OLD) == 200
    endpoint.keys = None
    assert [await endpoint.login(NEW), await endpoint.login(OLD)] == [403, 200]


async def test_a_hanging_provider_does_not_delay_known_keys(
    endpoint: KeyEndpoint, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(identity_providers, "SECONDS_MAX", 86_400.0)
    await endpoint.login(OLD)
    endpoint.is_down = True
    for age_seconds in (JWKS_TTL_SECONDS - 30, 60):  # before and after the keys expire
        endpoint.responds.clear()
        endpoint.requested.clear()
        endpoint.clock.now += age_seconds
        assert await endpoint.login(OLD) == 200
        await endpoint.requested.wait()
        assert await endpoint.login(OLD) == 200
        endpoint.responds.set()
        assert await endpoint.login(NEW) == 403
    monkeypatch.setattr(identity_providers, "JWKS_OUTAGE_WAIT_SECONDS", 0.01)
    endpoint.responds.clear()
    endpoint.clock.now += JWKS_TTL_SECONDS
    assert await endpoint.login(OLD) == 200
    endpoint.responds.set()
    assert await endpoint.login(NEW) == 403


@pytest.mark.parametrize("after_outage", [False, True])
@pytest.mark.parametrize(("published", "status"), [([NEW.jwk], 403), ([], 500)])
async def test_a_withdrawn_key_is_rejected_within_five_minutes(
    endpoint: KeyEndpoint, published: list[Any], status: int, after_outage: bool
) -> None:
    await endpoint.login(OLD)
    endpoint.is_down = after_outage
    await endpoint.login(NEW)
    endpoint.keys, endpoint.is_down = published, False
    endpoint.clock.now += 300
    assert await endpoint.login(OLD) == status
    endpoint.is_down = True
    assert await endpoint.login(OLD) != 200


@pytest.mark.parametrize("key_id", ["1", None])
async def test_a_new_signing_key_is_accepted_at_once_even_during_a_jwks_fetch_for_a_bad_token(
    endpoint: KeyEndpoint, key_id: str | None
) -> None:
    await endpoint.login(OLD, key_id)
    endpoint.responds.clear()
    endpoint.requested.clear()
    bad = asyncio.ensure_future(endpoint.login(NEW, "unknown"))
    await endpoint.requested.wait()
    endpoint.keys = [NEW.jwk]
    asyncio.get_running_loop().call_soon(endpoint.responds.set)
    assert [await endpoint.login(NEW, key_id), await endpoint.login(OLD, key_id), await bad] == [200, 403, 403]


async def test_bad_tokens_cause_at_most_one_fetch_a_second(endpoint: KeyEndpoint) -> None:
    await endpoint.login(OLD)
    for _ in range(3):
        assert await asyncio.gather(*(endpoint.login(NEW, key_id) for key_id in "1212")) == [403] * 4
    assert [at - endpoint.fetches[0] for at in endpoint.fetches] == [0, 1, 2, 3]
