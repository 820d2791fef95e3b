"""A real Consul beside our agents."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest

from compat.real_consul import consul_release
from compat.real_consul.consul_release import Old
from compat.real_consul.fleet import nodes_synced_to_consul
from tests.kit.processes import MANAGEMENT, PYCONSUL, AddressBlock, AgentProcess, agent_at, synced_nodes, wait_for

SYNCED_S = 180.0
"""Consul's leader may overwrite the first sync, and the next one comes after one to two minutes."""

MESH = "-hcl=connect { enabled = true }"
"""The default of pyconsul and of Consul 1.16.1, but not of 1.12.9."""

OLD_VERSIONS = [
    pytest.param(version, marks=() if version in consul_release.OLD_IN_CI else pytest.mark.explore)
    for version in consul_release.OLD
]

Start = Callable[..., AgentProcess]
"""Starts a single server: of the fixture ``consul`` with ``real=True``, of an older version with ``real=old_consul``,
else ours. Further arguments are the agent's."""


@pytest.fixture(scope="session")
def consul() -> Iterator[str]:
    """The program of Consul 1.12.9.

    Child processes inherit the setting that keeps it from asking its makers for updates.
    """
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("CHECKPOINT_DISABLE", "1")
        yield consul_release.program()


@pytest.fixture(scope="session", params=OLD_VERSIONS)
def old_consul(request: pytest.FixtureRequest) -> Iterator[Old]:
    """Each older version in turn."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("CHECKPOINT_DISABLE", "1")
        yield consul_release.old(request.param)


@pytest.fixture(scope="session")
def consul_source() -> Path:
    """The folder with the source of Consul 1.12.9."""
    return consul_release.source()


@pytest.fixture
def start(consul: str, tmp_path: Path) -> Iterator[Start]:
    """Each server has an address of its own, access control with the token MANAGEMENT, and its node in the catalog."""
    with ExitStack() as stack:
        block = stack.enter_context(AddressBlock())
        started: list[AgentProcess] = []

        def server(*arguments: str, real: bool | Old = False) -> AgentProcess:
            number = len(started) + 1
            name, address = f"server{number}", block.address(number)
            program = (real.program,) if isinstance(real, Old) else (consul,) if real else PYCONSUL
            token = "master" if isinstance(real, Old) else "initial_management"
            flags = [
                "-server", "-bootstrap-expect=1", "-hcl=disable_update_check = true",
                f'-hcl=acl {{ enabled = true tokens {{ {token} = "{MANAGEMENT}" }} }}',
                "-hcl=performance { raft_multiplier = 1 }",  # Consul's default elects after 5 to 10 s
            ]  # fmt: skip
            if real is True:
                flags.append(MESH)
            agent = agent_at(name, address, tmp_path, *flags, *arguments, program=program, token=MANAGEMENT)
            started.append(agent)
            stack.callback(agent.close)
            agent.start()
            wait_for(f"{name} knows its tokens", lambda: agent.request("GET", "/v1/acl/token/self").status == 200)
            wait_for(f"{name} is registered", agent.healthy_nodes)
            if agent.request("GET", "/v1/catalog/nodes", token="").json():  # else its agent may lack the rights
                synced = partial(nodes_synced_to_consul if real else synced_nodes, agent)
                wait_for(f"{name} is synced", synced, SYNCED_S)
            return agent

        yield server


@pytest.fixture
def pair(start: Start) -> tuple[AgentProcess, AgentProcess]:
    """Consul and pyconsul with the same configuration."""
    more = '-hcl=disable_remote_exec = false encrypt = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvwDwy7Cu4="'
    return start(more, real=True), start(more)
