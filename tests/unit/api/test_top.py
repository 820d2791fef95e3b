"""``/v1/operator/top`` at one server: what it counts, and what it hides."""

import asyncio
import json
from contextlib import asynccontextmanager

import dns.message
import pytest

from pyconsul.api.dns_accounting import MeteredResponder
from pyconsul.api.load_meter import READERS_MAX, RequestLabel
from pyconsul.api.top.groupings import NAME_BYTES_MAX, ROWS_MAX
from tests.kit.memory import MANAGEMENT, MemoryAgent, index_of, reply_of
from tests.kit.virtual_time import settle

pytestmark = pytest.mark.virtual_time

TOP = "/v1/operator/top"
OPERATOR = 'operator = "read"\n'


@pytest.fixture
async def agent():
    return await MemoryAgent().with_acls()


@asynccontextmanager
async def measured(agent, query="", token=None):
    """Yields a dictionary that holds the report after the block."""
    report, answer = {}, agent.begin("GET", f"{TOP}?{query}", token=token)
    await settle()
    yield report
    report.update((await reply_of(answer)).json())
    assert [server["Error"] for server in report["Servers"]] == [""]


def by_route(report, measure="Requests"):
    return {row["Route"]: row[measure] for row in report["By"]["Route"]}


def by_resource(report, measure="Requests"):
    return {tuple(row["Resource"].values()): row[measure] for row in report["By"]["Resource"]}


@pytest.mark.access_control
async def test_repeated_denied_requests_are_reported_with_token_route_key_and_status(agent):
    token = await agent.ask("PUT", "/v1/acl/token", {"Description": "deployer"})
    async with measured(agent) as report:
        replies = [await agent.fetch("PUT", "/v1/kv/locks/db", b"12345", token["SecretID"]) for _ in range(50)]
        await agent.ask("GET", "/v1/kv/missing", status=404)
    [row] = [row for row in report["By"]["All"] if row["Errors"]]
    assert row["Token"] == {"AccessorID": token["AccessorID"], "Description": "deployer"}
    assert (row["Route"], row["Resource"]) == ("PUT /v1/kv/{key}", {"Kind": "key", "Name": "locks/db"})
    assert (row["Requests"], row["Errors"], row["ErrorStatus"]) == (50, 50, 403)
    assert row["BytesIn"] == 50 * len("/v1/kv/locks/db12345")
    assert row["BytesOut"] == sum(len(reply.body) for reply in replies)
    assert row["CPUSeconds"] > 0
    assert report["Servers"][0]["Total"]["Requests"] == 51


async def test_direct_forwarded_and_consul_rpc_requests_are_counted_under_the_same_route(agent):
    async with measured(agent) as report:
        for token in (MANAGEMENT, "unknown"):
            await agent.fetch("GET", "/v1/kv/a", token=token)
            await agent.forward("GET", "/v1/kv/a", token=token, node="web-1")
            await agent.call("KVS.Get", Key="a", Token=token)
    assert by_route(report) == {"GET /v1/kv/{key}": 6}
    assert by_resource(report) == {("key", "a"): 6}
    clients = {(row["Client"]["Protocol"], row["Client"]["Node"], row["Errors"]) for row in report["By"]["Client"]}
    assert clients == {("http", "", 1), ("rpc", "web-1", 1), ("rpc", "", 1)}


async def test_the_top_report_attributes_dns_queries_to_the_queried_service_or_node():
    agent, answers = MemoryAgent(), []
    responder = MeteredResponder(agent.dns, agent.api)
    async with measured(agent) as report:
        for name in ("blue.WEB.service.consul", "web.service.dc1.consul", "n1.node.consul", "secret.query.consul"):
            responder.respond(dns.message.make_query(name, "A").to_wire(), False, answers.append, "10.0.0.7", 512)
    assert by_resource(report) == {("service", "web"): 2, ("node", "n1"): 1}
    [row] = report["By"]["Client"]
    assert (row["Client"]["Address"], row["Errors"], row["BytesOut"]) == ("10.0.0.7", 0, sum(map(len, answers)))


async def test_bytes_out_includes_every_chunk_of_a_streamed_response(agent):
    for number in range(600):
        await agent.ask("PUT", f"/v1/kv/many/{number}", b"x" * 2000)
    async with measured(agent) as report:
        replies = [await ask("GET", "/v1/kv/many?recurse") for ask in (agent.fetch, agent.forward)]
    assert [len(reply.json()) for reply in replies] == [600, 600]
    sent = sum(len(reply.body) for reply in replies)
    assert by_route(report, "BytesOut") == {"GET /v1/kv/{key}": pytest.approx(sent, abs=20)}  # the brackets of chunks


async def test_open_blocking_queries_are_counted_even_if_started_before_the_measurement(agent):
    await agent.ask("PUT", "/v1/kv/a", b"1")
    index = index_of(await agent.fetch("GET", "/v1/kv/a"))
    cancelled, woken = (agent.begin("GET", f"/v1/kv/a?index={index}") for _ in range(2))
    by_rpc = agent.call("KVS.Get", Key="a", MinQueryIndex=index)
    async with measured(agent) as report:
        cancelled.cancel()
    assert by_resource(report, "Watches") == {("key", "a"): 2}
    await agent.ask("PUT", "/v1/kv/a", b"2")
    await asyncio.gather(reply_of(woken), by_rpc)
    assert (await agent.ask("GET", TOP))["By"]["All"] == []


