"""``pyconsul snapshot agent`` as a process: what the agent and the metrics know of it."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from pyconsul.testing.memory_server import server
from tests.kit.processes import (
    MANAGEMENT,
    PYCONSUL,
    AgentProcess,
    Cluster,
    acl_flags,
    call_api,
    new_token,
    run_command,
    running,
    wait_for,
    wait_for_log,
    whole_cluster,
)

pytestmark = pytest.mark.storage


def start(address: str, folder: Path) -> subprocess.Popen[bytes]:
    command = [*PYCONSUL, "snapshot", "agent", f"-http-addr={address}", f"-local-path={folder}"]
    return subprocess.Popen(command, stderr=subprocess.PIPE)


@pytest.mark.slow
def test_the_check_of_a_lost_snapshot_agent_turns_critical(tmp_path: Path) -> None:
    with server() as consul:
        services = consul.client.services
        process = start(consul.url, tmp_path)
        try:
            wait_for("a snapshot is reported", lambda: services.find("consul-snapshot"))
        finally:
            process.kill()
            process.communicate()
        assert len(list(tmp_path.iterdir())) == 1
        consul.advance(3600)
        assert services.find("consul-snapshot")
        consul.advance(3 * 3600)
        wait_for("the warning", lambda: not services.find("consul-snapshot"))
        [lost] = services.find("consul-snapshot", passing=False)
        assert lost.status == "critical"


@contextmanager
def backed_up(folder: Path) -> Iterator[tuple[AgentProcess, Path, subprocess.Popen[bytes]]]:
    """A server, the folder of its snapshots and the process that takes them."""
    backups = folder / "backups"
    backups.mkdir()
    with whole_cluster(folder, 1) as cluster:
        agent = cluster.agents[0]
        process = start(agent.http_url, backups)
        try:
            yield agent, backups, process
        finally:
            process.kill()


@pytest.mark.slow
def test_a_stopped_snapshot_agent_deregisters_and_the_time_of_its_backup_stays(tmp_path: Path) -> None:
    with backed_up(tmp_path) as (agent, backups, process):

        def age() -> list[float]:
            gauges = agent.request("GET", "/v1/agent/metrics").json()["Gauges"]
            return [each["Value"] for each in gauges if each["Name"] == "consul.snapshot.age_seconds"]

        [seconds] = wait_for("the age of the snapshot", age)
        assert 0 <= seconds < 60
        process.terminate()
        _, log = process.communicate()
        assert process.returncode == 0 and b"Traceback" not in log
        services = agent.request("GET", "/v1/agent/services").json()
        assert "consul-snapshot" not in services
        assert agent.request("GET", "/v1/operator/autopilot/health").json()["LastBackup"]["Saved"]
        assert run_command("snapshot", "drill", f"-local-path={backups}").returncode == 0


@pytest.mark.slow
def test_a_snapshot_agent_can_be_stopped_after_its_agent_is_gone(tmp_path: Path) -> None:
    with backed_up(tmp_path) as (agent, _, process):
        wait_for("the first snapshot", lambda: "consul-snapshot" in agent.request("GET", "/v1/agent/services").json())
        agent.kill9()
        process.terminate()
        process.communicate(timeout=60)
        assert process.returncode == 0


@pytest.mark.slow
@pytest.mark.access_control
@pytest.mark.parametrize("is_known", [True, False], ids=["lacks acl:write", "unknown"])
def test_a_snapshot_agent_with_a_refused_token_ends_and_leaves_the_lock_to_its_standby(
    tmp_path: Path, is_known: bool
) -> None:
    rules = "\n".join(f'{kind}_prefix "" {{ policy = "write" }}' for kind in ("key", "session", "service"))
    (backups := tmp_path / "backups").mkdir()
    with Cluster(tmp_path, 1, acl_flags(), token=MANAGEMENT) as cluster:
        cluster.start()
        [agent] = cluster.agents
        command = [*PYCONSUL, "snapshot", "agent", f"-http-addr={agent.http_url}", f"-local-path={backups}"]
        token = new_token(agent, "backups", rules) if is_known else MANAGEMENT[::-1]
        with running([*command, "-interval=2s", f"-token={token}"], log := tmp_path / "refused.log") as refused:
            wait_for_log(log, "ERROR")
            with running([*command, f"-token={MANAGEMENT}"], tmp_path / "standby.log"):
                wait_for("the standby saves a snapshot", lambda: list(backups.glob("*.snap")))
            assert refused.wait(60) == 1
        wait_for_log(log, 'It needs acl = "write"')


@pytest.mark.slow
@pytest.mark.access_control
def test_a_snapshot_agent_that_has_saved_outlasts_a_time_in_which_its_token_is_refused(tmp_path: Path) -> None:
    """A rebuilt cluster lacks the token until the restore."""
    rules = "\n".join(f'{kind}_prefix "" {{ policy = "write" }}' for kind in ("key", "session", "service"))
    (backups := tmp_path / "backups").mkdir()
    with Cluster(tmp_path, 1, acl_flags(), token=MANAGEMENT) as cluster:
        cluster.start()
        [agent] = cluster.agents
        token = new_token(agent, "backups", f'{rules} acl = "write"')
        policy = call_api(agent, "GET", "/v1/acl/policy/name/backups")
        flags = f"-http-addr={agent.http_url}", f"-local-path={backups}", "-interval=2s", f"-token={token}"
        with running([*PYCONSUL, "snapshot", "agent", *flags], log := tmp_path / "log"):
            wait_for("two snapshots", lambda: len(list(backups.glob("*.snap"))) > 1)
            call_api(agent, "PUT", f"/v1/acl/policy/{policy['ID']}", {**policy, "Rules": rules})
            wait_for_log(log, "ERROR", count=9, deadline_s=120)
            saved = set(backups.glob("*.snap"))
            call_api(agent, "PUT", f"/v1/acl/policy/{policy['ID']}", policy)
            wait_for("another snapshot", lambda: set(backups.glob("*.snap")) - saved)
