"""Terraform keeps its state in pyconsul, and waits for whoever holds the lock."""

import os
import subprocess
from pathlib import Path

import pytest

from compat import downloads
from compat.clients.programs.use_with import example
from tests.kit.processes import AgentProcess

LOCK_FLAG = 3304740253564472344
"""By which Consul's clients know a lock."""
RESOURCE = 'resource "terraform_data" "greeting" { input = "hello" }\n'


def terraform(folder: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Runs it in the folder. It is built the first time, which takes minutes."""
    command = [str(downloads.terraform()), *arguments, "-no-color", "-input=false"]
    environment = os.environ | {"CHECKPOINT_DISABLE": "1"}  # else it looks for a newer version
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)


@pytest.mark.consensus
@pytest.mark.soak
def test_terraform_stores_its_state_in_kv_and_respects_the_state_lock(agent: AgentProcess, tmp_path: Path) -> None:
    backend = example("terraform", "hcl", {"127.0.0.1:8500": f"{agent.address}:8500"})
    (tmp_path / "main.tf").write_text(backend + RESOURCE)
    for arguments in (["init"], ["apply", "-auto-approve"]):
        done = terraform(tmp_path, *arguments)
        assert done.returncode == 0, done.stdout + done.stderr
    assert agent.kv_get("terraform/network") is not None

    session = agent.request("PUT", "/v1/session/create", b'{"LockDelay": "0s"}').json()["ID"]
    lock = f"/v1/kv/terraform/network/.lock?flags={LOCK_FLAG}&acquire={session}"
    assert agent.request("PUT", lock, b"{}").body.strip() == b"true"
    refused = terraform(tmp_path, "plan", "-lock-timeout=0s")
    assert refused.returncode == 1 and "Error acquiring the state lock" in refused.stderr
    assert agent.request("PUT", f"/v1/session/destroy/{session}").status == 200
    again = terraform(tmp_path, "plan")
    assert again.returncode == 0 and "No changes" in again.stdout, again.stderr
