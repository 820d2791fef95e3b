"""The manual's example of rules is read, and its policy for Docker hosts is enough."""

import re

import pytest

from pyconsul.acl.rules import parse_rules
from tests.kit.memory import MANAGEMENT, MemoryAgent
from tests.support.paths import ROOT

pytestmark = pytest.mark.access_control

PAGE = (ROOT / "docs/operate/access-control.md").read_text()
DOCKER_TUTORIAL = (ROOT / "docs/docker/cluster-store.md").read_text()
HOST = "docker/nodes/192.168.10.80:2375"


def rules(heading: str) -> str:
    section = PAGE.partition(f"## {heading}\n")[2]
    found = re.search(r"```hcl\n(.*?)```", section, re.S)
    assert found is not None
    return found[1]


def test_the_documented_acl_rules_parse() -> None:
    assert len(parse_rules(rules("Rules"))) == 5


async def test_the_documented_docker_policy_allows_the_requests_of_a_docker_engine() -> None:
    agent = await MemoryAgent().with_acls(token="")
    [documented] = re.findall(r"acl policy create -name docker -rules '([^']+)'", DOCKER_TUTORIAL)
    await agent.ask("PUT", "/v1/acl/policy", {"Name": "docker", "Rules": documented}, token=MANAGEMENT)
    token = (await agent.ask("PUT", "/v1/acl/token", {"Policies": [{"Name": "docker"}]}, token=MANAGEMENT))["SecretID"]
    session = {"Behavior": "delete", "LockDelay": "1ms", "TTL": "30s"}
    id_ = (await agent.ask("PUT", f"/v1/session/create?token={token}", session))["ID"]
    assert await agent.ask("PUT", f"/v1/session/renew/{id_}?token={token}")
    assert await agent.ask("PUT", f"/v1/kv/{HOST}?acquire={id_}&flags=1&token={token}")
    assert await agent.ask("GET", f"/v1/kv/{HOST}?consistent=&token={token}")
    assert await agent.ask("GET", f"/v1/kv/docker/nodes?recurse=&token={token}&wait=15000ms")
    network = "docker/network/v1.0/network/1"
    assert await agent.ask("PUT", f"/v1/kv/{network}/?cas=0&flags=1&token={token}", {"name": "prod"})
    (entry,) = await agent.ask("GET", f"/v1/kv/{network}/?consistent=&token={token}")
    assert await agent.ask("DELETE", f"/v1/kv/{network}/?cas={entry['ModifyIndex']}&token={token}")
    await agent.ask("PUT", f"/v1/kv/other?token={token}", 1, 403)
