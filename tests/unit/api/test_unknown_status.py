"""The catalog stores any text as a check's status. All ways of discovery treat an unknown one as a warning."""

import asyncio

import dns.message
import pytest

from pyconsul.client.services import instance_of
from pyconsul.dns.settings import DnsSettings
from tests.kit.memory import MemoryAgent

ADDRESSES = {"passing": "10.0.0.1", "maintenance": "10.0.0.2", "critical": "10.0.0.3"}


@pytest.fixture
async def agent():
    made = MemoryAgent()
    for status, address in ADDRESSES.items():
        check = {"CheckID": "check", "Name": "check", "Status": status, "ServiceID": "web"}
        body = {"Node": status, "Address": address, "Service": {"Service": "web"}, "Check": check}
        await made.ask("PUT", "/v1/catalog/register", body)
    return made


@pytest.mark.parametrize("only_passing", [True, False])
async def test_dns_and_prepared_queries_offer_an_instance_with_an_unknown_status_unless_all_checks_must_pass(
    agent, only_passing
):
    expected = {"10.0.0.1"} if only_passing else {"10.0.0.1", "10.0.0.2"}
    await agent.ask("POST", "/v1/query", {"Name": "q", "Service": {"Service": "web", "OnlyPassing": only_passing}})
    assert {row["Node"]["Address"] for row in (await agent.ask("GET", "/v1/query/q/execute"))["Nodes"]} == expected
    agent.dns.settings = DnsSettings(only_passing=only_passing)
    answer = asyncio.get_running_loop().create_future()
    agent.dns.respond(dns.message.make_query("web.service.consul", "A").to_wire(), False, answer.set_result)
    assert {record.address for record in dns.message.from_wire(await answer).answer[0]} == expected


async def test_the_health_endpoint_and_the_python_client_count_an_unknown_status_as_a_warning(agent):
    assert [row["Node"]["Node"] for row in await agent.ask("GET", "/v1/health/service/web?passing")] == ["passing"]
    rows = await agent.ask("GET", "/v1/health/service/web")
    found = [instance_of(row["Service"], row["Node"], row["Checks"]) for row in rows]
    assert [(each.node, each.status) for each in found] == [
        ("critical", "critical"), ("maintenance", "warning"), ("passing", "passing"),
    ]  # fmt: skip