@pytest.mark.access_control
async def test_the_report_hides_the_names_that_the_callers_token_may_not_read(agent):
    reader = await agent.create_token(OPERATOR + 'key_prefix "app/open/" { policy = "read" }')
    other = await agent.ask("PUT", "/v1/acl/token", {"Description": "classified"})
    async with measured(agent, token=reader["SecretID"]) as report:
        for key in ("app/open/a", "app/open/b", "app/classified", "classified/a"):
            await agent.ask("PUT", f"/v1/kv/{key}", b"1")
        await agent.forward("GET", "/v1/health/service/classified", token=other["SecretID"], node="classified")
        await agent.call("Health.NodeChecks", Node="classified")
    assert "classified" not in json.dumps(report)
    assert by_resource(report) == {("key", "app/open/"): 2, ("key", None): 2, ("service", None): 1, ("node", None): 1}
    assert [(row["Name"], row["Rows"]) for row in report["Prefixes"]] == [("app/open/", 2)]


@pytest.mark.access_control
async def test_no_secret_is_shown_even_to_a_management_token(agent):
    secret = "aaaaaaaa-bbbb-cccc-dddd-eeeeeeeeeeee"
    paths = ("/v1/kv/a?token=", "/v1/session/info/", "/v1/query/", "/v1/acl/token/", "/v1/nothing/", "/ui/", "/%zz")
    async with measured(agent) as report:
        for path in paths:
            await agent.fetch("GET", path + secret)
        await agent.call(secret)
    assert report["Servers"][0]["Total"]["Requests"] == len(paths) + 1
    assert secret not in json.dumps(report) and MANAGEMENT not in json.dumps(report)


@pytest.mark.access_control
async def test_a_top_request_gives_403_if_its_token_is_deleted_during_the_measurement(agent):
    token = await agent.create_token(OPERATOR)
    answer = agent.begin("GET", TOP, token=token["SecretID"])
    await settle()
    await agent.ask("DELETE", f"/v1/acl/token/{token['AccessorID']}")
    assert (await reply_of(answer)).status == 403


@pytest.mark.parametrize(
    ("prefix", "expected"),
    [
        ("", {"jobs/": (701, 13 * 700 + 1013, 1000), "": (1, 5, 0)}),
        ("jobs/", {"jobs/old/": (700, 13 * 700, -13), "jobs/new/0000": (1, 1013, 1013)}),
    ],
)
async def test_the_report_gives_the_key_count_size_and_growth_of_each_kv_prefix(agent, prefix, expected):
    for key in ("alone", *(f"jobs/old/{number:04}" for number in range(701))):
        await agent.ask("PUT", f"/v1/kv/{key}", b"")
    async with measured(agent, f"prefix={prefix}") as report:
        await agent.ask("PUT", "/v1/kv/jobs/new/0000", b"x" * 1000)
        await agent.ask("DELETE", "/v1/kv/jobs/old/0700")
    assert {row["Name"]: (row["Rows"], row["Bytes"], row["Growth"]) for row in report["Prefixes"]} == expected
    assert report["Tables"][0] == {"Name": "keys", "Rows": 702, "Bytes": 13 * 700 + 1013 + 5}


async def test_the_top_report_has_bounded_rows_and_lists_the_most_requested_of_thousands_of_keys(agent):
    async with measured(agent) as report:
        await agent.fetch("PUT", "/v1/kv/%ff" + "long" * 1000, b"")
        for number in range(3000):
            await agent.fetch("GET", f"/v1/kv/{number if number % 10 else 'busy'}")
    assert by_resource(report)["key", "busy"] == 300
    assert len(report["By"]["All"]) <= 3 * ROWS_MAX
    assert max(len(name) for _, name in by_resource(report)) == NAME_BYTES_MAX


async def test_concurrent_measurements_are_limited_and_stop_when_their_requests_are_cancelled(agent):
    answers = [agent.begin("GET", f"{TOP}?duration=30s") for _ in range(READERS_MAX)]
    await settle()
    [server] = (await agent.ask("GET", TOP))["Servers"]
    assert "8 measurements are running" in server["Error"]
    for answer in answers:
        answer.cancel()
    await settle()
    assert not agent.api.meter.is_on


async def test_the_cpu_time_of_a_nested_request_is_not_charged_to_the_outer_request(agent):
    meter, loads = agent.api.meter, {}
    meter.cpu_seconds = iter((0.0, 1.0, 5.0, 7.0)).__next__
    write, woken = (RequestLabel("http", "", "", "", route) for route in ("write", "woken"))
    with meter.reading(loads.update):
        meter.run(write, meter.run, woken, int)
    assert (loads[write].cpu_seconds, loads[woken].cpu_seconds) == (3.0, 4.0)


@pytest.mark.parametrize(
    ("query", "message"),
    [
        ("duration=3", 'Invalid duration "3": give one from 10ms to 30s'),
        ("duration=31s", 'Invalid duration "31s"'),
        ("duration=-1s", 'Invalid duration "-1s"'),
        ("server=nobody", 'Unknown server "nobody": give one of '),
    ],
)
async def test_an_invalid_duration_or_server_gives_400_with_the_valid_values(agent, query, message):
    assert message in await agent.ask("GET", f"{TOP}?{query}", status=400)


async def test_a_kv_prefix_with_invalid_utf_8_is_reported(agent):
    await agent.ask("PUT", "/v1/kv/%ff/a/b", b"")
    assert [row["Rows"] for row in (await agent.ask("GET", f"{TOP}?prefix=%ff/"))["Prefixes"]] == [1]
