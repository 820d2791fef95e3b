"""Config entries lead requests where they lead with Consul 1.16.1, and say the same of proxies."""

import json
from pathlib import Path
from typing import Any

import pytest

from compat.replay.config_entries import chains, proxies

HERE = Path(__file__).parent / "config_entries"

RECORDED = [
    pytest.param(module, json.loads(line), id=f"{name}-{number}")
    for name, module in (("chains", chains), ("proxies", proxies))
    for number, line in enumerate((HERE / f"{name}.jsonl").read_text().splitlines())
]


@pytest.mark.parametrize(("module", "recorded"), RECORDED)
async def test_discovery_chains_and_proxy_configs_match_consuls_recorded_responses(
    module: Any, recorded: dict[str, Any]
) -> None:
    assert await module.mismatches(recorded) == []
