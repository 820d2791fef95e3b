"""Our cluster stays apart from one of Consul, or says that it has not."""

import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from compat.real_consul.conftest import Start
from compat.real_consul.consul_release import Old
from compat.real_consul.fleet import client_agent
from tests.kit.processes import PYCONSUL, AgentProcess, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]  # Consul may have to be built


def members(agent: AgentProcess) -> set[str]:
    return {member["Name"] for member in agent.request("GET", "/v1/agent/members").json()}


def doctor(server: AgentProcess) -> str:
    command = [*PYCONSUL, "doctor", f"-http-addr={server.http_url}", f"-token={server.token}"]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


def test_joins_with_consul_servers_are_refused_and_doctor_reports_indirectly_mixed_clusters(
    old_consul: Old, start: Start, tmp_path: Path
) -> None:
    old, new = start(real=old_consul), start()
    with ExitStack() as stack:
        ours, theirs = (
            client_agent(stack, program, tmp_path, name, new.token, retry_join=[new.address], acl={"enabled": True})
            for name, program in (("ours", PYCONSUL), ("theirs", [old_consul.program]))
        )
        for one, other in ((new, old), (old, new), (ours, old), (old, ours)):
            refusal = one.request("PUT", f"/v1/agent/join/{other.address}")
            assert (refusal.status, b"pyconsul migrate" in refusal.body) == (500, True), (one.name, other.name)
        assert members(old) == {old.name}
        assert "mixed" not in doctor(new)

        assert old.request("PUT", f"/v1/agent/join/{theirs.address}").status == 200
        said = f"Consul's servers {old.name} ({old.address}): these agents send requests to both: theirs"
        wait_for("doctor reports the mix", lambda: said in doctor(new))
