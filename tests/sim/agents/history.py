"""What the keys really were, one version after the other, and whether what the API told agrees with it.

The order of the log is the witness for linearizability, so nothing has to be searched. Restores and recoveries add a
version too: positions in the history only grow, even where a key's index goes back.

- Reads, blocking queries and acknowledged writes are linearizable, at every agent.
- No write or restore is applied twice, and none that was refused with ``No cluster leader`` is applied.
- Each write gets a higher index than all before it, also after a recovery. So fencing tokens do not fall.
- A watcher's index goes back only after a restore or a recovery.
- A stream's snapshot is the state at its index, and each event is the very next change, or a ``reset``.
- A stale read is at most a second older than its ``X-Consul-LastContact`` says.
"""

import re
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from pyconsul.state.fsm.commands import RestorePiece
from pyconsul.state.store import Store
from tests.sim.runtime import Runtime, Violation

PREFIX = "sim/"
BUSY_KEYS = ("sim/a", "sim/b")
QUIET_KEY = "sim/watched"
"""It changes about once a second, so that its blocking queries mostly wait."""
KEYS = (*BUSY_KEYS, QUIET_KEY)
VALUE = re.compile(rb"<value \d+>")
"""No two writes have the same."""
UNDERSTATED_SECONDS_MAX = 1.0
"""How much older than its ``X-Consul-LastContact`` a stale read may be."""

View = Mapping[str, tuple[bytes, int] | None]
"""Some or all keys, each with its value and ModifyIndex; None: it does not exist."""


class Version(NamedTuple):
    """``at``: when the first server had it. ``replaced``: a restore or a recovery has made it."""

    keys: View
    index: int
    at: float
    replaced: bool

    def shows(self, view: View) -> bool:
        return all(self.keys[key] == entry for key, entry in view.items())


class History:
    """``floor``: the newest position that a user knows of. No request that begins now may see an earlier one.
    ``replacements``: the number of restores and recoveries, after each of which the index of a key may go back.
    """

    def __init__(self, runtime: Runtime) -> None:
        self.versions = [Version(dict.fromkeys(KEYS), 0, 0.0, False)]
        self.floor = self.replacements = 0
        self.restores_possible = 0
        """The restores that were requested and not refused."""
        self._runtime = runtime
        self._applied_index = 0
        self._highest_index = 0
        self._restores = 0
        self._logged: dict[bytes, int] = {}
        self._written: dict[bytes, int] = {}
        self._refused: set[bytes] = set()

    # What the servers do. They would catch an exception.

    def applied(self, store: Store, command: object, data: bytes, replaced: bool) -> None:
        if store.applied_index <= self._applied_index:
            return
        self._applied_index = index = store.applied_index
        self._note(store, replaced)
        if VALUE.search(data):
            if store.state_index <= self._highest_index:
                self._fail(f"a write gets the index {store.state_index}, and an earlier one had {self._highest_index}")
            self._highest_index = store.state_index
        self._restores += replaced
        self._check_restores()
        for value in () if isinstance(command, RestorePiece) else VALUE.findall(data):
            if self._logged.setdefault(value, index) != index:
                self._fail(f"a write is applied twice: {value!r} at {self._logged[value]} and {index}")
            if value in self._refused:
                self._fail(f"a refused write is applied: {value!r} at {index}")
            if any(entry and entry[0] == value for entry in self.versions[-1].keys.values()):
                self._written[value] = len(self.versions) - 1

    def recovered(self, store: Store) -> None:
        self._applied_index = store.applied_index
        self._note(store, True)

    def _note(self, store: Store, replaced: bool) -> None:
        self.replacements += replaced
        entries = {key: store.kv.get(key.encode()) for key in KEYS}
        keys = {key: None if entry is None else (entry.value, entry.modify_index) for key, entry in entries.items()}
        if replaced or keys != self.versions[-1].keys:
            self.versions.append(Version(keys, store.state_index, self._runtime.now, replaced))

    def _check_restores(self) -> None:
        if self._restores > self.restores_possible:
            self._fail("a restore is applied twice, or although it was refused")

    def _fail(self, text: str) -> None:
        self._runtime.failures.append(Violation(text))

    # What users are told

    def acknowledged(self, who: str, value: bytes) -> None:
        if value not in self._written:
            raise Violation(f"{who}: an acknowledged write is not applied: {value!r}")
        self.floor = max(self.floor, self._written[value])

    def refused(self, who: str, value: bytes) -> None:
        if value in self._written:
            raise Violation(f"{who}: a refused write is applied: {value!r}")
        self._refused.add(value)

    def restore_refused(self) -> None:
        self.restores_possible -= 1
        self._check_restores()

    def read(self, who: str, view: View, floor: int) -> None:
        """A linearizable read, which began at this ``floor``."""
        for position in range(floor, len(self.versions)):
            if self.versions[position].shows(view):
                self.floor = max(self.floor, position)
                return
        since = self.outdated_since(who, view)
        raise Violation(f"{who}: a read is not linearizable: {view} was replaced at {since:.3f}")

    def stale_read(self, who: str, view: View, called: float, last_contact_seconds: float) -> float:
        """Returns by how many seconds it understates its age."""
        understated = called - self.outdated_since(who, view) - last_contact_seconds
        if understated > UNDERSTATED_SECONDS_MAX:
            raise Violation(
                f"{who}: a stale read understates its age of {last_contact_seconds:.2f} s by {understated:.2f} s"
            )
        return understated

    def outdated_since(self, who: str, view: View) -> float:
        """Now, if it is current."""
        since = self._runtime.now
        for version in reversed(self.versions):
            if version.shows(view):
                return since
            since = version.at
        raise Violation(f"{who}: sees what never was: {view}")

    def snapshot(self, who: str, view: View, index: int) -> list[int]:
        """The positions at which the keys were so at this index. After a recovery there may be two."""
        following = [*self.versions[1:], None]
        positions = [
            position
            for position, (version, after) in enumerate(zip(self.versions, following, strict=True))
            if version.shows(view) and version.index <= index and (not after or after.replaced or after.index > index)
        ]
        if not positions:
            raise Violation(f"{who}: a snapshot is not the state at its index {index}: {view}")
        return positions

    def change(self, who: str, positions: Iterable[int], view: View, index: int) -> list[int]:
        """The positions after one event of a stream, which has to be the very next change."""
        found = [
            position + 1
            for position in positions
            for after in self.versions[position + 1 : position + 2]
            if not after.replaced and after.index == index and after.shows(view)
        ]
        if not found:
            raise Violation(f"{who}: the change at {index} is not the next one, and there was no reset: {view}")
        return found
