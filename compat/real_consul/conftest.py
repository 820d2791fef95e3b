"""A real Consul 1.16.1 beside our agents."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from compat.real_consul import consul_release
from pyconsul.testing.processes import PYCONSUL, AddressBlock, AgentProcess, wait_for

MANAGEMENT = "11111111-2222-3333-4444-555555555555"
SYNCED_S = 180.0
"""Consul's leader may overwrite the first sync, and the next one comes after one to two minutes."""

Start = Callable[..., AgentProcess]
"""Starts a single server: of Consul with ``real=True``, else ours. Further arguments are the agent's."""


@pytest.fixture(scope="session")
def consul() -> Iterator[str]:
    """The program. Child processes inherit the setting that keeps it from asking its makers for updates."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("CHECKPOINT_DISABLE", "1")
        yield consul_release.required(consul_release.program)


@pytest.fixture(scope="session")
def consul_source() -> Path:
    """The folder of its Go module."""
    return consul_release.required(consul_release.source)


@pytest.fixture
def start(consul: str, tmp_path: Path) -> Iterator[Start]:
    """Each server has an address of its own, access control with the token MANAGEMENT, and its node in the catalog."""
    with ExitStack() as stack:
        block = AddressBlock()
        stack.callback(block.release)
        started: list[AgentProcess] = []

        def server(*arguments: str, real: bool = False) -> AgentProcess:
            number = len(started) + 1
            name, address = f"server{number}", block.address(number)
            agent = AgentProcess(
                name,
                address,
                tmp_path,
                [
                    "-server", "-bootstrap-expect=1", f"-node={name}", f"-data-dir={tmp_path / name}",
                    f"-bind={address}", f"-client={address}",
                    f'-hcl=acl {{ enabled = true tokens {{ initial_management = "{MANAGEMENT}" }} }}',
                    "-hcl=disable_update_check = true",
                    "-hcl=performance { raft_multiplier = 1 }",  # Consul's default elects after 5 to 10 s
                    *arguments,
                ],
                program=(consul,) if real else PYCONSUL,
            )  # fmt: skip
            agent.token = MANAGEMENT
            started.append(agent)
            stack.callback(agent.close)
            agent.start()
            wait_for(f"{name} knows its tokens", lambda: agent.request("GET", "/v1/acl/token/self").status == 200)
            wait_for(f"{name} is registered", agent.healthy_nodes)
            if agent.request("GET", "/v1/catalog/nodes", token="").json():  # else its agent may lack the rights
                wait_for(f"{name} is synced", agent.synced_nodes, SYNCED_S)
            return agent

        yield server


@pytest.fixture
def pair(start: Start) -> tuple[AgentProcess, AgentProcess]:
    """Consul and pyconsul with the same configuration."""
    more = '-hcl=disable_remote_exec = false encrypt = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvwDwy7Cu4="'
    return start(more, real=True), start(more)
