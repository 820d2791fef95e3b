"""A leader's own duties about time: ending sessions, and not promising what has ended."""

import logging
from collections.abc import Callable

import pytest

from pyconsul.errors import LeadershipLostError, OverloadedError, PyconsulError
from pyconsul.model.catalog import Node
from pyconsul.model.kv import KVEntry
from pyconsul.model.session import Session
from pyconsul.server.leadership.expiry import REAPED_MAX, RESTORE_SECONDS_MAX, TOMBSTONE_SECONDS, Expiry
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.commands import (
    Command,
    KVDelete,
    KVSet,
    Register,
    RestoreEnd,
    RestorePiece,
    SessionCreate,
    SessionDestroy,
    TombstoneReap,
)
from pyconsul.state.fsm.state_stream import encode_rows
from pyconsul.state.store import KEYS, Store
from tests.support.set_clock import SetClock

ID = "3f1c5f62-9d4b-4d39-9d49-0a9a58a8d9b1"


class Bench:
    """A leader over a state machine; what it writes waits in ``written`` to be applied or refused."""

    def __init__(self) -> None:
        self.clock = SetClock()
        self.machine = StateMachine(Store())
        self.written: list[tuple[Command[bool], Callable[[bool | PyconsulError], None]]] = []
        self.expiry = Expiry(
            self.clock,
            logging.getLogger("test"),
            lambda: self.machine.store,
            lambda command, done: self.written.append((command, done)),
        )
        self.apply(Register(Node("", "n", "10.0.0.1", "dc1")))
        self.expiry.start()
        self.apply(SessionCreate(Session(ID, "", "n", 0, "release", "10s", None, None, [])))

    def apply[R](self, command: Command[R]) -> R | PyconsulError:
        result = self.machine.apply(self.machine.applied_index + 1, command)
        self.expiry.observe(self.machine.drain_effects())
        return result

    def pass_time(self, seconds: float) -> None:
        self.clock.now += seconds
        self.expiry.tick()


@pytest.fixture
def bench() -> Bench:
    return Bench()


def test_a_session_ends_after_twice_its_ttl_without_renewal(bench: Bench) -> None:
    bench.pass_time(15.0)
    assert bench.expiry.renew(ID) is not None
    bench.pass_time(19.9)
    assert bench.written == []
    bench.pass_time(0.2)
    assert [command for command, _ in bench.written] == [SessionDestroy(ID)]


def test_a_session_whose_expiry_is_uncommitted_cannot_be_renewed(bench: Bench) -> None:
    """The uncommitted entry in the log would end the session although its renewal was acknowledged."""
    bench.pass_time(20.1)
    assert bench.expiry.renew(ID) is None
    command, done = bench.written.pop()
    done(bench.apply(command))
    assert bench.expiry.renew(ID) is None


def test_a_session_whose_expiry_was_refused_can_be_renewed(bench: Bench) -> None:
    bench.pass_time(20.1)
    _, done = bench.written.pop()
    done(OverloadedError("no space"))
    assert bench.expiry.renew(ID) is not None
    bench.pass_time(20.1)
    assert [command for command, _ in bench.written] == [SessionDestroy(ID)]


def test_a_session_whose_expiry_has_an_unknown_outcome_cannot_be_renewed_and_expires_again(bench: Bench) -> None:
    """With a full disk, the entry is in the leader's log and may yet be committed. It would then end a session whose
    renewal was acknowledged.
    """
    bench.pass_time(20.1)
    _, done = bench.written.pop()
    done(LeadershipLostError())
    assert bench.expiry.renew(ID) is None
    bench.pass_time(20.1)
    assert [command for command, _ in bench.written] == [SessionDestroy(ID)]


def test_a_new_term_forgets_the_pending_session_expiries(bench: Bench) -> None:
    bench.pass_time(20.1)
    bench.expiry.stop()
    bench.expiry.start()
    assert bench.expiry.renew(ID) is not None


def test_many_tombstones_are_reaped_in_bounded_batches(bench: Bench) -> None:
    bench.apply(SessionDestroy(ID))
    for number in range(2 * REAPED_MAX + 1):
        bench.apply(KVSet(b"%d" % number, b""))
        bench.apply(KVDelete(b"%d" % number))
    bench.clock.now += 2 * TOMBSTONE_SECONDS
    left = []
    for _ in range(4):
        bench.expiry.tick()
        for command, done in bench.written:
            assert isinstance(command, TombstoneReap)
            done(bench.apply(command))
        bench.written.clear()
        left.append(len(bench.machine.store.kv.tombstones))
    assert left == [REAPED_MAX + 1, 1, 0, 0]


def test_a_stalled_restore_is_aborted(bench: Bench) -> None:
    bench.apply(SessionDestroy(ID))
    rows = next(encode_rows([KVEntry(b"a", b"", 0, 1, 1)]))
    bench.apply(RestorePiece("x", 0, KEYS, rows))
    bench.pass_time(1.0)
    bench.pass_time(RESTORE_SECONDS_MAX - 1.0)
    bench.apply(RestorePiece("x", 1, KEYS, rows))
    bench.pass_time(2.0)
    bench.pass_time(RESTORE_SECONDS_MAX - 1.0)
    assert bench.written == []
    bench.pass_time(1.0)
    ((command, _),) = bench.written
    assert command == RestoreEnd("x") and bench.apply(command) is True
    assert bench.machine.store.restoring is None
