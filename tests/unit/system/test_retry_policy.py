"""The delays between attempts."""

from pyconsul.system.retry import RetryPolicy
from tests.support.seeds import seeded_random


def test_the_delay_doubles_up_to_the_cap_however_many_attempts_fail():
    policy = RetryPolicy(0.5, 3.0, jitter=0)
    assert [policy.delay(failures) for failures in (1, 2, 3, 4, 10**9)] == [0.5, 1, 2, 3, 3]


def test_the_delay_is_constant_without_a_cap():
    assert RetryPolicy(2.0, jitter=0).delay(9) == 2


def test_jitter_spreads_the_delays_and_never_exceeds_the_cap():
    random = seeded_random(1)
    delays = [RetryPolicy(1.0, 10.0).delay(9, random) for _ in range(200)]
    assert 8 <= min(delays) < 8.1 and 9.9 < max(delays) <= 10
