"""Deadlines of sessions and lock-delays: time is a number here."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.model.session import Session
from pyconsul.server.leadership.lock_delays import LockDelays
from pyconsul.server.leadership.session_timers import EXPIRED_AT_ONCE, SessionTimers


def session(name: str, ttl: str) -> Session:
    return Session(name, "", "n", 0, "release", ttl, [], None, [])


def test_a_session_ends_after_twice_its_ttl() -> None:
    timers = SessionTimers()
    timers.start(session("a", "10s"), 100.0)
    assert timers.next_deadline() == 120.0
    assert timers.expired(119.9) == []
    assert timers.expired(120.0) == ["a"]
    assert timers.expired(999.0) == []
    assert timers.next_deadline() is None


def test_sessions_that_expire_together_end_in_batches() -> None:
    timers = SessionTimers()
    ids = [f"{number:04}" for number in range(EXPIRED_AT_ONCE + 1)]
    timers.restart([session(id_, "10s") for id_ in ids], 0.0)
    assert [timers.expired(20.0) for _ in range(3)] == [ids[:-1], ids[-1:], []]


def test_a_renewal_restarts_the_ttl_of_its_session() -> None:
    timers = SessionTimers()
    timers.start(session("a", "10s"), 0.0)
    timers.start(session("b", "10s"), 1.0)
    timers.start(session("a", "10s"), 15.0)
    assert timers.expired(22.0) == ["b"]
    assert timers.next_deadline() == 35.0


def test_sessions_without_a_ttl_have_no_deadline() -> None:
    timers = SessionTimers()
    for ttl in ("", "0", "0s", "-5s", "what an older version let pass"):
        timers.start(session(ttl, ttl), 0.0)
    assert len(timers) == 0 and timers.next_deadline() is None


def test_a_new_leader_gives_every_session_its_full_ttl() -> None:
    timers = SessionTimers()
    timers.start(session("gone", "10s"), 0.0)
    timers.restart([session("a", "10s"), session("b", "20s"), session("c", "")], 50.0)
    assert timers.expired(69.0) == []
    assert timers.expired(70.0) == ["a"]
    assert timers.expired(90.0) == ["b"]


def test_a_stopped_timer_does_not_report_its_session_as_expired() -> None:
    timers = SessionTimers()
    timers.start(session("a", "10s"), 0.0)
    timers.stop("a")
    timers.stop("unknown")
    assert timers.expired(100.0) == []


def test_repeated_renewals_keep_the_timer_heap_bounded() -> None:
    timers = SessionTimers()
    for second in range(10_000):
        timers.start(session("a", "10s"), float(second))
    assert len(timers._heap) < 200
    assert timers.expired(10_018.0) == [] and timers.expired(10_019.0) == ["a"]


@given(st.lists(st.tuples(st.sampled_from("abc"), st.sampled_from(["start", "stop"]), st.integers(0, 50))))
def test_session_timers_expire_like_a_reference_model_after_random_starts_and_stops(
    steps: list[tuple[str, str, int]],
) -> None:
    timers, model, now = SessionTimers(), dict[str, float](), 0.0
    for name, step, pause in steps:
        now += pause
        due = sorted((end, key) for key, end in model.items() if end <= now)
        assert timers.expired(now) == [key for _, key in due]
        for _, key in due:
            del model[key]
        if step == "start":
            timers.start(session(name, "10s"), now)
            model[name] = now + 20
        else:
            timers.stop(name)
            model.pop(name, None)
        assert timers.next_deadline() == min(model.values(), default=None)


def test_a_lock_delay_applies_only_to_its_keys_and_expires() -> None:
    delays = LockDelays()
    delays.start([b"a", b"b"], 15_000_000_000, 100.0)
    assert delays.delayed(b"a", 114.9) and not delays.delayed(b"c", 100.0)
    assert not delays.delayed(b"a", 115.0)
    assert len(delays) == 0


def test_a_lock_delay_is_capped_at_a_minute_and_a_zero_or_negative_one_has_no_effect() -> None:
    delays = LockDelays()
    delays.start([b"a"], 3_600_000_000_000, 0.0)
    delays.start([b"b"], 0, 0.0)
    delays.start([b"c"], -1, 0.0)
    assert delays.delayed(b"a", 59.9) and not delays.delayed(b"a", 60.0)
    assert not delays.delayed(b"b", 0.0) and not delays.delayed(b"c", 0.0)


def test_the_longer_of_two_lock_delays_of_a_key_applies() -> None:
    delays = LockDelays()
    delays.start([b"a"], 10_000_000_000, 0.0)
    delays.start([b"a"], 1_000_000_000, 5.0)
    assert delays.delayed(b"a", 9.0) and not delays.delayed(b"a", 10.0)
    delays.start([b"a"], 10_000_000_000, 20.0)
    delays.clear()
    assert not delays.delayed(b"a", 20.0)


@pytest.fixture
def restarted(monkeypatch: pytest.MonkeyPatch) -> SessionTimers:
    """Only the last two sessions have their timers yet."""
    monkeypatch.setattr("pyconsul.server.leadership.session_timers.RESTARTED_AT_ONCE", 2)
    timers = SessionTimers()
    timers.restart([session("long", "50s"), session("forever", ""), *(session(id_, "10s") for id_ in "abcde")], 100.0)
    return timers


def test_a_new_leader_sets_timers_in_batches_and_counts_all_ttls_from_its_takeover(restarted: SessionTimers) -> None:
    assert (len(restarted), restarted.next_deadline(), restarted.last_deadline()) == (2, 100.0, 200.0)
    assert [(restarted.expired(119.0), len(restarted)) for _ in range(3)] == [([], 4), ([], 5), ([], 6)]
    assert restarted.expired(120.0) == list("abcde") and restarted.expired(200.0) == ["long"]


def test_a_timer_that_is_set_late_undoes_no_renewal_and_revives_no_session(restarted: SessionTimers) -> None:
    restarted.start(session("a", "10s"), 105.0)
    restarted.stop("b")
    assert restarted.remaining(110.0) == {"a": 15.0, "c": 10.0, "d": 10.0, "e": 10.0, "long": 90.0}


def test_resume_and_clear_also_cover_sessions_whose_timer_is_not_yet_set(restarted: SessionTimers) -> None:
    restarted.resume({"a": 1.0}, 100.0)
    assert restarted.expired(101.0) == ["a"]
    restarted.restart([session(id_, "10s") for id_ in "abcde"], 100.0)
    restarted.clear()
    assert restarted.expired(999.0) == []
