"""Checks what followers of ``/v1/stream`` received against what writers did. stream_load.py records both.

Every write creates a marker: a key of its own, which only a restore removes. The marker's ``ModifyIndex`` tells where
the write is in the log. So a write without a response counts from the moment that anybody has seen its marker, and then
every follower has to get it.

A view maps names (keys, and ``instance:ID``) to ``[ID of the write, ModifyIndex]``. A change is a name with such a
value, or with None for a delete. The lines of a history, by their ``kind``:

- ``write``: ``id``, names to ``put`` and to ``delete``, ``called``; ``acknowledged``, and ``index`` if the response
  had it.
- ``restore``: ``called``, ``returned``, the index of the ``snapshot``, and a ``view`` of the keys at a later ``index``.
- ``loaded``: ``server`` has loaded the Raft snapshot with this ``index``, at its start or from the leader.
- ``final``: the ``view`` at ``index`` that ordinary reads gave at the end.
- Of a ``follower``: ``start`` (without a position), ``connect`` (to ``server``; None is a client agent), ``snapshot``
  (``index``, ``view``), ``change`` (``index``, ``changes``), ``heartbeat`` (``index``), and ``reset`` (``at``).
"""

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from tests.support.history import Violated

MARKERS = "stream/log/"

Line = dict[str, Any]
View = dict[str, list[Any]]


@dataclass
class Step:
    """A write or a restore. The index of a restore is unknown: it has that of the write before it."""

    index: int
    line: Line


class Log:
    """The writes that took effect and the restores, in their order. A cursor is a number of steps."""

    def __init__(self, lines: list[Line]) -> None:
        writes = {line["id"]: line for line in lines if line["kind"] == "write"}
        restores = [line for line in lines if line["kind"] == "restore"]
        indexes: dict[str, int] = {}
        for id_, index in _markers(lines):
            if id_ not in writes:
                raise Violated(f"nobody has written {id_}")
            if indexes.setdefault(id_, index) != index:
                raise Violated(f"write {id_} is at index {indexes[id_]} and at {index}")
        for id_, write in writes.items():
            may_be_undone = any(write["called"] < restore["returned"] for restore in restores)
            if write.get("acknowledged") and id_ not in indexes and not may_be_undone:
                raise Violated(f"write {id_} was acknowledged, but nobody has seen it")
        steps = [Step(index, writes[id_]) for id_, index in indexes.items()]
        for restore in restores:
            since = [id_ for id_, index in indexes.items() if restore["snapshot"] < index <= restore["index"]]
            undone = [indexes[id_] for id_ in since if MARKERS + id_ not in restore["view"]]
            if not undone:
                raise Violated(f"the restore of index {restore['snapshot']} has undone nothing")
            steps.append(Step(max(undone), restore))
        self.steps = sorted(steps, key=lambda step: step.index)  # stable: a restore stays behind its write

    def view(self, cursor: int) -> View:
        effective: list[Step] = []
        for step in self.steps[:cursor]:
            if step.line["kind"] == "restore":
                effective = [each for each in effective if each.index <= step.line["snapshot"]]
            else:
                effective.append(step)
        view: View = {}
        for step in effective:
            apply(view, step)
        return view

    def locate(self, index: int, view: View) -> int:
        """The cursor of this view. Between two writes with a restore between them, it may be on either side."""
        cursor = sum(step.index <= index for step in self.steps)
        expected = self.view(cursor)
        if view == expected:
            return cursor
        if cursor and self.steps[cursor - 1].line["kind"] == "restore" and view == self.view(cursor - 1):
            return cursor - 1
        names = sorted(name for name in {*view, *expected} if view.get(name) != expected.get(name))
        wrong = "; ".join(f"{name} is {view.get(name)}, not {expected.get(name)}" for name in names[:5])
        raise Violated(f"this is not the state at index {index}: {wrong}")


def apply(view: View, step: Step) -> dict[str, list[Any] | None]:
    """Applies a write, and returns its changes."""
    puts = {name: [step.line["id"], step.index] for name in step.line["put"]}
    view.update(puts)
    return {**puts, **{name: None for name in step.line["delete"] if view.pop(name, None)}}


