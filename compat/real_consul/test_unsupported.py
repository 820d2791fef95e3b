"""Commands and logs name the features of Consul's mesh that pyconsul's servers lack."""

import json
from contextlib import ExitStack
from pathlib import Path

import pytest

from compat.real_consul.conftest import Start
from compat.real_consul.fleet import client_agent
from tests.kit.processes import MANAGEMENT, PYCONSUL, call_api, run_command, wait_for, wait_for_log

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]  # Consul may have to be built

ENTRY = {"Kind": "service-defaults", "Name": "web", "Mode": "transparent"}
OF_ENTRY, OF_SERVICE = (
    "service-defaults 'web': transparent proxies do not work",
    "service 'edge': API gateways get no routes",
)


@pytest.mark.storage
def test_migrate_check_reports_config_entries_and_services_with_unsupported_features(start: Start) -> None:
    old, new = start(real=True), start()
    call_api(old, "PUT", "/v1/config", ENTRY)
    service = {"Service": "edge", "Kind": "api-gateway"}
    call_api(old, "PUT", "/v1/catalog/register", {"Node": "n1", "Address": "127.0.0.1", "Service": service})
    tokens = f"-token={MANAGEMENT}", f"-remote-token={MANAGEMENT}"
    done = run_command("migrate", f"-from={old.http_url}", "-snapshot", "-check", *tokens, address=new.address)
    assert done.returncode == 2 and OF_ENTRY in done.stdout and OF_SERVICE in done.stdout, done


def test_unsupported_mesh_feature_causes_a_warning_in_the_cli_and_in_server_logs(tmp_path: Path) -> None:
    file = tmp_path / "entry.json"
    file.write_text(json.dumps(ENTRY))
    with ExitStack() as stack:
        alone = {"server": True, "bootstrap_expect": 1, "primary_datacenter": "dc1"}
        primary = client_agent(stack, PYCONSUL, tmp_path, "primary", "", **alone)
        server = client_agent(
            stack, PYCONSUL, tmp_path, "server", "", datacenter="dc2", retry_join_wan=[primary.address], **alone
        )
        client = client_agent(stack, PYCONSUL, tmp_path, "client", "", datacenter="dc2", retry_join=[server.address])
        wait_for("the primary is reached", lambda: client.request("GET", "/v1/catalog/nodes?dc=dc1").status == 200)
        for warning, words in (
            (OF_ENTRY, ("config", "write", str(file))),
            (OF_SERVICE, ("services", "register", "-name=edge", "-kind=api-gateway")),
        ):
            done = run_command(*words, address=client.address)
            assert done.returncode == 0 and done.stderr.startswith(f"Warning: {warning}"), done
        logged = (primary, OF_ENTRY), (server, OF_ENTRY), (server, OF_SERVICE), (client, OF_SERVICE)
        for agent, warning in logged:
            wait_for_log(agent, warning)
