"""Requests that schemathesis makes from the OpenAPI description, good and bad, against a real agent.

Consul answers some mistakes of callers with 500 and a text; that is part of the interface. What must not happen: an
answer without such a text, a status that is not described, a dropped connection, a traceback.
"""

import importlib.util
import json
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.kit.processes import Cluster
from tests.support.paths import ROOT
from tests.support.seeds import seed
from tests.support.soak import scaled

pytestmark = [
    pytest.mark.timeout(900),
    pytest.mark.skipif(importlib.util.find_spec("schemathesis") is None, reason="schemathesis is not installed"),
]

# These end the agent, or never end themselves.
LEFT_OUT = (
    "/v1/agent/leave",
    "/v1/stream",
    "/v1/agent/monitor",
    "/v1/agent/metrics/stream",
    "/v1/agent/force-leave/{node}",
    "/v1/operator/raft/peer",
)


@pytest.mark.parametrize(
    "examples", [pytest.param(5, marks=pytest.mark.slow), pytest.param(5 + scaled(25), marks=pytest.mark.soak)]
)
def test_all_responses_conform_to_the_openapi_description(
    examples: int, shared_server: Cluster, tmp_path: Path
) -> None:
    """``examples``: random ones for each endpoint, besides those at the bounds of its description."""
    server = shared_server.agents[0]
    hooks = {"SCHEMATHESIS_HOOKS": "compat.clients.schemathesis_hooks", "PYTHONPATH": str(ROOT)}
    description = tmp_path / "openapi.json"
    description.write_text(json.dumps(server.request("GET", "/v1/openapi.json").json()))
    left_out = [argument for path in LEFT_OUT for argument in ("--exclude-path", path)]
    command = [
        str(Path(sys.executable).with_name("schemathesis")), "run", str(description), "--url", server.http_url,
        "--checks", "errors_have_texts,status_code_conformance,content_type_conformance,response_schema_conformance",
        "--phases", "examples,coverage,fuzzing", "--max-examples", str(examples), "--seed", str(seed() + 1),
        "--request-timeout", "20",
        "--continue-on-failure", "--warnings", "off", "--suppress-health-check", "all",
        "--exclude-path-regex", "^/debug/pprof/",  # profiles take as long as they are asked to
        "--workers", "2", "--no-color", *left_out,
    ]  # fmt: skip
    with tempfile.TemporaryFile("w+") as output:
        code = subprocess.run(
            command, cwd=tmp_path, env={"PATH": "", "AGENT_ADDRESS": server.address, **hooks},
            stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT, timeout=800, check=False,
        ).returncode  # fmt: skip
        output.seek(0)
        text = output.read()
    print(text[-20_000:])
    assert code == 0, text[-20_000:]
    assert server.running
