"""Certificates of services: made once, renewed by themselves, and trusted by who knows the old or the new root."""

import asyncio

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from pyconsul.local import leaf_certificates
from pyconsul.testing.config import agent_config
from tests.kit.memory import MemoryAgent


def chain(text: str) -> list[x509.Certificate]:
    return x509.load_pem_x509_certificates(text.encode())


@pytest.mark.virtual_time
async def test_a_leaf_certificate_is_cached_and_renewed_after_a_root_rotation() -> None:
    agent = MemoryAgent()
    first, same = await asyncio.gather(*(agent.ask("GET", "/v1/agent/connect/ca/leaf/web") for _ in range(2)))
    assert first == same == await agent.ask("GET", "/v1/agent/connect/ca/leaf/web")
    (leaf,) = chain(first["CertPEM"])
    old_root = chain((await agent.ask("GET", "/v1/connect/ca/roots"))["Roots"][0]["RootCert"])[0]
    leaf.verify_directly_issued_by(old_root)
    key = load_pem_private_key(first["PrivateKeyPEM"].encode(), None)
    assert key.public_key() == leaf.public_key()
    names = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.UniformResourceIdentifier) == [first["ServiceURI"]]

    index = first["ModifyIndex"]
    waiting = asyncio.create_task(agent.ask("GET", f"/v1/agent/connect/ca/leaf/web?index={index}&wait=60s"))
    await agent.backend.ca.configure("consul", {"PrivateKeyBits": 384})
    renewed = await waiting
    assert renewed["ModifyIndex"] > index and renewed["PrivateKeyPEM"] != first["PrivateKeyPEM"]
    leaf, bridge = chain(renewed["CertPEM"])
    leaf.verify_directly_issued_by(bridge)
    bridge.verify_directly_issued_by(old_root)
    leaf.verify_directly_issued_by(chain((await agent.ask("GET", "/v1/connect/ca/roots"))["Roots"][0]["RootCert"])[0])
    await agent.backend.certificates.stop()


async def test_the_roots_can_be_read_as_pem() -> None:
    agent = MemoryAgent()
    await agent.backend.ca.begin()
    await agent.backend.ca.configure("consul", {"PrivateKeyBits": 384})
    roots = (await agent.ask("GET", "/v1/connect/ca/roots?pem=false"))["Roots"]
    text = await agent.ask("GET", "/v1/connect/ca/roots?pem=true")
    assert len(roots) == 2 and text == "".join(root["RootCert"] for root in roots)
    assert (await agent.ask("GET", "/v1/agent/connect/ca/roots?pem=true"))["Roots"] == roots
    refused = await agent.ask("GET", "/v1/connect/ca/roots?pem=x", status=400)
    assert refused == "The 'pem' query parameter must be a boolean value"


async def test_first_concurrent_ca_requests_create_exactly_one_root() -> None:
    agent = MemoryAgent()
    assert agent.backend.consensus.store.ca.current is None
    paths = ("connect/ca/roots", "agent/connect/ca/roots", "connect/ca/configuration", "agent/connect/ca/leaf/web")
    roots, same, configuration, _ = await asyncio.gather(*(agent.ask("GET", f"/v1/{path}") for path in paths))
    assert roots == same and len(roots["Roots"]) == 1 and configuration["Provider"] == "consul"
    assert configuration["CreateIndex"] == configuration["ModifyIndex"] == roots["Roots"][0]["CreateIndex"]
    await agent.backend.certificates.stop()


@pytest.mark.parametrize("path", ["connect/ca/roots", "connect/ca/configuration", "agent/connect/ca/leaf/web"])
async def test_certificate_endpoints_fail_if_connect_is_disabled(path: str) -> None:
    agent = MemoryAgent(agent_config(connect={"enabled": False}))
    assert await agent.ask("GET", f"/v1/{path}", status=500) == "Connect must be enabled in order to use this endpoint"


@pytest.mark.virtual_time
async def test_the_least_recently_requested_certificate_is_dropped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(leaf_certificates, "CERTIFICATES_MAX", 2)
    agent = MemoryAgent()
    for service in ("a", "b", "a", "c"):
        await agent.ask("GET", f"/v1/agent/connect/ca/leaf/{service}")
        await asyncio.sleep(1)
    certificates = agent.api.backend.certificates
    assert [service for service in "abc" if certificates.get(service)] == sorted(certificates.secrets) == ["a", "c"]
