"""The throttle for messages that are logged only once, or once per interval."""

import weakref

from pyconsul.system.log_throttle import LogThrottle


def test_throttle_without_an_interval_allows_each_subject_only_once() -> None:
    throttle = LogThrottle()
    assert [throttle.allows(subject) for subject in "abab"] == [True, True, False, False]
    assert not throttle.allows("a", now=1e12)


def test_suppressed_messages_do_not_prolong_the_interval() -> None:
    throttle = LogThrottle(10)
    assert [now for now in (0, 1, 9, 10, 19, 25, 34, 35) if throttle.allows(now=now)] == [0, 10, 25, 35]


def test_a_burst_is_counted_from_the_first_message_of_an_interval() -> None:
    throttle = LogThrottle(10, burst=2)
    assert [now for now in (0, 8, 9, 10, 11, 19, 20) if throttle.allows(now=now)] == [0, 8, 10, 11, 20]


def test_each_subject_has_an_interval_of_its_own() -> None:
    throttle = LogThrottle(10)
    assert throttle.allows("a", now=0) and throttle.allows("b", now=5)
    assert throttle.allows("a", now=10) and not throttle.allows("b", now=10)


def test_full_throttle_allows_no_new_subject_until_an_interval_ends() -> None:
    throttle = LogThrottle(10, subjects_max=2)
    assert throttle.allows("a", now=0) and not throttle.is_full
    assert throttle.allows("b", now=5) and throttle.is_full
    assert not throttle.allows("c", now=9)
    assert throttle.allows("c", now=10) and not throttle.allows("d", now=10)


def test_asking_whether_a_message_would_be_allowed_does_not_mute_its_subject() -> None:
    throttle = LogThrottle()
    assert throttle.would_allow("a") and throttle.allows("a")
    assert not throttle.would_allow("a")


def test_subject_is_forgotten_after_its_interval() -> None:
    throttle, subject = LogThrottle(10), frozenset("a")
    reference = weakref.ref(subject)
    assert throttle.allows(subject, now=0)
    del subject
    assert throttle.allows("b", now=10)
    assert reference() is None
