"""The result of the checks before a migration, and how it is reported."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from pyconsul_cli.command import CommandError, Context
from pyconsul_cli.terminal import one_line

LOSSES_EXIT_CODE = 2
NAMED_MAX = 20


@dataclass(slots=True)
class Verdict:
    """``blockers`` forbid the migration. ``losses``: what will not work afterwards.

    ``notes``: worth knowing, but no loss. ``unchecked``: what may hide a loss.
    """

    blockers: list[str] = field(default_factory=list)
    losses: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    unchecked: list[str] = field(default_factory=list)

    def add(self, other: Verdict) -> None:
        self.blockers += other.blockers
        self.losses += other.losses
        self.notes += other.notes
        self.unchecked += other.unchecked

    def report(self, context: Context) -> None:
        """Prints notes and losses. Raises CommandError with all blockers."""
        for note in self.notes:
            context.lines([f"Note: {note}"])
        for title, found in (("will not work afterwards", self.losses), ("could not be checked", self.unchecked)):
            if found:
                context.out(f"This {title}:")
                context.lines(f"  {line}" for line in dict.fromkeys(found))
        if self.blockers:
            lines = "".join(f"\n  {one_line(line)}" for line in dict.fromkeys(self.blockers))
            raise CommandError(f"Refused, because:{lines}")

    def end_check(self, context: Context) -> int:
        """Prints the last line of ``-check``, after ``report``. Returns the exit code."""
        context.out(f"The move is possible{', with these losses' if self.losses else ''}. Nothing was changed.")
        return LOSSES_EXIT_CODE if self.losses or self.unchecked else 0


def names(all_names: Sequence[str]) -> str:
    """The first of them, for a message."""
    more = f" and {len(all_names) - NAMED_MAX:,} more" if len(all_names) > NAMED_MAX else ""
    return one_line(", ".join(all_names[:NAMED_MAX])) + more
