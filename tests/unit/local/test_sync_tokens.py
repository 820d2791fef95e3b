"""Anti-entropy of a client agent whose tokens lack permissions. Whole agents with ACLs, on virtual time."""

import json

import pytest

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
    await deployment.ask("PUT", "/v1/agent/check/pass/service:web", token=ROOT)
    assert catalog.check("n3", "service:web").status == "critical"
    await deployment.ask("PUT", "/v1/agent/service/maintenance/web?enable=false", token=ROOT)
    assert catalog.check("n3", "_service_maintenance:web") is None
