"""Agents that are started on the data directory of a real Consul."""

import json
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from tests.kit.processes import PYCONSUL, AddressBlock, AgentProcess, wait_for, wait_for_log

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400), pytest.mark.storage]  # Consul may have to be built

REGISTERED: tuple[tuple[str, Any], ...] = (
    (
        "service/register",
        {
            "ID": "w1", "Name": "web", "Tags": ["b", "a"], "Port": 80, "Meta": {"z": "1", "a": "2"},
            "Weights": {"Passing": 3, "Warning": 2}, "Connect": {"SidecarService": {}},
            "Checks": [{"TTL": "30m", "Notes": "n"}, {"TCP": "127.0.0.1:1", "Interval": "1h", "Timeout": "2s"}],
        },
    ),
    ("service/register", {"Name": "db", "TaggedAddresses": {"lan": {"Address": "10.0.0.1", "Port": 5}}}),
    ("check/register", {"ID": "disk", "Name": "Disk", "TTL": "1h"}),
    ("check/pass/service:w1:1?note=fine", None),
    ("check/warn/disk?note=full", None),
    ("service/maintenance/db?enable=true&reason=why", None),
)  # fmt: skip


@pytest.fixture
def block() -> Iterator[AddressBlock]:
    with AddressBlock() as found:
        yield found


def test_client_agent_keeps_services_and_checks_from_consuls_data_directory_and_consul_starts_on_it_again(
    consul: str, tmp_path: Path, block: AddressBlock
) -> None:
    """Consul's needs a server for the sidecar, ours does not."""
    server = block.address(2)

    def agent(program: tuple[str, ...], address: str, *more: str) -> AgentProcess:
        arguments = [f"-bind={address}", f"-client={address}", f"-retry-join={server}", *more]
        arguments += ["-hcl=disable_update_check = true"]
        return AgentProcess(f"{Path(program[0]).name}-{address}", address, tmp_path, arguments, program=program)

    def found(process: AgentProcess) -> list[Any]:
        services, checks = (process.request("GET", f"/v1/agent/{what}").json() for what in ("services", "checks"))
        for check in checks.values():
            if check["Type"] != "ttl":  # it may have been run meanwhile
                del check["Status"], check["Output"]
        if sidecar := services.get("w1-sidecar-proxy"):  # after a full sync, Consul has a virtual address in memory
            assert sidecar.pop("TaggedAddresses", {}).keys() <= {"consul-virtual"}
        return [services, checks]

    folder = ("-node=here", f"-data-dir={tmp_path / 'data'}")
    old, new = (agent(program, block.address(1), *folder) for program in ((consul,), PYCONSUL))
    with ExitStack() as stack:
        for each in (agent((consul,), server, "-dev"), old):
            stack.callback(each.close)
            each.start()
        wait_for("a leader", lambda: f'"{server}:'.encode() in old.request("GET", "/v1/status/leader").body)
        for path, body in REGISTERED:
            answer = old.request("PUT", f"/v1/agent/{path}", b"" if body is None else json.dumps(body).encode())
            assert answer.status == 200, answer.body
        before = found(old)
        before[1]["service:w1:2"]["Timeout"] = "2s"  # Consul 1.12 shows the interval here by mistake.
        old.close()
        stack.callback(new.close)
        new.start()
        assert found(new) == before
        assert new.request("PUT", "/v1/agent/service/deregister/w1").status == 200
        new.close()
        new.start()
        assert list(found(new)[0]) == ["db"], "with its sidecar, it stays away"

        added = {"Name": "added", "Check": {"TTL": "1h"}}
        assert new.request("PUT", "/v1/agent/service/register", json.dumps(added).encode()).status == 200
        new.close()
        old.start()
        services, checks = found(old)
        assert list(services) == ["db"], "Consul skips pyconsul's files"
        assert "disk" in checks and "service:added" not in checks


def test_server_refuses_to_start_on_a_consul_servers_data_directory(
    consul: str, tmp_path: Path, block: AddressBlock
) -> None:
    address = block.address(1)
    arguments = ["-server", "-bootstrap", f"-data-dir={tmp_path / 'd'}", f"-bind={address}", f"-client={address}"]
    arguments += ["-hcl=disable_update_check = true"]
    old = AgentProcess("consul", address, tmp_path, arguments, program=(consul,))
    new = AgentProcess("pyconsul", address, tmp_path, arguments)
    with ExitStack() as stack:
        stack.callback(old.close)
        old.start()
        wait_for("a key is written", lambda: old.request("PUT", "/v1/kv/precious", b"1").status == 200)
        old.close()
        stack.callback(new.close)
        new.start(wait=False)
        assert new.wait_exit() == 1
        wait_for_log(new, "holds the data of a Consul server", "pyconsul migrate")
        old.start()
        wait_for("Consul has its key", lambda: old.request("GET", "/v1/kv/precious?raw").body == b"1")
