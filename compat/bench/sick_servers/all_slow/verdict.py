"""Whether a seed is worse with pyconsul than with a baseline, and the table that shows it. No IO."""

from collections.abc import Iterator, Mapping, Sequence
from operator import attrgetter
from statistics import median
from typing import NamedTuple

from compat.bench.sick_servers.all_slow.run import SeedResult
from tests.support.slow_conditions import Conditions

OURS, RELEASE, CONSUL = PROGRAMS = ("pyconsul", "0.3.0", "consul")
"""The release is the last one that does not react to slowness."""
RUNS_TO_CONFIRM = 3

Runs = Mapping[str, Sequence[SeedResult]]
"""Those of one seed, by program."""


class Criterion(NamedTuple):
    """A figure may exceed the baseline's by ``noise`` plus a ``share`` of it: elections take random times."""

    title: str
    attribute: str
    noise: float = 0.0
    share: float = 0.0

    def of(self, results: Sequence[SeedResult]) -> float:
        return median(map(attrgetter(self.attribute), results))


CRITERIA = (
    Criterion("failed requests", "figures.failed_requests", 2, 0.2),
    Criterion("longest pause, s", "figures.pause_seconds", 1.0, 0.2),
    Criterion("lost sessions", "figures.lost_sessions"),
    Criterion("lock free after, s", "figures.lock_seconds", 1.0, 0.1),
    Criterion("missing voters", "missing_voters"),
)


def better_baselines(runs: Runs, criteria: Sequence[Criterion] = CRITERIA) -> list[str]:
    compared = [name for name in (RELEASE, CONSUL) if runs[name] and runs[OURS]]
    return [
        name
        for name in compared
        if any(each.of(runs[OURS]) > each.of(runs[name]) * (1 + each.share) + each.noise for each in criteria)
    ]


def to_repeat(runs: Runs) -> list[str]:
    """The programs that need more runs before the seed counts as worse."""
    better = better_baselines(runs)
    return [name for name in (OURS, *better) if better and len(runs[name]) < RUNS_TO_CONFIRM]


def verdict(runs: Runs) -> str:
    if better := better_baselines(runs):
        return f"{'looks worse' if to_repeat(runs) else '**worse**'} than {' and '.join(better)}"
    return "not worse" if all(runs.values()) else "incomplete"


def table(seeds: Mapping[int, Runs]) -> Iterator[str]:
    yield f"Each cell has the medians of {' / '.join(PROGRAMS)}. Bold: beyond the tolerance.\n"
    yield f"| seed | conditions | runs | {' | '.join(each.title for each in CRITERIA)} | verdict |"
    yield "| --- " * (len(CRITERIA) + 4) + "|"
    for seed, runs in seeds.items():
        cells = [" / ".join(str(len(runs[name])) for name in PROGRAMS)]
        for each in CRITERIA:
            text = " / ".join(f"{round(each.of(runs[name]), 1):g}" if runs[name] else "–" for name in PROGRAMS)
            cells.append(f"**{text}**" if better_baselines(runs, [each]) else text)
        yield f"| {seed} | {Conditions.of(seed)} | {' | '.join(cells)} | {verdict(runs)} |"
