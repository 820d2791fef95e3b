"""Certificates for Consul's agents, their sidecars and their gateways."""

from collections.abc import AsyncIterator
from ipaddress import ip_address
from typing import Any

import pytest
from cryptography import x509

from pyconsul.testing.local_backend import LocalBackend
from tests.kit.memory import MANAGEMENT, MemoryAgent
from tests.support.consul_client import CallError, ConsulClient, request_for
from tests.support.consul_port import port_of

pytestmark = pytest.mark.access_control

WEB = "ns/default/dc/dc1/svc/web"


@pytest.fixture
async def client() -> AsyncIterator[ConsulClient]:
    backend = LocalBackend()
    async with port_of(await MemoryAgent(backend=backend).with_acls()) as port:
        client = await ConsulClient.connect("127.0.0.1", port.number)
        yield client
        await client.close()


async def sign(client: ConsulClient, path: str, *more: x509.GeneralName, token: str = MANAGEMENT) -> Any:
    return await client.call("ConnectCA.Sign", {"Token": token, "CSR": request_for(f"spiffe://x.consul/{path}", *more)})


async def token_with(client: ConsulClient, name: str, rules: str) -> str:
    await client.call("ACL.PolicySet", {"Token": MANAGEMENT, "Policy": {"Name": name, "Rules": rules}})
    wanted = {"Token": MANAGEMENT, "ACLToken": {"Policies": [{"Name": name}]}, "Create": True}
    return (await client.call("ACL.TokenSet", wanted))["SecretID"]


def names_in(found: dict[str, Any]) -> x509.SubjectAlternativeName:
    certificate = x509.load_pem_x509_certificate(found["CertPEM"].encode())
    return certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value


async def test_service_agent_and_gateway_certificates_each_need_their_own_write_permission(
    client: ConsulClient,
) -> None:
    kinds = [
        (WEB, "Service", "web", 'service "web" { policy = "write" }'),
        ("ns/default/dc/dc1/svc/a%2Fb", "Service", "a/b", 'service "a/b" { policy = "write" }'),
        ("agent/client/dc/dc1/id/web", "Agent", "web", 'node "web" { policy = "write" }'),
        ("gateway/mesh/dc/dc1", "Kind", "mesh-gateway", 'mesh = "write"'),
    ]
    tokens = [await token_with(client, f"p{at}", rules) for at, (*_, rules) in enumerate(kinds)]
    domain = (await client.call("ConnectCA.Roots", {}))["TrustDomain"]
    for (path, field, name, _), own in zip(kinds, tokens, strict=True):
        found = await sign(client, path, token=own)
        assert (found[field], found[f"{field}URI"]) == (name, f"spiffe://{domain}/{path}")
        assert list(names_in(found)) == [x509.UniformResourceIdentifier(found[f"{field}URI"])]
        for other in {*tokens, ""} - {own}:
            with pytest.raises(CallError, match="Permission denied"):
                await sign(client, path, token=other)


async def test_each_signed_certificate_has_a_higher_modify_index_than_the_previous_one(client: ConsulClient) -> None:
    indexes = [(await sign(client, WEB))["ModifyIndex"] for _ in range(3)]
    assert indexes == sorted(set(indexes))


async def test_a_certificate_keeps_the_csrs_sans_except_server_names(client: ConsulClient) -> None:
    hosts = [x509.DNSName(name) for name in ("localhost", "*.ingress.consul", "server.example.com")]
    hosts += [x509.IPAddress(ip_address(address)) for address in ("127.0.0.1", "::1")]
    of_servers = [x509.DNSName(name) for name in ("server.dc1.consul", "Server.DC1.consul.", "*.dc1.consul")]
    assert list(names_in(await sign(client, WEB, *of_servers, *hosts)))[:-1] == hosts


@pytest.mark.parametrize(
    ("path", "more", "why"),
    [
        ("agent/server/dc/dc1", [], "must be a service, mesh-gateway, or agent ID"),
        ("other/svc/web", [], "must be a service, mesh-gateway, or agent ID"),
        ("ns/default/dc/dc2/svc/web", [], "from a different datacenter: dc2, we are dc1"),
        ("gateway/mesh/dc/dc2", [], "from a different datacenter: dc2, we are dc1"),
        (WEB, [x509.UniformResourceIdentifier("spiffe://x.consul/ns/default/dc/dc1/svc/db")], "number of URIs: 2"),
        (WEB, [x509.RFC822Name("a@example.com")], "does not allow specifying email addresses"),
    ],
)
async def test_a_csr_with_a_wrong_spiffe_id_second_uri_or_email_address_is_refused(
    client: ConsulClient, path: str, more: list[Any], why: str
) -> None:
    with pytest.raises(CallError, match=why):
        await sign(client, path, *more)
