"""Anti-entropy of a client agent whose tokens lack permissions. Whole agents with ACLs, on virtual time."""

import json

import pytest
from msgspec.structs import replace

from pyconsul.errors import PyconsulError
from pyconsul.model.catalog import Check
from pyconsul.state.fsm.commands import Register
from tests.kit.deployment import ROOT, deployed

pytestmark = [pytest.mark.virtual_time, pytest.mark.access_control]


@pytest.fixture
async def deployment(tmp_path, monkeypatch):
    async with deployed(tmp_path, monkeypatch) as made:
        yield made


async def register_with_own_token(deployment, name):
    """Registers a service with a TTL check. Returns its token, which may write no other service."""
    identity = json.dumps({"ServiceIdentities": [{"ServiceName": name}]})
    token = await deployment.ask("PUT", "/v1/acl/token", identity, ROOT)
    definition = json.dumps({"Name": name, "Check": {"TTL": "1h"}})
    await deployment.ask("PUT", "/v1/agent/service/register", definition, token["SecretID"])
    return token


async def test_operators_token_syncs_the_maintenance_check_but_not_later_changes_of_the_service(deployment):
    """If it stayed in force, a service whose token is revoked would be written with the operator's permissions."""
    catalog = deployment.use("leader").consensus.store.catalog
    token = await register_with_own_token(deployment, "web")
    await deployment.ask("DELETE", f"/v1/acl/token/{token['AccessorID']}", token=ROOT)
    await deployment.ask("PUT", "/v1/agent/service/maintenance/web?enable=true", token=ROOT)
    assert catalog.check("n3", "_service_maintenance:web") is not None
    deployment.agent.local.state.add_service(replace(deployment.agent.local.state.services["web"], tags=["new"]), (), 0)
    await deployment.agent.local.sync.sync_full()
    assert not catalog.service("n3", "web").tags
    await deployment.ask("PUT", "/v1/agent/service/maintenance/web?enable=false", token=ROOT)
    assert catalog.check("n3", "_service_maintenance:web") is None


async def give_agent_a_node_identity(deployment):
    """Returns the agent's new token, which may write its node, but no service."""
    identity = json.dumps({"NodeIdentities": [{"NodeName": "n3", "Datacenter": "dc1"}]})
    token = await deployment.ask("PUT", "/v1/acl/token", identity, ROOT)
    await deployment.ask("PUT", "/v1/agent/token/agent", json.dumps({"Token": token["SecretID"]}), ROOT)
    return token


async def delete(deployment, token):
    await deployment.ask("DELETE", f"/v1/acl/token/{token['AccessorID']}", token=ROOT)


@pytest.fixture
async def catalog(deployment):
    """The leader's catalog, with the passing service ``web``, whose token was deleted."""
    await give_agent_a_node_identity(deployment)
    token = await register_with_own_token(deployment, "web")
    await deployment.ask("PUT", "/v1/agent/check/pass/service:web", token=ROOT)
    await delete(deployment, token)
    return deployment.use("leader").consensus.store.catalog


async def test_the_status_of_a_service_whose_token_was_deleted_follows_its_check_both_ways(deployment, catalog):
    for verb, status in (("fail", "critical"), ("pass", "passing")):
        await deployment.ask("PUT", f"/v1/agent/check/{verb}/service:web", token=ROOT)
        assert catalog.check("n3", "service:web").status == status
    assert "refuse the registration of service web" in deployment.agent.local.sync.problem()


@pytest.mark.parametrize("change", [{"port": 81}, {"address": "10.9.9.9"}, {"service": "shop"}], ids=str)
async def test_an_instance_that_has_moved_is_removed_if_the_catalog_refuses_its_new_place(deployment, catalog, change):
    state = deployment.agent.local.state
    state.add_service(replace(state.services["web"], **change), (), 0)
    await deployment.agent.local.sync.sync_changes()
    assert catalog.service("n3", "web") is None
    assert "refuse the registration of service web" in deployment.agent.local.sync.problem()


async def test_an_instance_stays_if_its_refused_change_only_spells_out_the_nodes_address(deployment, catalog):
    state = deployment.agent.local.state
    state.add_service(replace(state.services["web"], address=catalog.node("n3").address), (), 0)
    await deployment.agent.local.sync.sync_changes()
    assert catalog.service("n3", "web").address == ""


async def test_a_new_failing_check_reaches_the_catalog_although_its_services_token_was_deleted(deployment, catalog):
    check = json.dumps({"Name": "new", "ServiceID": "web", "TTL": "1h"})
    await deployment.ask("PUT", "/v1/agent/check/register", check, ROOT)
    assert catalog.check("n3", "new").status == "critical"


async def test_a_check_with_a_refused_token_of_its_own_does_not_enter_the_catalog(deployment, catalog):
    state = deployment.agent.local.state
    state.add_check(replace(state.checks["service:web"].definition, check_id="new", secret=ROOT[::-1]), 0)
    await deployment.agent.local.sync.sync_changes()
    assert catalog.check("n3", "new") is None


@pytest.mark.parametrize("path", ["service/deregister/web", "check/deregister/service:web"])
async def test_the_services_token_syncs_a_removal_if_the_agents_token_was_deleted(deployment, path):
    catalog = deployment.use("leader").consensus.store.catalog
    own, token = await give_agent_a_node_identity(deployment), await register_with_own_token(deployment, "web")
    await delete(deployment, own)
    await deployment.ask("PUT", f"/v1/agent/{path}", token=token["SecretID"])
    assert catalog.check("n3", "service:web") is None
    assert ("web" in deployment.agent.local.state.secrets) == (catalog.service("n3", "web") is not None)


async def test_the_agents_token_can_neither_change_a_service_nor_write_checks_of_another_node(deployment, catalog):
    own, other = catalog.node("n3"), catalog.node("n0")
    for command in (
        Register(own, replace(catalog.service("n3", "web"), port=1), [], True),
        Register(other, None, [Check("n0", "new", "", "critical", service_id="consul")], True),
        Register(own, None, [Check("n0", "new", "", "critical", service_id="consul")], True),
    ):
        with pytest.raises(PyconsulError):
            await deployment.agent.consensus.write(command)
    assert catalog.check("n0", "new") is None and catalog.service("n3", "web").port == 0