def _markers(lines: list[Line]) -> Iterator[tuple[str, int]]:
    for line in lines:
        if line["kind"] == "write" and "index" in line:
            yield line["id"], line["index"]
        for name, value in [*line.get("view", {}).items(), *line.get("changes", ())]:
            if name.startswith(MARKERS) and value:
                yield name.removeprefix(MARKERS), value[1]


class Follower:
    """Replays the lines of one follower. Each method checks the line of its name."""

    def __init__(self, log: Log, loaded: list[Line]) -> None:
        self.log = log
        self.loaded = loaded
        self.counts: Counter[str] = Counter()
        self.cursor: int | None = None
        """None while it waits for a snapshot."""
        self.position = 0
        self.view: View = {}
        self.server: str | None = None
        self.last_sender: str | None = None
        self.is_resuming = False

    def start(self, _: Line) -> None:
        self.cursor = None

    def connect(self, line: Line) -> None:
        self.server, self.is_resuming = line["server"], True

    def snapshot(self, line: Line) -> None:
        if self.cursor is not None:
            raise Violated("a snapshot without a reset")
        self.cursor = self.log.locate(line["index"], line["view"])
        self.view = dict(line["view"])
        self._advance(line)

    def change(self, line: Line) -> None:
        if self.cursor is None:
            raise Violated("a change before the end of a snapshot")
        if line["index"] <= self.position:
            raise Violated(f"index {line['index']} is repeated or out of order: it follows {self.position}")
        if self.cursor == len(self.log.steps):
            raise Violated(f"the change at index {line['index']} is no write")
        step = self.log.steps[self.cursor]
        if step.line["kind"] == "restore":
            raise Violated(f"no reset for the restore after index {step.index}")
        if line["index"] > step.index:
            raise Violated(f"write {step.line['id']} at index {step.index} is missing before {line['index']}")
        expected = apply(self.view, step)
        if (line["index"], len(line["changes"]), dict(line["changes"])) != (step.index, len(expected), expected):
            raise Violated(f"index {line['index']} has {line['changes']}, but index {step.index} did {expected}")
        self.cursor += 1
        self.counts["writes without a response"] += not step.line.get("acknowledged")
        self.counts["resumes"] += self.is_resuming
        self.counts["resumes at another server"] += self.server != self.last_sender
        self._advance(line)

    def heartbeat(self, line: Line) -> None:
        if line["index"] < self.position and self.cursor is not None:
            raise Violated(f"a heartbeat goes back from index {self.position} to {line['index']}")
        self.position = line["index"]

    def reset(self, line: Line) -> None:
        if self.cursor is None:  # its snapshot was interrupted
            return
        ahead = (step.line for step in self.log.steps[self.cursor :])
        if any(each["kind"] == "restore" and each["called"] < line["at"] for each in ahead):
            self.counts["resets by a restore"] += 1
        elif any(each["index"] > self.position and self.server in (None, each["server"]) for each in self.loaded):
            self.counts["resets by a Raft snapshot"] += 1
        else:
            raise Violated(f"a reset without a cause after index {self.position}")
        self.cursor = None

    def _advance(self, line: Line) -> None:
        self.counts[f"{line['kind']}s"] += 1
        self.position, self.last_sender, self.is_resuming = line["index"], self.server, False


def judge(lines: list[Line]) -> dict[str, Counter[str]]:
    """Raises Violated. Returns how much was checked, by follower."""
    log = Log(lines)
    (final,) = (line for line in lines if line["kind"] == "final")
    end = log.locate(final["index"], final["view"])
    loaded = [line for line in lines if line["kind"] == "loaded"]
    followers: defaultdict[str, Follower] = defaultdict(lambda: Follower(log, loaded))
    for number, line in enumerate(lines, 1):
        if "follower" in line:
            follower = followers[line["follower"]]
            try:
                getattr(follower, line["kind"])(line)
            except Violated as error:
                where = follower.server or "the client agent"
                raise Violated(f"line {number}, follower {line['follower']} at {where}: {error}") from None
    for name, follower in followers.items():
        if follower.cursor is None or follower.cursor < end:
            raise Violated(f"follower {name} has stopped at index {follower.position}, before {final['index']}")
    return {name: +follower.counts for name, follower in followers.items()}
