"""An agent of Consul that shows a JWT learns how to run."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import jwt
import msgpack
import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509 import DNSName, SubjectAlternativeName, load_pem_x509_certificate

from pyconsul.codec.protobuf import read, text
from pyconsul.config.auto_config import check_auto_config
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import ConfigError
from pyconsul.rpc.consul.auto_encrypt import CONFIGURE, AutoEncrypt, InsecureHandlers
from pyconsul.rpc.wire.calls import RpcCall
from pyconsul.system.clock import SystemClock
from pyconsul.system.time_slices import TimeSlices
from pyconsul.testing.config import agent_config
from tests.kit.memory import MemoryAgent
from tests.support.consul_client import request_for

pytestmark = pytest.mark.access_control

KEY = ec.generate_private_key(ec.SECP256R1())
PUBLIC = KEY.public_key().public_bytes(
    serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
).decode()  # fmt: skip
STATIC = {
    "jwt_validation_pub_keys": [PUBLIC],
    "jwt_supported_algs": ["ES256"],
    "bound_issuer": "ci",
    "claim_mappings": {"sub": "host"},
    "claim_assertions": ['value.host == "${node}"'],
}


def config_of(*, certificate: str = "a.pem", **changed: Any) -> RuntimeConfig:
    """A server that introduces agents."""
    return agent_config(
        server=True,
        acl={"enabled": True, "default_policy": "deny", "policy_ttl": "5s"},
        tls={"internal_rpc": {"cert_file": certificate, "key_file": certificate}},
        auto_config={"authorization": {"enabled": True, "static": {**STATIC, **changed}}},
    )


def introduction(node: str, **claims: Any) -> str:
    """The token that a host was given."""
    now = int(SystemClock.wall())
    usual = {"iss": "ci", "sub": node, "iat": now, "exp": now + 600}
    signed: str = jwt.encode({**usual, **claims}, jwt.Key.load(KEY, "ES256"))
    return signed


Ask = Any


@pytest.fixture
async def ask() -> AsyncIterator[Ask]:
    """``await ask(node, token, uri)``: the fields of the answer, or the error."""
    agent = await MemoryAgent(config_of()).with_acls()
    answers = InsecureHandlers(agent.rpc_endpoints, AutoEncrypt(roots=["a root"], gossip_key=lambda: "a key"))

    async def asked(node: str, token: str, certified: str = "") -> Any:
        request = (
            request_for(f"spiffe://x.consul/agent/client/dc/dc1/id/{certified}", DNSName("localhost"))
            if certified
            else ""
        )
        message = (text(2, node) + text(5, token) + text(7, request)).decode("utf-8", "surrogateescape")
        came: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        answers.begin(RpcCall(CONFIGURE, 1, message), TimeSlices(agent.api.clock), came.set_result)
        unpacker = msgpack.Unpacker(unicode_errors="surrogateescape")
        unpacker.feed(await came)
        head, result = unpacker
        return head["Error"] or read(result.encode("utf-8", "surrogateescape"))

    asked.tokens = agent.backend.consensus.store.acl.tokens
    yield asked
    agent.close()


async def test_auto_config_returns_settings_a_token_and_a_certificate(ask: Ask) -> None:
    found = await ask("host1", introduction("host1"), "host1")
    config, certificate = read(found[1]), read(found[3])
    assert (config[1], config[3]) == (b"dc1", b"host1")
    assert (certificate[6], certificate[2][:10], found[4]) == (b"host1", b"-----BEGIN", b"a root")
    names = load_pem_x509_certificate(certificate[2]).extensions.get_extension_for_class(SubjectAlternativeName)
    assert names.value.get_values_for_type(DNSName) == ["localhost"]
    assert read(read(config[7])[1])[1] == b"a key"
    access = read(config[5])
    assert (access[1], access[6], len(read(access[8])[5])) == (1, b"deny", 36)
    assert (access[2], access[3], access[4]) == (b"5s", b"0s", b"30s")
    assert read(read(found[2])[3])[8].startswith(b"-----BEGIN")


def test_acl_policy_ttl_is_reported_as_ineffective_without_auto_config() -> None:
    assert config_of().without_effect == agent_config().without_effect == ()
    assert agent_config(acl={"policy_ttl": "5s"}).without_effect == ("acl.policy_ttl",)


async def test_an_invalid_intro_token_is_refused_and_creates_no_token(ask: Ask) -> None:
    before = len(ask.tokens)
    assert "Failed JWT claim assertion" in await ask("host2", introduction("host1"))
    assert "invalid issuer" in await ask("host1", introduction("host1", iss="x"))
    assert "token is expired" in await ask("host1", introduction("host1", exp=9))
    assert "is not for the correct node" in await ask("host1", introduction("host1"), "host2")
    assert "Invalid request field" in await ask('" or value.host != "', introduction("host1"))
    assert "error parsing token" in await ask("host1", "")
    assert len(ask.tokens) == before


@pytest.mark.parametrize(
    ("given", "why"),
    [
        ({"certificate": ""}, "cannot be set without providing a TLS certificate"),
        ({"claim_assertions": ["other.host == x"]}, 'Selector "other" is not valid'),
        ({"jwks_url": "https://a"}, "exactly one of"),
    ],
)
def test_invalid_auto_config_settings_are_refused(given: dict[str, Any], why: str) -> None:
    with pytest.raises(ConfigError, match=why):
        check_auto_config(config_of(**given))


def test_a_client_agent_ignores_auto_config_with_a_warning() -> None:
    config = agent_config(auto_config={"authorization": {"enabled": True}})
    assert not config.certifies_agents
    assert "auto_config.authorization.enabled has no effect on a client agent" in config.warnings
