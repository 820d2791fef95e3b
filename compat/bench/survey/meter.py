"""Measures the CPU time that a subject's agents use for a row, beyond what they use when they are idle."""

import time
from collections.abc import Sequence
from typing import NamedTuple

from compat.bench.survey.subject import Done, Row, Subject
from compat.bench.waiting import REST_SAMPLE_SECONDS, shares_of_a_core, wait_for_rest

TURN_SECONDS = 2.0
"""A turn begins no further action after this time."""
IDLE_SAMPLES, IDLE_SAMPLE_SECONDS = 6, 0.5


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
                wait_for_rest(self.subject.processor_seconds, self._idle_share)
            began, used_before, operations = time.monotonic(), self.subject.processor_seconds(), 0.0
            for _ in range(row.times):
                result = row.action()
                operations += result.operations if isinstance(result, Done) else 1
                if time.monotonic() - began > TURN_SECONDS:
                    break
            if not row.is_continuous:
                wait_for_rest(self.subject.processor_seconds, self._idle_share)
            used = self.subject.processor_seconds() - used_before
            return Cost(used - self._idle_share * (time.monotonic() - began), operations)


def meters_of(subjects: Sequence[Subject], tiny: bool) -> list[Meter]:
    """Takes the second lowest of several samples as the idle share, since work from the filling may still go on."""
    clocks = [subject.processor_seconds for subject in subjects]
    seconds = REST_SAMPLE_SECONDS if tiny else IDLE_SAMPLE_SECONDS
    samples = [shares_of_a_core(clocks, seconds) for _ in range(IDLE_SAMPLES)]
    by_subject = zip(subjects, zip(*samples, strict=True), strict=True)
    return [Meter(subject, sorted(shares)[1]) for subject, shares in by_subject]
