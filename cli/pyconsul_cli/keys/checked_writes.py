"""Applies the changes of ``kv sync``, ``kv move`` and ``kv copy``, each only if its keys are still as they were read.

A transaction fails as a whole, and names the operations that failed. Their changes are skipped, and the others are sent
again.
"""

from __future__ import annotations

from typing import NamedTuple

from pyconsul.client.http import error_texts
from pyconsul.client.http.errors import AnswerError, ClientError
from pyconsul.model.lock_flags import SEMAPHORE_FLAGS
from pyconsul_cli.command import INTERRUPTED, CommandError, Context
from pyconsul_cli.inputs import path_to_write
from pyconsul_cli.keys.batches import (
    TOO_LARGE,
    Batches,
    Operation,
    is_applied,
    may_have_written,
    transact,
    write_operation,
)
from pyconsul_cli.progress import ProgressLine
from pyconsul_cli.terminal import one_line

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from pyconsul.client.http.client import Answer, Client
    from pyconsul_cli.keys.folders import StoredKey

CONFLICT = 409
LOG_EVERY_SECONDS = 5.0
CHANGED = "it was changed meanwhile"
LOCKED = "it is locked"


class CheckedWrite(NamedTuple):
    """The change of one key, which fails unless it has this ``modify_index``. With 0, the key must not exist.

    A ``value`` of None deletes the key. A copy also fails unless the key ``source`` has the modify index
    ``source_index``, and with ``moves`` it deletes that key.
    """

    key: str
    modify_index: int
    value: bytes | None
    flags: int = 0
    source: str = ""
    source_index: int = 0
    moves: bool = False

    @property
    def name(self) -> str:
        """The key by which messages name this change."""
        return one_line(self.source or self.key)

    def operations(self) -> list[Operation]:
        if self.value is None:
            return [{"Verb": "delete-cas", "Key": self.key, "Index": self.modify_index}]
        write = write_operation("cas", self.key, self.value, self.flags)
        write["Index"] = self.modify_index
        return [write, *self.source_operations()]

    def source_operations(self) -> list[Operation]:
        """Returns the check of the source, and then its deletion. ``delete-cas`` would accept a key that is gone."""
        if not self.source:
            return []
        check = {"Verb": "check-index", "Key": self.source, "Index": self.source_index}
        return [check, {"Verb": "delete", "Key": self.source}] if self.moves else [check]

    def size(self) -> tuple[int, int]:
        of_source = bool(self.source) + self.moves
        return 1 + of_source, len(self.key) + len(self.value or b"") + of_source * len(self.source)


def is_locked(stored: StoredKey) -> bool:
    """Whether a session holds the key, or it lists the holders of a semaphore, which no session locks."""
    return bool(stored.session) or stored.flags == SEMAPHORE_FLAGS


