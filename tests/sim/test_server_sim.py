"""Seeds of whole simulated servers. SEEDS=n runs n of them (default 16), FIRST_SEED=n begins elsewhere.

All but the first 2 belong to the slow run, which takes 20 others, too; the soak tests up to 30 more.
TEST_SEED selects other seeds. A failure names the command that repeats it.
"""

import os
import random
from collections import Counter

import pytest

from tests.sim import server_cluster
from tests.sim.runtime import Violation
from tests.sim.server_cluster import run_seed
from tests.sim.servers import cluster as sim_cluster
from tests.sim.servers.cluster import ServerSimulation
from tests.sim.servers.fault_model import FAULTS, HEARSAY
from tests.support import seeds
from tests.support.markers import marked
from tests.support.soak import scaled

SEEDS = int(os.environ.get("SEEDS", "16"))
FIRST = int(os.environ.get("FIRST_SEED", "0"))
BLOCK = 2
BLOCKS = range(FIRST, FIRST + SEEDS, BLOCK)
"""The first seed of each test case."""


@pytest.mark.timeout(0)
@pytest.mark.parametrize("first", marked(BLOCKS, slow=BLOCKS[1:], gate=BLOCKS[1:4]))
def test_invariants_hold_under_faults(first: int) -> None:
    """Also finds a snapshot transfer that hangs after a closed connection or a truncated log."""
    for seed in range(first, min(first + BLOCK, FIRST + SEEDS)):
        run_seed(seeds.first_seed() + seed)


@pytest.mark.timeout(0)
@pytest.mark.parametrize(
    "block", [pytest.param(n, marks=pytest.mark.slow if n < 2 else pytest.mark.soak) for n in range(2 + scaled(3))]
)
def test_invariants_hold_under_the_faults_of_random_seeds(block: int) -> None:
    first = random.Random(f"{seeds.seed()} {block}").randrange(10_000, 10_000_000)
    print(f"block {block}: seeds {first} to {first + 9}")
    for seed in range(first, first + 10):
        run_seed(seed)


@pytest.mark.slow
def test_the_same_seed_gives_the_same_trace() -> None:
    """Fails, for example, if what the simulated disk keeps after a crash depends on the order of a set."""
    stories = []
    for _ in range(2):
        cluster = ServerSimulation(3, story=True)
        cluster.run()
        stories.append(cluster.story)
    assert stories[0] == stories[1]
    assert stories[0]


@pytest.mark.gate
def test_without_faults_no_request_is_refused_or_has_an_unknown_outcome() -> None:
    """The run outlasts the four seconds for which all clients may wait for a server that has stopped."""
    cluster = run_seed(1, 7.0, frozenset(FAULTS))
    counts = cluster.checker.counts
    assert counts["writes"] > 5
    assert not [what for what in counts if "refused" in what or "unknown" in what or what.startswith("nemesis")]


@pytest.mark.slow
@pytest.mark.timeout(0)
def test_the_server_simulator_produces_each_expected_kind_of_fault_and_operation() -> None:
    """Each a few times. Some are rare, so there are as many runs as it takes."""
    missing = Counter(dict.fromkeys((
        "lost message", "late message", "message cut off", "killed", "lost power", "refused by a full disk",
        "nemesis: pause", "nemesis: lag", "nemesis: split", "nemesis: one-way", "nemesis: pair", "membership change",
        "datagrams", "datagram cut off", "streams", "gossip: member-failed", "gossip: member-leave", "left and ended",
        "snapshots installed", "writes", "leader reads", "consistent reads", "locks taken", "sessions ended",
    ), 3))  # fmt: skip
    for seed in range(200, 400):
        missing -= Counter(run_seed(seed).checker.counts)
        if not missing:
            return
    pytest.fail(f"too rare: {missing}")


@pytest.mark.slow
def test_a_failed_simulation_names_the_command_that_replays_its_seed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sim_cluster, "check_agreement", lambda cluster: _fail())
    with pytest.raises(Violation, match=r"replay with: python -m tests.sim.server_cluster 5 "):
        run_seed(5, 3.0, gossip=HEARSAY)
    assert "--without" in server_cluster.shrink(5, 3.0, HEARSAY)


def _fail() -> None:
    raise AssertionError("nobody agrees")
