"""Programs in Go, built from their published modules: Prometheus's service discovery, and consul-template."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from compat import downloads
from compat.clients.programs.use_with import example
from tests.kit.processes import AgentProcess, running, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]


def test_prometheus_service_discovery_tracks_registered_and_deregistered_instances(
    agent: AgentProcess, start_instance: Callable[[str], str], tmp_path: Path
) -> None:
    """Debian's Prometheus is built without the catalog, so this asks Prometheus's own package about it."""
    config = tmp_path / "prometheus.yml"
    config.write_text(example("prometheus", "yaml", {"127.0.0.1:8500": f"{agent.address}:8500"}))
    first = start_instance("web1")
    log = tmp_path / "found.log"

    def found() -> list[str]:
        lines = [line for line in log.read_text().splitlines() if line.startswith("[")]
        targets: list[str] = json.loads(lines[-1]) if lines else []
        return targets

    with running([str(downloads.prometheus_discovery()), str(config)], log):
        wait_for("the instance", lambda: found() == [first])
        second = start_instance("web2")
        wait_for("the new instance", lambda: found() == sorted([first, second]))
        assert agent.request("PUT", "/v1/agent/service/deregister/web1").status == 200
        wait_for("the old one gone", lambda: found() == [second])


def test_consul_template_rerenders_its_file_when_a_key_or_service_changes(
    agent: AgentProcess, start_instance: Callable[[str], str], tmp_path: Path
) -> None:
    file, reloaded = tmp_path / "app.conf", tmp_path / "reloaded"
    places = {
        "127.0.0.1:8500": f"{agent.address}:8500", "/etc/app.conf": str(file),
        "systemctl reload app": f"touch {reloaded}",
    }  # fmt: skip
    config = tmp_path / "app.hcl"
    config.write_text(example("consul-template", "hcl", places))
    agent.kv_put("app/greeting", b"hello")
    first = start_instance("web1")

    def written() -> list[str]:
        return [line.strip() for line in file.read_text().splitlines() if line.strip()] if file.exists() else []

    with running([str(downloads.consul_template()), f"-config={config}"], tmp_path / "consul-template.log"):
        wait_for("the first version", lambda: written() == ["greeting = hello", f"server {first}"])
        agent.kv_put("app/greeting", b"good morning")
        second = start_instance("web2")
        servers = [f"server {address}" for address in sorted([first, second])]
        wait_for("both changes", lambda: written() == ["greeting = good morning", *servers])
        wait_for("the command", reloaded.exists)
