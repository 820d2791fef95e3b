"""The result of the checks before a migration, and how it is reported."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from pyconsul_cli.command import CommandError, Context
from pyconsul_cli.terminal import one_line

LOSSES_EXIT_CODE = 2
NAMED_MAX = 20


@dataclass(slots=True)
class Verdict:
    """The messages that result from the checks before a migration, by severity.

    ``blockers`` forbid the migration. ``losses`` say what will not work afterwards. ``notes`` are only informational.
    ``unchecked`` lists what could not be checked, and so may hide a loss.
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
        """Prints the notes, losses and unchecked items, then raises CommandError with the blockers, if any."""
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
    """Joins names with commas for a message, and shortens a long list with "and N more"."""
    more = f" and {len(all_names) - NAMED_MAX:,} more" if len(all_names) > NAMED_MAX else ""
    return one_line(", ".join(all_names[:NAMED_MAX])) + more
