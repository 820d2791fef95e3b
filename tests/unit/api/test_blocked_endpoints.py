"""``http_config.block_endpoints`` that closes Consul's paths to keys closes those that only pyconsul has, too."""

from base64 import b64encode

import pytest

from pyconsul.api.app import BLOCKED
from pyconsul.api.routes import ROUTES
from pyconsul.testing.config import agent_config
from tests.support.permissions_table import TABLE, with_ids
from tests.unit.api.guarded_agent import guarded_agent

pytestmark = pytest.mark.access_control

CONSULS_PATHS = ["/v1/kv", "/v1/txn", "/v1/snapshot"]
VALUE = b"the-password"
PERMISSIONS = {
    f"{method.decode()} {route.template}": endpoint.declared.permission
    for route in ROUTES
    for method, endpoint in route.endpoints.items()
}
SHOWING_NAMES = ("GET /v1/operator/top", "GET /v1/internal/ui/sessions")
"""These show names of keys but no value, and serve other purposes. The setting's description names them."""
REMEDY = "add its path to OWN_PATHS in pyconsul/api/limits.py"


@pytest.mark.parametrize("name", sorted(TABLE))
async def test_no_endpoint_reads_or_writes_keys_if_consuls_paths_to_them_are_blocked(name):
    asked, method = TABLE[name], name.partition(" ")[0]
    agent, _, ids = await guarded_agent()
    await agent.ask("PUT", "/v1/kv/docker/a", VALUE, token="managing")
    agent.app.configure(agent_config(http_config={"block_endpoints": CONSULS_PATHS}))
    before = agent.store.kv.index
    request = method, with_ids(asked.target, ids), asked.data, "managing"
    answer = await (agent.respond if asked.endless else agent.fetch)(*request)
    if any(each.startswith(("key:", "key_prefix:")) for each in PERMISSIONS[name].split()):
        assert (answer.status, answer.body) == (403, BLOCKED.encode()), f"{name} needs a permission for keys: {REMEDY}"
    assert agent.store.kv.index == before, f"{name} writes a key: {REMEDY}"
    assert b"docker/a" not in answer.body or name in SHOWING_NAMES, f"{name} shows a key: {REMEDY}"
    assert VALUE not in answer.body and b64encode(VALUE) not in answer.body, f"{name} shows a value: {REMEDY}"


@pytest.mark.parametrize(("blocked", "status"), [("/v1/kv/secret/", 403), ("/v1/k", 403), ("/v1/health", 200)])
async def test_the_history_is_blocked_with_any_part_of_the_keys(blocked, status):
    agent, _, _ = await guarded_agent()
    agent.app.configure(agent_config(http_config={"block_endpoints": [blocked]}))
    assert (await agent.fetch("GET", "/v1/history/?recurse", token="managing")).status == status
