"""docs/operate/replace-consul.md shows what ``pyconsul migrate`` prints when it moves a cluster of Consul."""

from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

import pytest

from compat.real_consul.conftest import MESH
from tests.kit.processes import PYCONSUL, AddressBlock, AgentProcess, agent_at, call_api, wait_for
from tests.support.procedure import Procedure
from tests.support.shown_output import assert_shown

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400), pytest.mark.storage]  # Consul may have to be built

PAGE = "operate/replace-consul.md"
TIMES = dict.fromkeys(("0.1 s", "3.4 s", "about 4 s"), "… s")
SYNCED_SECONDS = 180


def test_moving_all_agents_prints_what_the_guide_shows(consul: str, tmp_path: Path) -> None:
    with ExitStack() as stack:
        block = stack.enter_context(AddressBlock())
        addresses = map(block.address, range(1, 10))

        def start_three(name: str, program: Sequence[str], *flags: str, joins: str = "") -> list[AgentProcess]:
            agents: list[AgentProcess] = []
            for number, address in zip((1, 2, 3), addresses, strict=False):
                joins = joins or address
                # The page's old1 is the leader.
                first = ["-bootstrap"] if (name, number) == ("old", 1) else []
                words = [*flags, *first, f"-retry-join={joins}"]
                agents.append(agent_at(f"{name}{number}", address, tmp_path, *words, program=program))
                stack.callback(agents[-1].close)
                agents[-1].start()
            return agents

        old1, *_ = start_three("old", [consul], "-server", MESH)
        hosts = start_three("host", [consul], joins=old1.address)
        wait_for("the old servers vote", lambda: len(old1.voters()) == 3, SYNCED_SECONDS)
        for host in hosts:
            wait_for("the agent has a session", lambda: call_api(host, "PUT", "/v1/session/create"))  # noqa: B023
        call_api(old1, "PUT", "/v1/agent/service/register", {"Name": "billing"})
        wait_for("it is synced", lambda: call_api(old1, "GET", "/v1/catalog/service/billing"), SYNCED_SECONDS)

        places = {"http://old1:8500": old1.http_url, "10.0.0.1": old1.address, **TIMES}
        with Procedure(PAGE, "Start the new servers", tmp_path, places) as page:
            page.run("-print-config")
            assert_shown((tmp_path / "server.hcl").read_text(), page.configuration(), page.name)
            page.leave_out("pyconsul agent", because="each agent needs its own addresses and data directory")
        new1, *_ = start_three("new", PYCONSUL, f"-config-file={tmp_path / 'server.hcl'}")
        wait_for("the new servers vote", lambda: len(new1.voters()) == 3)

        places["http://127.0.0.1:8500"] = new1.http_url
        with Procedure(PAGE, "Check the move", tmp_path, places) as page:
            assert migrate(page, new1) == 2
        with Procedure(PAGE, "Move the agents", tmp_path, places) as page:
            assert migrate(page, new1) == 0
            page.leave_out("systemctl", because="there is no systemd")


def migrate(page: Procedure, at: AgentProcess) -> int:
    """Runs the section's command, answers its question with y, and compares its output. Returns the exit code."""
    done = page.shell(f"{page.command('pyconsul migrate')} <<< y", at)
    note, _, output = done.stdout.partition("\n\n")
    assert "stay readable" in note, done
    page.shows("pyconsul migrate", output.replace("[y/N] ", "[y/N] y\n") + done.stderr)
    return done.returncode
