"""Which datacenter carries out a change of access control, config entries and intentions: the primary, but for local
tokens."""

import json
from collections.abc import AsyncIterator
from typing import Any, NamedTuple

import pytest

from pyconsul.gossip.member import ALIVE
from pyconsul.model.acl import Token
from pyconsul.net.dial import Dialer
from pyconsul.rpc.wire.router import WanRouter
from pyconsul.server.tags import ServerInfo
from pyconsul.state.store import Store
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import LocalBackend
from tests.kit.memory import MemoryAgent
from tests.support.consul_port import port_of
from tests.support.seeds import seeded_random


class Datacenters(NamedTuple):
    """``here``: the secondary one, whose API is asked."""

    agent: MemoryAgent
    here: Store
    there: Store
    wan_router: WanRouter

    async def ask(self, method: str, target: str, data: Any = None) -> tuple[int, Any]:
        response = await self.agent.respond(method, target, data)
        text = response.body.decode()
        return response.status, json.loads(text) if response.is_json else text


@pytest.fixture(params=[True])
async def datacenters(request: pytest.FixtureRequest) -> AsyncIterator[Datacenters]:
    """``param``: whether tokens are replicated."""
    config = agent_config(
        datacenter="dc2",
        primary_datacenter="dc1",
        primary_datacenter_confirmed=True,
        acl={"enabled": True, "enable_token_replication": request.param},
    )
    there = LocalBackend()
    here = LocalBackend(datacenter="dc2")
    async with port_of(await MemoryAgent(backend=there).with_acls()) as port:
        wan_router = WanRouter("dc2", "server.{}.consul".format, Dialer(), seeded_random(1))
        server = ServerInfo("s.dc1", "", "dc1", "127.0.0.1", port.number, 0, False, False, "3", "1.16.1", ALIVE)
        wan_router.update([server])
        agent = await MemoryAgent(config, backend=here, wan_router=wan_router).with_acls(default_allow=True)
        yield Datacenters(agent, here.consensus.store, there.consensus.store, wan_router)
        await wan_router.stop()
        here.consensus.close()


async def test_writes_of_global_data_go_to_the_primary(datacenters: Datacenters) -> None:
    ask, here, there = datacenters.ask, datacenters.here, datacenters.there
    _, policy = await ask("PUT", "/v1/acl/policy", {"Name": "p"})
    _, role = await ask("PUT", "/v1/acl/role", {"Name": "r"})
    _, token = await ask("PUT", "/v1/acl/token", {"Description": "t"})
    assert (await ask("PUT", "/v1/config?dc=dc2", {"Kind": "service-defaults", "Name": "web"}))[1] is True
    assert (await ask("PUT", "/v1/connect/intentions/exact?source=a&destination=b", {"Action": "allow"}))[1] is True
    assert policy["ID"] in there.acl.policies and policy["ID"] not in here.acl.policies
    assert role["ID"] in there.acl.roles and role["ID"] not in here.acl.roles
    assert token["SecretID"] in there.acl.tokens and token["SecretID"] not in here.acl.tokens
    assert len(there.config_entries.table) == 2 and len(here.config_entries.table) == 0
    for path in (
        f"acl/policy/{policy['ID']}", f"acl/role/{role['ID']}", f"acl/token/{token['AccessorID']}",
        "config/service-defaults/web", "connect/intentions/exact?source=a&destination=b",
    ):  # fmt: skip
        assert (await ask("DELETE", f"/v1/{path}"))[0] == 200
    assert policy["ID"] not in there.acl.policies and role["ID"] not in there.acl.roles
    assert token["SecretID"] not in there.acl.tokens and len(there.config_entries.table) == 0


