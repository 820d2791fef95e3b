"""The socket at which the engine calls."""

from __future__ import annotations

import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import aiohttp

from pyconsul.docker_network.plugin import Plugin


async def test_a_call_that_is_repeated_without_its_body_does_nothing(tmp_path: Path) -> None:
    """The engine does that if the plugin ends during the call. It would get a network that nobody wanted."""
    pools = []

    async def request_pool(body: dict[str, Any]) -> dict[str, Any]:
        pools.append(body["Pool"])
        return {}

    plugin = Plugin(tmp_path / "plugin.sock", lambda: None)
    plugin.driver = SimpleNamespace(calls={"IpamDriver.RequestPool": request_pool})  # type: ignore[assignment]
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
