"""The page for operators: its rules are read, and its policy for Docker hosts is enough."""

from __future__ import annotations

import re

from pyconsul.acl.rules import parse_rules
from pyconsul.testing.local_api import LocalApi
from pyconsul.testing.local_backend import tokens_of
from tests.support.paths import ROOT

PAGE = (ROOT / "docs" / "reference" / "access-control.md").read_text()
SECRET = "11111111-2222-3333-4444-555555555555"
HOST = "docker/nodes/192.168.10.80:2375"


def rules(heading: str) -> str:
    section = PAGE.partition(f"## {heading}\n")[2]
    found = re.search(r"```hcl\n(.*?)```", section, re.S)
    assert found is not None
    return found[1]


def test_the_example_of_rules() -> None:
    assert len(parse_rules(rules("Rules"))) == 5


async def test_what_a_docker_engine_asks_with_its_policy() -> None:
    site = LocalApi()
    site.api.resolver = await tokens_of(site.backend, SECRET)
    await site.ask("PUT", "/v1/acl/policy", {"Name": "docker", "Rules": rules("Docker hosts")}, token=SECRET)
    token = (await site.ask("PUT", "/v1/acl/token", {"Policies": [{"Name": "docker"}]}, token=SECRET))["SecretID"]
    session = {"Behavior": "delete", "LockDelay": "1ms", "TTL": "30s"}
    id_ = (await site.ask("PUT", f"/v1/session/create?token={token}", session))["ID"]
    assert await site.ask("PUT", f"/v1/session/renew/{id_}?token={token}")
    assert await site.ask("PUT", f"/v1/kv/{HOST}?acquire={id_}&flags=1&token={token}")
    assert await site.ask("GET", f"/v1/kv/{HOST}?consistent=&token={token}")
    assert await site.ask("GET", f"/v1/kv/docker/nodes?recurse=&token={token}&wait=15000ms")
    network = "docker/network/v1.0/network/1"
    assert await site.ask("PUT", f"/v1/kv/{network}/?cas=0&flags=1&token={token}", {"name": "prod"})
    (entry,) = await site.ask("GET", f"/v1/kv/{network}/?consistent=&token={token}")
    assert await site.ask("DELETE", f"/v1/kv/{network}/?cas={entry['ModifyIndex']}&token={token}")
    await site.ask("PUT", f"/v1/kv/other?token={token}", 1, 403)
