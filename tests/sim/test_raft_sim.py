"""Seeds of the simulated cluster. SEEDS=n runs n of them (default 50), FIRST_SEED=n begins elsewhere.

TEST_SEED selects another range of seeds.
"""

import os

import pytest

from tests.sim import raft_cluster
from tests.support.seeds import first_seed

SEEDS = int(os.environ.get("SEEDS", "50"))
FIRST = int(os.environ.get("FIRST_SEED", "0"))
BLOCK = 25


@pytest.mark.gate
@pytest.mark.timeout(0)
@pytest.mark.parametrize(
    "first", [FIRST, *(pytest.param(n, marks=pytest.mark.slow) for n in range(FIRST + BLOCK, FIRST + SEEDS, BLOCK))]
)
def test_invariants_hold_under_faults(first: int) -> None:
    for seed in range(first, min(first + BLOCK, FIRST + SEEDS)):
        raft_cluster.run_seed(first_seed() + seed)


def test_the_same_seed_gives_the_same_trace() -> None:
    stories = []
    for _ in range(2):
        cluster = raft_cluster.RaftSimulation(7, story=True)
        cluster.run()
        stories.append(cluster.story)
    assert stories[0] == stories[1]
    assert stories[0]


@pytest.mark.slow
def test_the_raft_simulator_produces_each_expected_kind_of_fault_and_operation() -> None:
    faults: dict[str, int] = {}
    operations: dict[str, int] = {}
    for seed in range(25):
        cluster = raft_cluster.run_seed(seed)
        for book, total in ((cluster.checker.faults, faults), (cluster.checker.operations, operations)):
            for what, count in book.items():
                total[what] = total.get(what, 0) + count
    for fault in ("lost message", "late message", "duplicated message", "crash", "pause", "partition", "one-way"):
        assert faults.get(fault, 0) > 5, fault
    for operation in ("applied", "read", "lease checked", "membership change", "transfer", "snapshot installed"):
        assert operations.get(operation, 0) > 5, operation
