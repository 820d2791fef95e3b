"""A server dies right before and right after each operation on its disk, with nothing else going wrong.

The process alone, or the machine with what was not synced. It must start again, and the cluster agree on all that was
acknowledged; the checker of the simulator looks on.
"""

import os
import random

import pytest

from tests.sim.runtime import IO, SimFiles, Violation
from tests.sim.servers.cluster import ServerSimulation
from tests.sim.servers.fault_model import FAULTS, HEARSAY, MEMBERS
from tests.support import seeds
from tests.support.soak import scaled

SEED = 10
SECONDS = 3.5
VICTIM = "s1"
SLOW_EVERY = int(os.environ.get("CRASH_EVERY", "4"))  # each test takes a share of these


def run(at: int, after: bool, power: bool, gossip: str = HEARSAY) -> tuple[ServerSimulation, int]:
    """``at`` 0: nobody dies. With real gossip the file of known members is on the disk too. Returns the cluster and
    how many operations the victim's disk saw until all is quiet: who dies later has no time to come back."""
    cluster = ServerSimulation(SEED, SECONDS, frozenset(FAULTS), gossip=gossip)
    setting = cluster.setting
    setting.snapshot_threshold, setting.trailing, setting.segment_bytes = 20, 5, 1024
    setting.client_pause = 0.05
    setting.quiet_seconds = 7.0 if gossip == HEARSAY else setting.quiet_seconds
    setting.die_by_power = power
    victim = cluster.nodes[VICTIM]
    if at:
        victim.die_at_operation = (at, after)
    seen: list[int] = []
    cluster.runtime.push(SECONDS, IO, lambda: seen.append(victim.files.operations))
    try:
        cluster.run()
    except AssertionError as error:
        raise Violation(f"died {'after' if after else 'before'} operation {at}, power={power}: {error}") from error
    return cluster, seen[0]


def check(operations: list[int], gossip: str = HEARSAY) -> None:
    for at in operations:
        for after in (False, True):
            for power in (False, True):
                cluster, _ = run(at, after, power, gossip)
                assert cluster.nodes[VICTIM].die_at_operation is None, f"operation {at} was never reached"


def test_the_crashed_server_performs_all_kinds_of_disk_operations(monkeypatch: pytest.MonkeyPatch) -> None:
    seen: set[str] = set()
    step = SimFiles._step

    def noted(self: SimFiles, name: str, operation: object) -> object:
        seen.add(name)
        return step(self, name, operation)  # type: ignore[arg-type]

    monkeypatch.setattr(SimFiles, "_step", noted)
    run(0, False, False)
    assert seen >= {"create", "write", "sync", "rename", "remove", "sync_dir"}


@pytest.mark.slow
@pytest.mark.timeout(0)
@pytest.mark.parametrize("gossip", [HEARSAY, MEMBERS])
def test_invariants_hold_after_a_crash_at_many_disk_operations(gossip: str) -> None:
    _, count = run(0, False, False, gossip)
    assert count > 100
    check(list(range(2, count - 10, 24 * SLOW_EVERY)), gossip)


@pytest.mark.soak
@pytest.mark.timeout(0)
@pytest.mark.parametrize("gossip", [HEARSAY, MEMBERS])
def test_invariants_hold_after_a_crash_at_the_first_disk_operation_and_at_random_ones(gossip: str) -> None:
    _, count = run(0, False, False, gossip)
    drawn = random.Random(seeds.seed()).sample(range(2, count - 10), scaled(count // (3 * SLOW_EVERY)))
    check([1, *drawn], gossip)
