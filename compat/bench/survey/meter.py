"""Measures the CPU time that a subject's agents use for a row, beyond what they use when they are idle."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import NamedTuple

from compat.bench.survey.subject import Done, Row, Subject

TURN_SECONDS = 2.0
"""A turn begins no further action after this time."""
IDLE_SAMPLES, IDLE_SAMPLE_SECONDS = 6, 0.5
REST_SAMPLES_MAX, REST_SAMPLE_SECONDS = 40, 0.1
REST_SHARE = 0.03
"""Agents rest if they use less than this share of a core beyond twice their idle share."""


class Cost(NamedTuple):
    seconds: float
    operations: float


class Meter:
    """``idle_share`` is the share of a core that the subject's agents use without requests."""

    def __init__(self, subject: Subject, idle_share: float) -> None:
        self.subject = subject
        self._idle_share = idle_share

    def warm_up(self, row: Row) -> None:
        with row.setting():
            row.action()

    def turn(self, row: Row) -> Cost:
        with row.setting():
            if not row.is_continuous:
                self._wait_for_rest()
            began, used_before, operations = time.monotonic(), self.subject.processor_seconds(), 0.0
            for _ in range(row.times):
                result = row.action()
                operations += result.operations if isinstance(result, Done) else 1
                if time.monotonic() - began > TURN_SECONDS:
                    break
            if not row.is_continuous:
                self._wait_for_rest()
            used = self.subject.processor_seconds() - used_before
            return Cost(used - self._idle_share * (time.monotonic() - began), operations)

    def _wait_for_rest(self) -> None:
        """Waits for the work that follows a response, such as collecting garbage or syncing with the catalog."""
        for _ in range(REST_SAMPLES_MAX):
            (share,) = _shares([self.subject], REST_SAMPLE_SECONDS)
            if share < REST_SHARE + 2 * self._idle_share:
                return


def meters_of(subjects: Sequence[Subject], tiny: bool) -> list[Meter]:
    """Takes the second lowest of several samples as the idle share, since work from the filling may still go on."""
    samples = [_shares(subjects, REST_SAMPLE_SECONDS if tiny else IDLE_SAMPLE_SECONDS) for _ in range(IDLE_SAMPLES)]
    by_subject = zip(subjects, zip(*samples, strict=True), strict=True)
    return [Meter(subject, sorted(shares)[1]) for subject, shares in by_subject]


def _shares(subjects: Sequence[Subject], seconds: float) -> list[float]:
    """Returns the share of a core that each subject's agents use in the next ``seconds``."""
    began, before = time.monotonic(), [subject.processor_seconds() for subject in subjects]
    time.sleep(seconds)
    taken = time.monotonic() - began
    return [(subject.processor_seconds() - used) / taken for subject, used in zip(subjects, before, strict=True)]
