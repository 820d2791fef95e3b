"""What an agent says of configuration that it cannot carry out."""

import os
import subprocess
import sys
from pathlib import Path

from tests.kit.processes import AgentProcess, Cluster, wait_for, wait_for_log, whole_cluster


def test_configuration_keys_without_effect_are_logged_at_startup(tmp_path: Path) -> None:
    with whole_cluster(tmp_path, 1, ["-hcl", 'telemetry { circonus_api_app = "a" }', "-grpc-port=8503"]) as cluster:
        log = wait_for_log(cluster.agents[0], "Consul agent running!")
        shown = cluster.agents[0].request("GET", "/v1/agent/self").json()["DebugConfig"]
    assert shown["GRPCPort"] == shown["GRPCTLSPort"] == -1
    keys = "ports.grpc, telemetry.circonus_api_app"
    assert f'[WARN]  agent: Configuration keys without effect in this version: keys="{keys}"\n' in log


def test_a_changed_configuration_file_is_reloaded_automatically(tmp_path: Path) -> None:
    file = tmp_path / "services.hcl"
    file.write_text('service { name = "first" }')
    with whole_cluster(tmp_path, 1, [f"-config-file={file}", "-auto-reload-config"]) as cluster:
        agent = cluster.agents[0]
        file.write_text('service { name = "second" }')
        wait_for("it is reloaded", lambda: set(agent.request("GET", "/v1/agent/services").json()) == {"second"})


def test_a_configuration_file_that_changes_during_the_start_is_reloaded_automatically(tmp_path: Path) -> None:
    file, pid_file = tmp_path / "services.hcl", tmp_path / "pid"
    file.write_text('service { name = "first" }')
    os.mkfifo(pid_file)  # the start cannot end before the test reads it
    with Cluster(tmp_path, 1, [f"-config-file={file}", "-auto-reload-config", f"-pid-file={pid_file}"]) as cluster:
        agent = cluster.agents[0]
        agent.start(wait=False)
        wait_for_log(agent, "Starting pyconsul")
        file.write_text('service { name = "second" }')
        assert int(pid_file.read_text()) == agent.pid
        wait_for("it is reloaded", lambda: set(agent.request("GET", "/v1/agent/services").json()) == {"second"})


def test_a_reload_refuses_unsupported_auto_config_and_logs_keys_without_effect(tmp_path: Path) -> None:
    file = tmp_path / "more.hcl"
    file.write_text("")
    with whole_cluster(tmp_path, 1, [f"-config-file={file}"]) as cluster:
        agent = cluster.agents[0]
        file.write_text('auto_config { enabled = true } service { name = "web" }')
        refused = agent.request("PUT", "/v1/agent/reload")
        assert refused.status == 500
        assert b"auto_config.enabled: this version does not support this protection" in refused.body
        assert agent.request("GET", "/v1/agent/services").json() == {}
        file.write_text('raft_logstore { backend = "wal" } service { name = "web" }')
        assert agent.request("PUT", "/v1/agent/reload").status == 200
        wait_for_log(agent, "without effect in this version: keys=raft_logstore.backend")
        assert "web" in agent.request("GET", "/v1/agent/services").json()


def test_a_second_agent_that_fails_to_start_does_not_touch_the_first_agents_pid_file(tmp_path: Path) -> None:
    pid = tmp_path / "pid"
    with whole_cluster(tmp_path, 1, [f"-pid-file={pid}"]) as cluster:
        agent = cluster.agents[0]
        wait_for("the file", pid.exists)
        second = cluster.add(AgentProcess("second", agent.address, tmp_path, agent.arguments))
        second.start(wait=False)
        assert second.wait_exit() == 1
        assert pid.read_text() == str(agent.pid)
        agent.terminate()
        assert not pid.exists()


def test_a_default_agent_logs_no_keys_without_effect(one_server: Cluster) -> None:
    assert "without effect" not in wait_for_log(one_server.agents[0], "Consul agent running!")


def test_an_agent_does_not_start_with_the_unsupported_auto_config_enabled(tmp_path: Path) -> None:
    asked = "auto_config { enabled = true }"
    argv = ["agent", "-server", "-bootstrap", f"-data-dir={tmp_path}", "-bind=127.0.0.1", "-http-port=0", "-hcl", asked]
    ended = subprocess.run([sys.executable, "-m", "pyconsul_cli", *argv], capture_output=True, text=True, check=False)
    assert ended.returncode == 1
    assert "auto_config.enabled: this version does not support this protection" in ended.stdout
