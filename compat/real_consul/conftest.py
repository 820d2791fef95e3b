"""A real Consul 1.16.1 beside our agents: built once from its Go module, unless ``CONSUL`` names a program."""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

sys.path.extend(
    str(Path(__file__).parents[up] / name) for up, name in ((0, ""), (1, ""), (2, "tests/process"), (2, "tests/check"))
)
from fetching import cache_folder, fetch, go

from pyconsul.testing.processes import PYCONSUL, AddressBlock, AgentProcess, wait_for

BUILD_S = 1800.0
MANAGEMENT = "11111111-2222-3333-4444-555555555555"

Start = Callable[..., AgentProcess]
"""Starts a single server: of Consul with ``real=True``, else ours. Further arguments are the agent's."""


@pytest.fixture(scope="session")
def consul() -> str:
    """The program."""
    given = os.environ.get("CONSUL") or shutil.which("consul")
    if given:
        return given
    pins = [Path(__file__).with_name(name) for name in ("go.mod", "go.sum")]
    folder = cache_folder("consul", *pins)
    copied = " ".join(f"'{pin}'" for pin in pins)
    fetch(folder, ["sh", "-c", f"cp {copied} . && '{go()}' build -o consul github.com/hashicorp/consul"], BUILD_S)
    return str(folder / "consul")


@pytest.fixture
def start(consul: str, tmp_path: Path) -> Iterator[Start]:
    """Each server has an address of its own, and access control with the token MANAGEMENT."""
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
                    *arguments,
                ],
                program=(consul,) if real else PYCONSUL,
            )  # fmt: skip
            agent.token = MANAGEMENT
            started.append(agent)
            stack.callback(agent.close)
            agent.start()
            wait_for(f"{name} knows its tokens", lambda: agent.request("GET", "/v1/acl/token/self").status == 200)
            return agent

        yield server


@pytest.fixture
def pair(start: Start) -> tuple[AgentProcess, AgentProcess]:
    """Consul and pyconsul with the same configuration, once their catalogs have all about their nodes."""
    more = '-hcl=disable_remote_exec = false encrypt = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvwDwy7Cu4="'
    both = start(more, real=True), start(more)

    def described() -> bool:
        return all(b"wan_ipv4" in agent.request("GET", "/v1/catalog/nodes").body for agent in both)

    wait_for("the catalogs know the nodes", described)
    return both
