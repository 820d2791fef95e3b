"""The checker of streams accepts what a correct server may send, and finds each kind of fault."""

from typing import Any

import pytest

from tests.support.history import Violated
from tests.support.stream_history import MARKERS, Line, View, judge


def write(id_: str, called: float, *delete: str, **response: Any) -> Line:
    return {"kind": "write", "id": id_, "put": [MARKERS + id_, "hot"], "delete": delete, "called": called, **response}


def view(**indexes: int) -> View:
    """After these writes."""
    values: View = {MARKERS + id_: [id_, index] for id_, index in indexes.items()}
    return {**values, "hot": [*values.values()][-1]}


def got(kind: str, **fields: Any) -> Line:
    return {"kind": kind, "follower": "f", **fields}


def change(id_: str, index: int) -> Line:
    return got("change", index=index, changes=[*view(**{id_: index}).items()])


def snapshot(index: int, **indexes: int) -> Line:
    return got("snapshot", index=index, view=view(**indexes))


WRITES: list[Line] = [
    write("a", 1, acknowledged=True, index=10),
    write("b", 2, "absent", acknowledged=True, index=20),
    write("c", 3),  # no response, but it is at index 30
    write("never", 3),
    write("d", 4, acknowledged=True),  # the response has no index; it is 40
    write("e", 5, acknowledged=True, index=50),
    {"kind": "restore", "called": 6, "returned": 7, "snapshot": 45, "index": 60,
     "view": view(a=10, b=20, c=30, d=40, f=60)},
    write("f", 8, acknowledged=True, index=60),
    write("g", 9, acknowledged=True, index=70),
    {"kind": "loaded", "server": "three", "index": 25},
    {"kind": "final", "index": 70, "view": view(a=10, b=20, c=30, d=40, f=60, g=70)},
]  # fmt: skip
ONE, TWO, THREE = (got("connect", server=name) for name in ("one", "two", "three"))
A, B, C, D, E = snapshot(12, a=10), change("b", 20), change("c", 30), change("d", 40), change("e", 50)
EARLY_RESET, RESET = got("reset", at=3), got("reset", at=6.5)
RESTORED, F, G = snapshot(55, a=10, b=20, c=30, d=40), change("f", 60), change("g", 70)
REST = [RESET, RESTORED, F, G]


def test_a_correct_stream_passes_the_check_and_its_events_are_counted() -> None:
    assert judge([*WRITES, ONE, A, B, TWO, C, TWO, D, E, *REST])["f"] == {
        "snapshots": 2, "changes": 6, "resumes": 2, "resumes at another server": 1, "writes without a response": 1,
        "resets by a restore": 1,
    }  # fmt: skip


ALLOWED = {
    "a reset in place of changes that a restore has undone": [ONE, A, B, TWO, *REST],
    "a reset by a server that began later": [ONE, A, B, THREE, EARLY_RESET, snapshot(30, a=10, b=20, c=30), D, *REST],
    "a reset after an interrupted snapshot": [ONE, TWO, EARLY_RESET, A, *REST],
    "a snapshot just before the restore": [ONE, snapshot(55, a=10, b=20, c=30, d=40, e=50), *REST],
    "a new start": [ONE, A, got("start"), TWO, RESTORED, F, G],
}


@pytest.mark.parametrize("received", ALLOWED.values(), ids=list(ALLOWED))
def test_a_stream_with_permitted_deviations_passes_the_check(received: list[Line]) -> None:
    assert judge([*WRITES, *received])["f"]["snapshots"]


HALVES = [got("change", index=20, changes=[each]) for each in B["changes"]]
FAULTS = {
    "dropped": ([ONE, A, C, D, E, *REST], "write b at index 20 is missing"),
    "dropped, and without a response": ([ONE, A, B, D, E, *REST], "write c at index 30 is missing"),
    "dropped at the end": ([ONE, A, B, C, D, E, RESET, RESTORED, F], "has stopped at index 60"),
    "skipped by a heartbeat": ([ONE, A, got("heartbeat", index=20), TWO, C, *REST], "write b at index 20 is missing"),
    "repeated": ([ONE, A, B, TWO, B, C, *REST], "index 20 is repeated"),
    "repeated after its snapshot": ([ONE, snapshot(20, a=10, b=20), B, *REST], "index 20 is repeated"),
    "repeated with another index": ([ONE, A, B, change("b", 21), *REST], "write b is at index 20 and at 21"),
    "swapped": ([ONE, A, C, B, D, *REST], "write b at index 20 is missing before 30"),
    "a transaction in two events": ([ONE, A, *HALVES, *REST], "but index 20 did"),
    "a change twice in an event": ([ONE, A, {**B, "changes": B["changes"] * 2}, *REST], "but index 20 did"),
    "a delete of nothing": ([ONE, A, {**B, "changes": [*B["changes"], ["absent", None]]}, *REST], "but index 20 did"),
    "invented": ([ONE, A, change("x", 15), *REST], "nobody has written x"),
    "never committed": ([ONE, A, change("never", 15), *REST], "not the state at index 70"),
    "a snapshot that is behind its index": ([ONE, snapshot(20, a=10), C, *REST], "not the state at index 20"),
    "a snapshot that is ahead of it": ([ONE, snapshot(19, a=10, b=20), B, *REST], "not the state at index 19"),
    "a snapshot without a reset": ([ONE, A, TWO, RESTORED, F, G], "a snapshot without a reset"),
    "a reset without a snapshot": ([ONE, A, RESET, F, G], "before the end of a snapshot"),
    "no reset for a restore": ([ONE, A, B, C, D, E, F, G], "no reset for the restore"),
    "a reset before the restore": ([ONE, A, TWO, EARLY_RESET, A, *REST], "without a cause"),
    "a second reset for it": ([ONE, A, RESET, RESTORED, *REST], "without a cause"),
    "a reset by a server that has the index": ([ONE, A, B, C, THREE, EARLY_RESET, *REST], "without a cause"),
    "lost": ([write("lost", 8, acknowledged=True), ONE, A, *REST], "acknowledged, but nobody has seen it"),
}


@pytest.mark.parametrize(("received", "message"), FAULTS.values(), ids=list(FAULTS))
def test_each_kind_of_faulty_stream_is_a_violation(received: list[Line], message: str) -> None:
    """If the checker overlooked a dropped, repeated or swapped event, the nemesis tests would pass with it."""
    with pytest.raises(Violated, match=message):
        judge([*WRITES, *received])
