"""The socket at which the engine calls."""

import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import aiohttp

from pyconsul.docker_network.links import LinkError
from pyconsul.docker_network.overlay.changes import Refused
from pyconsul.docker_network.plugin import Plugin
from pyconsul.docker_network.report import Findings, Report, ask_plugin
from pyconsul.system.clock import SystemClock


async def test_docker_call_retried_without_its_body_gets_400_and_has_no_effect(tmp_path: Path) -> None:
    """The engine does that if the plugin ends during the call. It would get a network that nobody wanted."""
    pools = []

    async def request_pool(body: dict[str, Any]) -> dict[str, Any]:
        pools.append(body["Pool"])
        return {}

    driver = SimpleNamespace(calls={"IpamDriver.RequestPool": request_pool})
    plugin = Plugin(tmp_path / "plugin.sock", driver, lambda: None, Findings(SystemClock()))
    await plugin.start()
    async with aiohttp.ClientSession(connector=aiohttp.UnixConnector(str(tmp_path / "plugin.sock"))) as engine:
        for call, body, status in (
            ("Plugin.Activate", b"", 200),
            ("IpamDriver.RequestPool", b'{"Pool": "10.5.0.0/16"}', 200),
            ("IpamDriver.RequestPool", b"", 400),
        ):
            async with engine.post(f"http://plugin/{call}", data=body) as answer:
                assert answer.status == status
                told = json.loads(await answer.text())
    await plugin.stop()
    assert told["Error"] == "the plugin of pyconsul was being restarted: try again"
    assert pools == ["10.5.0.0/16"]


async def test_last_failed_docker_call_is_reported_and_only_an_ongoing_host_fault_is_a_problem(tmp_path):
    outcomes = [Refused("10.5.0.9 is in use"), LinkError("no veth devices"), None]

    async def create_endpoint(body):
        if error := outcomes.pop(0):
            raise error
        return {}

    path, call = str(tmp_path / "plugin.sock"), "NetworkDriver.CreateEndpoint"
    plugin = Plugin(Path(path), SimpleNamespace(calls={call: create_endpoint}), lambda: None, Findings(SystemClock()))
    await plugin.start()
    reports = [await ask_plugin(path)]
    async with aiohttp.ClientSession(connector=aiohttp.UnixConnector(path)) as engine:
        while outcomes:
            async with engine.post(f"http://plugin/{call}", data=b"{}"):
                reports.append(await ask_plugin(path))
    await plugin.stop()
    assert reports[0] == Report()
    assert [report.problems for report in reports[1:]] == [[], [f"The engine's call {call} fails: no veth devices"], []]
    errors = [note.rpartition(" UTC: ")[2] for report in reports for note in report.notes]
    assert errors == ["10.5.0.9 is in use", "no veth devices", "no veth devices"]
