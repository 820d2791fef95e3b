"""Seeds of the simulator of keys that expire, and deliberate bugs that it must find. TEST_SEED selects other seeds."""

import math
from collections import Counter

import pytest

from pyconsul.server.leadership import key_timer
from pyconsul.server.leadership.expiry import Expiry
from pyconsul.server.leadership.key_timer import KeyTimer
from pyconsul.state import kv
from pyconsul.state.archive import state_writer
from pyconsul.state.fsm.commands import KVExpire
from pyconsul.state.key_expiry import CLOCK, Deadlines, KeyClock
from tests.sim.injected_bugs import LONG_SEEDS_MAX, Bugs, Patch, cases, find
from tests.sim.ttl_cluster import run_seed
from tests.support import seeds
from tests.support.markers import marked

pytestmark = pytest.mark.timeout(0)

EARLY = r"the key \S+ has vanished \S+ s early"
LATE = r"the key \S+ is still there after its TTL"
SEEDS = range(12)

BUGS = Bugs()
bug = BUGS.expecting


@pytest.mark.parametrize("seed", marked(SEEDS, slow=SEEDS, gate=SEEDS[:1]))
def test_no_key_vanishes_early_or_stays_too_long_under_faults(seed):
    run_seed(seeds.first_seed() + seed)


@pytest.mark.slow
def test_keys_expire_beside_each_kind_of_fault():
    kinds = ("keys expired", "restores", "snapshots installed", "transfer", "killed", "nemesis: all", "nemesis: clock")
    missing = Counter(dict.fromkeys((*kinds, "nemesis: pause"), 3))
    for seed in range(LONG_SEEDS_MAX):
        missing -= Counter(run_seed(seed).counts)
        if not missing:
            return
    pytest.fail(f"too rare: {missing}")


@bug(EARLY)
def the_stopwatch_is_the_wall_clock(patch: Patch):
    patch.setattr(KeyTimer, "_read", lambda self: int(self._clock.wall() * 1000))


@bug(EARLY)
def a_renewal_loses_the_race_with_an_expiry(patch: Patch):
    def apply(self, index, store):
        store.key_clock.advance(self.reading)
        for key in self.keys:
            store.kv.delete(index, key)
        return True

    patch.setattr(KVExpire, "apply", apply)


@bug(EARLY)
def a_reading_from_before_a_restore_counts(patch: Patch):
    patch.setattr(KeyClock, "at", lambda self, reading: self._table.get(CLOCK) + max(0, reading - self.reading))


@bug(EARLY)
def a_new_leader_keeps_its_own_stopwatch(patch: Patch):
    patch.setattr(KeyTimer, "follow", lambda self: None)


@bug(LATE)
def each_leader_starts_the_ttls_again(patch: Patch):
    start, due = Expiry.start, KeyTimer.due

    def start_again(self):
        start(self)
        self.keys.waits_until = self._clock.monotonic() + 30

    patch.setattr(Expiry, "start", start_again)
    patch.setattr(KeyTimer, "due", lambda self: due(self) if self._clock.monotonic() > self.waits_until else None)


@bug(LATE)
def the_leader_follows_its_own_readings(patch: Patch):
    tick = Expiry.tick

    def follow_and_tick(self):
        self.keys.follow()
        tick(self)

    patch.setattr(Expiry, "tick", follow_and_tick)


@bug(LATE)
def the_time_is_logged_only_when_keys_are_due(patch: Patch):
    patch.setattr(key_timer, "CHECKPOINT_SECONDS", math.inf)


@bug(LATE)
def a_snapshot_is_loaded_without_its_deadlines(patch: Patch):
    patch.setattr(kv, "Deadlines", lambda entries=(): Deadlines())


@bug(LATE)
def a_backup_has_the_deadline_instead_of_the_time_left(patch: Patch):
    keys = state_writer._keys
    patch.setattr(state_writer, "_keys", lambda entries, now: keys(entries, 0))


@bug(LATE)
def a_check_and_set_ends_the_ttl(patch: Patch):
    set_cas = kv.KVTable.set_cas

    def without_the_old_expiry(self, index, key, value, flags, cas_index, expiry=None):
        entry = set_cas(self, index, key, value, flags, cas_index, expiry)
        return self.set(index, key, value, flags) if entry and not expiry else entry

    patch.setattr(kv.KVTable, "set_cas", without_the_old_expiry)


SHOWN_BY = {"the_time_is_logged_only_when_keys_are_due": 22}


@pytest.mark.slow
@pytest.mark.parametrize(("name", "seed"), cases(BUGS, SHOWN_BY))
def test_the_simulator_of_ttls_detects_a_deliberate_bug(name, seed):
    find(BUGS[name], run_seed, seed, LONG_SEEDS_MAX)
