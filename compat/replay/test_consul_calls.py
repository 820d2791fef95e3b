"""Calls of client agents are answered as a server of Consul 1.16.1 answers them."""

import asyncio
import json
import re
from pathlib import Path

import pytest

from compat.replay.consul_calls import captured
from compat.replay.consul_calls.conversation import STEPS, differences, play
from pyconsul.rpc.consul.auto_encrypt import CONFIGURE, SIGN
from pyconsul.rpc.consul.handlers import handler_for
from pyconsul.rpc.consul.methods import METHODS
from pyconsul.rpc.wire.argument import Argument
from tests.kit.processes import CLOCK, POLL_EVERY_S, PYCONSUL
from tests.support.consul_client import ConsulClient
from tests.support.consul_port import served_port
from tests.support.markers import marked

HERE = Path(__file__).parent

RECORDED = [json.loads(line) for line in (HERE / "consul_calls/consul.jsonl").read_text().splitlines()]
COPIED_S = 15.0
"""Coordinates are stored a little later, and so is what another datacenter copies."""
KNOWN = {
    "Failed to parse ACL rules.*Failed to parse|expression evaluator.*expression evaluator": "other words of parsers",
    "No such ACL role.*No such ACL policy": "of two mistakes, either is told",
    "no longer allowed.*no longer allowed|PolicyResolve.*ACL not found.*ACL not found": "agents look for these words",
    r"TokenRead\.SourceDatacenter|Configuration\.ResultsFiltered|^PreparedQuery\.Apply: 'ID' in Consul, here ''|"
    r"^ConfigEntry\.List.*'jwt-provider' in Consul, here ''": "agents do not use it in these answers",
    r"^ConnectCA\.Sign\.": "the request names another trust domain: our certificate has this cluster's",
    r"^KVS.*/w==' in Consul": "a key that is no UTF-8 is as the agent's JSON would show it",
    r"^Coordinate\.List": "servers have a coordinate sooner or later",
    "grpc_tls_port": "our servers have no such port",
    r"^FederationState\.": "Consul asks none who lacks the tag ft_fs in the WAN pool",
    r"^Status\.RaftStats": "only servers of one cluster ask each other",
}
"""Differences that remain, with the reason."""


async def test_scripted_client_agent_rpcs_get_consuls_recorded_responses() -> None:
    assert [method for method, _ in STEPS] == [method for method, _ in RECORDED]
    async with served_port() as port:
        client = await ConsulClient.connect("127.0.0.1", port.number)
        answers = await play(client)
        await client.close()
    found = [
        f"step {at}, {method}{difference}"
        for at, ((method, theirs), ours) in enumerate(zip(RECORDED, answers, strict=True))
        for difference in differences(theirs, ours)
    ]
    assert found == [], "\n".join(found)


@pytest.mark.gate
@pytest.mark.slow
@pytest.mark.parametrize("name", marked(captured.SETTINGS, access_control=["access-control"]))
async def test_captured_rpcs_get_consuls_recorded_responses(name: str, tmp_path: Path) -> None:
    found, deadline = [], 0.0
    with captured.servers(name, tmp_path, PYCONSUL) as servers:
        client = await ConsulClient.connect(servers[-1].address, 8300)
        player = captured.Player(client, servers[-1].address)
        for number, line in enumerate(captured.load(name), 1):
            while True:
                told = (f"{line['method']}{each}" for each in differences(line["answer"], await player.play(line)))
                new = [each for each in told if not any(re.search(known, each) for known in KNOWN)]
                if not new or not captured.is_read(line):
                    break
                deadline = deadline or CLOCK.monotonic() + COPIED_S
                if CLOCK.monotonic() > deadline:
                    break
                await asyncio.sleep(POLL_EVERY_S)
            found += [f"line {number}, {each}" for each in new]
        await client.close()
    assert found == [], "\n".join(found)
    assert not any("Traceback" in server.log() for server in servers)


def test_every_rpc_method_that_consul_agents_call_has_a_handler() -> None:
    """``real_consul/test_agent_methods.py`` compares this list with the program's source."""
    called = (HERE / "consul_calls/methods.txt").read_text().split()
    known = {*METHODS.by_method, SIGN, CONFIGURE}
    assert [
        method for method in called if method not in known and handler_for(method, Argument({}), None) is None
    ] == []
