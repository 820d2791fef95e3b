"""Recordings of two servers in two datacenters, played in their order against real agents."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from compat.replay.cli.agents import Stage
from compat.replay.cli.exceptions import TWO_DATACENTER_EXCEPTIONS
from compat.replay.cli.masks import masked
from compat.replay.cli.recordings import Recording, load
from pyconsul.gossip.member import FAILED, LEFT
from tests.kit.processes import wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]

SETUP = "server w1 of dc1"
HURRY = ["-hcl", 'gossip_wan { probe_interval = "200ms" gossip_interval = "100ms" }']
"""A first probe tells how far a server is."""
PATIENCE_S = 30.0


class Pair(Stage):
    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        for number in (1, 2):
            self.agent(f"w{number}", 53 + number, "-bootstrap-expect", "1", "-datacenter", f"dc{number}", *HURRY)

    def status(self) -> int:
        members = self.agents["w1"].request("GET", "/v1/agent/members?wan=1").json()
        return next((int(each["Status"]) for each in members if each["Name"] == "w2.dc2"), 0)

    def prepare(self, recording: Recording) -> None:
        far = self.agents["w2"]
        if "w2 was killed" in recording.setup and far.running:
            far.kill9()
            wait_for("w2 has failed", lambda: self.status() == FAILED)
        if "then forced to leave" in recording.setup:
            wait_for("w2 has left", lambda: self.status() == LEFT)


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[Pair]:
    pair = Pair(tmp_path)
    yield pair
    pair.close()


def test_commands_across_two_datacenters_match_consuls_recorded_output(
    pair: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(pair.folder)
    for agent in pair.agents.values():
        agent.start(wait=False)
    for agent in pair.agents.values():
        agent.wait_for_leader()
    for recording in load():
        if recording.setup.startswith(SETUP):
            pair.prepare(recording)
            patience_s = 0 if recording.exit else PATIENCE_S
            pair.play(recording, TWO_DATACENTER_EXCEPTIONS, partial(masked, recording), patience_s)
    pair.report("two datacenters")