class Writer:
    """Writes checked changes in their order. It names skipped ones on stderr, and counts ``written`` and ``skipped``.

    ``on_written`` gets the changes of each successful request.
    """

    def __init__(
        self, context: Context, client: Client, on_written: Callable[[Sequence[CheckedWrite]], None] = lambda _: None
    ) -> None:
        self._context, self._client, self._on_written = context, client, on_written
        self._progress = ProgressLine(context.io.stderr, LOG_EVERY_SECONDS)
        self._last = ""
        """The name of the last change that was written."""
        self.written = self.skipped = 0
        self.in_doubt: Sequence[CheckedWrite] = ()
        """The changes of a request whose outcome is unknown."""

    def skip(self, name: str, reason: str) -> None:
        self.skipped += 1
        self._progress.clear()
        self._context.err(f"Skipped {name}: {reason}")

    def write(self, changes: Sequence[CheckedWrite]) -> None:
        """Raises CommandError, which says how far it got, if a request fails as a whole or is interrupted."""
        batches = Batches(changes, CheckedWrite.size)
        batch: list[CheckedWrite] = []
        with self._progress:
            try:
                for batch in batches:
                    self._write_batch(batches, batch)
                    self._progress(f"{self.written:,} of {len(changes):,} keys")
            except ClientError as error:
                self.in_doubt = batch if may_have_written(error) else []
                raise CommandError(f"Error! {error}\n{self._how_far(len(changes))}") from error
            except KeyboardInterrupt as interrupt:
                self.in_doubt = batch
                raise CommandError(f"Interrupted. {self._how_far(len(changes))}", INTERRUPTED) from interrupt

    def _how_far(self, count: int) -> str:
        text = f"{self.written:,} of {count:,} changes were written"
        text += f", in order up to {self._last}." if self.written else "."
        if in_doubt := self.in_doubt:
            names = f"{in_doubt[0].name} to {in_doubt[-1].name}" if in_doubt[1:] else in_doubt[0].name
            text += f" It is unknown whether the next {len(in_doubt)} were: {names}."
        return f"{text} To finish, run the command again."

    def _write_batch(self, batches: Batches[CheckedWrite], batch: list[CheckedWrite]) -> None:
        operations = [(change, operation) for change in batch for operation in change.operations()]
        response = transact(self._client, [operation for _, operation in operations])
        if response.status == TOO_LARGE:
            if batch[1:]:
                batches.shrink(batch, response)
            else:
                self._write_large(batch[0])
        elif failures := _failures(response):
            reasons: dict[str, str] = {}
            for at, text in failures.items():
                change, operation = operations[at]
                reasons.setdefault(change.key, _reason(change, operation, text))
            for change in batch:
                if change.key in reasons:
                    self.skip(change.name, reasons[change.key])
            batches.put_back([change for change in batch if change.key not in reasons])
        else:
            self._note_written(batch)

    def _write_large(self, change: CheckedWrite) -> None:
        """Writes a value by a PUT, which has more room than a transaction. The source is checked before and after."""
        of_source = change.source_operations()
        if reason := self._apply(change, of_source[:1]) or self._put(change):
            self.skip(change.name, reason)
        elif change.moves and (reason := self._apply(change, of_source)):
            self.skip(change.name, f"{reason}. A copy is at {one_line(change.key)}")
        else:
            self._note_written([change])

    def _apply(self, change: CheckedWrite, operations: list[Operation]) -> str:
        """Sends a part of a change's operations, and returns the reason of their failure, or "" if there is none."""
        failures = _failures(transact(self._client, operations)) if operations else {}
        return next((_reason(change, operations[at], text) for at, text in failures.items()), "")

    def _put(self, change: CheckedWrite) -> str:
        query = [("cas", str(change.modify_index)), ("flags", str(change.flags))]
        response = self._client.request("PUT", path_to_write(change.key), query, change.value)
        if response.status in (TOO_LARGE, 403):
            return one_line(response.body.decode(errors="replace").strip())
        return "" if response.expect_ok().body.strip() == b"true" else _conflict(change)

    def _note_written(self, changes: Sequence[CheckedWrite]) -> None:
        self.written += len(changes)
        self._last = changes[-1].name
        self._progress.clear()
        self._on_written(changes)


def _failures(response: Answer) -> dict[int, str]:
    """Returns the errors of a transaction by the position of their operation. Raises ClientError for other errors."""
    if response.status == CONFLICT and (errors := response.json_object().get("Errors")):
        return {each["OpIndex"]: each["What"] for each in errors}
    if not is_applied(response.expect_ok()):
        raise AnswerError("the answer is not that of a transaction: is this an agent's HTTP address?")
    return {}


def _reason(change: CheckedWrite, operation: Operation, error: str) -> str:
    if not error_texts.FAILED_CHECK.matches(error):
        return one_line(error)
    return _conflict(change) if operation["Key"] == change.key else CHANGED


def _conflict(change: CheckedWrite) -> str:
    return f"{one_line(change.key)} exists already" if change.source else CHANGED
