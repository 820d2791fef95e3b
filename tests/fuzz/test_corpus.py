"""Inputs that once cost too much, or get deep into a parser: none of them costs much, and none is a surprise."""

from pathlib import Path

import pytest

from tests.fuzz.large import LARGE
from tests.fuzz.limits import Finding, judge
from tests.fuzz.targets import TARGETS, Turn
from tests.support.markers import marked

CORPUS = Path(__file__).parent / "corpus"
INPUTS = [path for path in sorted(CORPUS.rglob("*")) if path.is_file()]


@pytest.mark.gate
@pytest.mark.parametrize(
    "path",
    marked(
        INPUTS,
        consensus=CORPUS.glob("raft/*"),
        storage=[*CORPUS.glob("*snapshot/*"), *CORPUS.glob("archive/*")],
        access_control=CORPUS.glob("rules/*"),
    ),
    ids=[path.relative_to(CORPUS).as_posix() for path in INPUTS],
)
def test_a_corpus_input_stays_within_the_limits_and_raises_nothing_unexpected(path: Path) -> None:
    judge(TARGETS[path.parent.name], path.read_bytes())


@pytest.mark.slow
@pytest.mark.parametrize("name", LARGE)
def test_a_large_input_stays_within_the_limits_and_raises_nothing_unexpected(name: str) -> None:
    judge(TARGETS[name.partition("/")[0]], LARGE[name]())


def test_every_target_has_inputs() -> None:
    unmatched = sorted({path.parent.name for path in INPUTS} ^ set(TARGETS))
    assert not unmatched, (
        f"each of {unmatched} needs a function in TARGETS of tests/fuzz/targets.py, "
        "and a folder with a valid input in tests/fuzz/corpus"
    )


def test_the_judge_reports_excess_work_excess_memory_and_unexpected_exceptions(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.fuzz.limits.STEPS_MAX", 1000)

    def busy(data: bytes, turn: Turn) -> None:
        for _ in range(1000):
            pass

    def polite(data: bytes, turn: Turn) -> None:
        for _ in range(1000):
            turn()

    def greedy(data: bytes, turn: Turn) -> None:
        bytes(100_000_000)

    def broken(data: bytes, turn: Turn) -> None:
        raise KeyError(data)

    judge(polite, b"x")
    for target, words in (
        (busy, "^1 bytes make .*steps"),
        (greedy, "^1 bytes take .* of memory"),
        (broken, "^unexpected KeyError"),
    ):
        with pytest.raises(Finding, match=words):
            judge(target, b"x")
