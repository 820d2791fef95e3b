"""Runs ``checks/`` with an imitation of Python for Windows, and with the real one under Wine. The agent is on Linux."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from compat.platforms.windows.wine import WindowsPython, windows_python
from tests.kit.processes import MANAGEMENT, acl_flags, create_certificates, whole_cluster
from tests.support import imitated_windows

pytestmark = pytest.mark.linux

CHECKS = Path(__file__).with_name("checks")
IMITATION = Path(imitated_windows.__file__).parent


@pytest.fixture
def agent(tmp_path: Path) -> Iterator[dict[str, str]]:
    """The variables that name a server with ACLs, remote exec, and HTTPS for clients with a certificate."""
    folder = create_certificates(tmp_path / "tls")
    files = {
        "ca_file": "consul-agent-ca.pem",
        "cert_file": "dc1-server-consul-0.pem",
        "key_file": "dc1-server-consul-0-key.pem",
    }
    https = {"verify_incoming": True, **{key: str(folder / name) for key, name in files.items()}}
    config = {
        "tls": {"https": https},
        "ports": {"https": 8501},
        "disable_remote_exec": False,
        "acl": {"tokens": {"default": MANAGEMENT}},
        "encrypt": "A" * 43 + "=",
    }
    with whole_cluster(tmp_path, 1, [*acl_flags(), "-hcl", json.dumps(config)], MANAGEMENT) as cluster:
        yield {"AGENT_HOST": cluster.agents[0].address, "AGENT_TOKEN": MANAGEMENT, "AGENT_TLS": str(folder)}


@pytest.fixture(scope="module")
def wine(tmp_path_factory: pytest.TempPathFactory) -> Iterator[WindowsPython]:
    with windows_python(tmp_path_factory.mktemp("wine")) as python:
        yield python


def output_of(python: WindowsPython, *arguments: str, **variables: str) -> str:
    done = subprocess.run(
        [*python.command, *arguments], env={**python.environment, **variables}, cwd=CHECKS, input="",
        capture_output=True, text=True, errors="replace", check=False,
    )  # fmt: skip
    print(done.stdout, done.stderr)
    assert done.returncode == 0
    return done.stdout


def run_checks(python: WindowsPython, agent: dict[str, str], *options: str) -> None:
    output = output_of(
        python,
        "-m",
        "pytest",
        "-ra",
        "--tb=short",
        "--durations=8",
        *options,
        PYTEST_DISABLE_PLUGIN_AUTOLOAD="1",
        **agent,
    )
    assert "SKIPPED" not in output


@pytest.mark.gate
def test_windows_test_suite_passes_on_a_simulated_windows_python(agent: dict[str, str]) -> None:
    imitated = WindowsPython([sys.executable], {**os.environ, "PYTHONPATH": str(IMITATION)})
    run_checks(imitated, agent, "-m", "not slow")


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_windows_test_suite_passes_under_wine(wine: WindowsPython, agent: dict[str, str]) -> None:
    run_checks(wine, {**agent, "AGENT_TLS": f"Z:{agent['AGENT_TLS']}"}, "-v")


@pytest.mark.slow
def test_simulated_windows_python_lists_the_same_stdlib_names_as_real_windows_python(wine: WindowsPython) -> None:
    real = json.loads(output_of(wine, str(IMITATION / "print_names.py")))
    assert real == json.loads((IMITATION / "names.json").read_text())