@pytest.mark.access_control
async def test_local_tokens_are_written_in_the_secondary_and_not_in_the_primary(datacenters: Datacenters) -> None:
    _, token = await datacenters.ask("PUT", "/v1/acl/token", {"Local": True})
    place = f"/v1/acl/token/{token['AccessorID']}"
    _, copy = await datacenters.ask("PUT", f"{place}/clone", {})
    assert (await datacenters.ask("PUT", place, {"Local": True, "Description": "new"}))[1]["Description"] == "new"
    assert {token["SecretID"], copy["SecretID"]} <= {each.secret for each in datacenters.here.acl.tokens.values()}
    assert copy["Local"] and len(datacenters.there.acl.tokens) == 2
    assert (await datacenters.ask("DELETE", place))[1] is True
    assert token["SecretID"] not in datacenters.here.acl.tokens
    assert (await datacenters.ask("DELETE", place))[0] == 404


@pytest.mark.access_control
@pytest.mark.parametrize("datacenters", [False], indirect=True)
async def test_without_token_replication_token_requests_go_to_the_primary(datacenters: Datacenters) -> None:
    ask = datacenters.ask
    assert await ask("PUT", "/v1/acl/token", {"Local": True}) == (500, "Local tokens are disabled")
    _, token = await ask("PUT", "/v1/acl/token", {"Description": "t"})
    assert (await ask("GET", f"/v1/acl/token/{token['AccessorID']}"))[1]["Description"] == "t"
    assert token["SecretID"] in datacenters.there.acl.tokens
    assert [each["Description"] for each in (await ask("GET", "/v1/acl/tokens"))[1]].count("t") == 1
    datacenters.there.acl.tokens.put(Token("of the primary", "secret", local=True))
    for query, is_listed in (("", False), ("?dc=dc2", False), ("?dc=dc1", True)):
        assert any(each["Local"] for each in (await ask("GET", f"/v1/acl/tokens{query}"))[1]) is is_listed
    assert "Token replication is required" in (await ask("GET", "/v1/acl/auth-methods"))[1]


@pytest.mark.access_control
@pytest.mark.parametrize("datacenters", [False], indirect=True)
async def test_token_reads_of_consuls_agents_go_to_the_primary(
    datacenters: Datacenters, monkeypatch: pytest.MonkeyPatch
) -> None:
    wan_router = datacenters.wan_router
    _, token = await datacenters.ask("PUT", "/v1/acl/token", {"Description": "t"})
    argument = {"TokenID": token["SecretID"], "TokenIDType": "secret", "Datacenter": "dc2", "Token": token["SecretID"]}
    begin, named = wan_router.begin, list[str]()

    def noted(datacenter: str, method: str, argument: Any, *more: Any) -> Any:
        named.extend((datacenter, argument["Datacenter"]))
        return begin(datacenter, method, argument, *more)

    monkeypatch.setattr(wan_router, "begin", noted)
    _, result = await datacenters.agent.call("ACL.TokenRead", **argument)
    assert (result["Token"]["Description"], result["SourceDatacenter"]) == ("t", "dc1")
    assert named == ["dc1", "dc1"], "else it would come back"


async def test_a_secondary_refuses_acl_bootstrap_and_auth_methods_with_global_tokens(datacenters: Datacenters) -> None:
    status, text = await datacenters.ask("PUT", "/v1/acl/bootstrap")
    assert status == 401 and "bootstrap the primary datacenter, dc1" in text
    method = {"Name": "m", "Type": "jwt", "TokenLocality": "global"}
    assert "can only be used in the primary" in (await datacenters.ask("PUT", "/v1/acl/auth-method", method))[1]


async def test_a_forwarding_loop_fails_after_three_hops_with_a_primary_datacenter_hint(
    datacenters: Datacenters,
) -> None:
    for before in ("", "?hops=2"):
        status, answer = await datacenters.ask("PUT", f"/v1/acl/policy{before}", {"Name": f"p{len(before)}"})
        assert status == 200, answer
    status, answer = await datacenters.ask("PUT", "/v1/acl/policy?hops=3", {"Name": "p"})
    assert status == 500 and "set the same primary_datacenter" in answer
