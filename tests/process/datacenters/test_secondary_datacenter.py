"""Two datacenters of whole agents: the second one takes its rights from the first."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.kit.processes import MANAGEMENT, AddressBlock, AgentProcess, agent_at, closing_agents, wait_for

pytestmark = pytest.mark.access_control

SETTINGS = """
primary_datacenter = "dc1"
acl {{
  enabled = true
  default_policy = "deny"
  enable_token_replication = {copies}
  tokens {{ initial_management = "{token}" replication = "{token}" agent = "{token}" }}
}}
"""


@pytest.fixture(params=[True, False], ids=["with copies of tokens", "without"])
def datacenters(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[list[AgentProcess]]:
    block, agents = AddressBlock(), list[AgentProcess]()
    settings = SETTINGS.format(token=MANAGEMENT, copies=str(request.param).lower())
    for number in (1, 2):
        address, name = block.address(number), f"dc{number}"
        flags = ["-server", "-bootstrap", f"-datacenter={name}", f"-retry-join-wan={block.address(1)}"]
        agents.append(agent_at(name, address, tmp_path, *flags, "-hcl", settings, token=MANAGEMENT))
    with block, closing_agents(agents):
        for agent in agents:
            agent.start(wait=False)
        for agent in agents:
            agent.wait_until_serving()
        yield agents


def test_acl_tokens_and_policies_of_the_primary_are_enforced_in_the_secondary(datacenters: list[AgentProcess]) -> None:
    first, second = datacenters

    def knows_the_token() -> bool:
        return second.request("PUT", "/v1/kv/a", b"1").status == 200

    wait_for("the secondary knows the token", knows_the_token)
    made = second.request("PUT", "/v1/acl/policy", b'{"Name": "p", "Rules": "key \\"a\\" { policy = \\"read\\" }"}')
    assert made.status == 200, made
    token = second.request("PUT", "/v1/acl/token", b'{"Policies": [{"Name": "p"}]}').json()
    assert first.request("GET", f"/v1/acl/token/{token['AccessorID']}").status == 200

    def may_read() -> bool:
        return second.request("GET", "/v1/kv/a?raw", token=token["SecretID"]).body == b"1"

    wait_for("the new token is known", may_read)
    assert second.request("PUT", "/v1/kv/a", b"2", token=token["SecretID"]).status == 403

    def copied() -> bool:
        status = second.request("GET", "/v1/acl/replication").json()
        return bool(status["SourceDatacenter"] == "dc1" and status["ReplicatedIndex"] > 1)

    wait_for("policies are copied", copied)
    first.terminate()
    assert may_read()
