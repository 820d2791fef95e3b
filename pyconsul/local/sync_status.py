"""Tracks why this agent's services and checks do not reach the catalog, for metrics, warnings and ``doctor``."""

from collections.abc import Callable, Iterable

LASTING_SECONDS = 60.0
"""How long a failure must last to be reported. A shorter one, as in an election, needs no operator's attention."""

Subject = tuple[str, str]
"""What a write to the catalog changes: the kind (``node``, ``service`` or ``check``) and the ID."""


class SyncStatus:
    """The current failures, refusals and name conflict that keep an agent from syncing. It does no IO.

    ``on_refused`` is called with True at the servers' first refusal, and with False when no refusal is left. Times are
    monotonic seconds.
    """

    def __init__(self, on_refused: Callable[[bool], None], disk_problem: Callable[[], str]) -> None:
        self.conflict = ""
        """Says which other agent owns the node; empty if none does."""
        self.waiting_since: float | None = None
        """When the catalog write in progress began, or None if there is none."""
        self.last_failure = ""
        """Why the last sync has ended early; empty if the servers have accepted something since."""
        self._on_refused = on_refused
        self._disk_problem = disk_problem
        self._refusals: dict[Subject, str] = {}
        self._doubted: set[Subject] = set()
        self._failure = ""
        self._failing_since = 0.0

    @property
    def is_failing(self) -> bool:
        return bool(self.conflict or self._refusals or self._failure)

    def problem(self, now: float) -> str:
        """Returns the most serious sync problem that will not go away by itself, or "" if there is none."""
        if self.conflict:
            return self.conflict
        if self._failure and now - self._failing_since >= LASTING_SECONDS:
            return self._failure
        if self.waiting_since is not None and now - self.waiting_since >= LASTING_SECONDS:
            return "a write to the catalog gets no reply"
        more = f" (and {len(self._refusals) - 1} more)" if len(self._refusals) > 1 else ""
        return next(iter(self._refusals.values()), "") + more or self._disk_problem()

    def failed(self, text: str, now: float) -> None:
        """Records that a sync has failed with this error, and will be retried."""
        if not self._failure:
            self._failing_since = now
        self._failure = self.last_failure = text

    def refusal(self, subjects: Iterable[Subject]) -> str:
        """Returns the error for the first of these services or checks that the servers refuse, or "" for none."""
        return next((self._refusals[each] for each in subjects if each in self._refusals), "")

    def refused(self, subject: Subject, text: str) -> None:
        is_first = not self._refusals
        self._refusals[subject] = text
        self._doubted.discard(subject)
        if is_first:
            self._on_refused(True)

    def accepted(self, subject: Subject) -> None:
        self.last_failure = ""
        if self._refusals.pop(subject, None) is not None and not self._refusals:
            self._on_refused(False)

    def compared(self) -> None:
        """Records that a full sync has compared the state with the catalog.

        ``completed`` then forgets each earlier refusal that the servers have not repeated in the meantime.
        """
        self._doubted = set(self._refusals)

    def completed(self, in_full: bool) -> None:
        """Records that a sync has nothing left to write. A full sync (``in_full``) also clears earlier failures."""
        doubted, self._doubted = self._doubted, set()
        for subject in doubted:
            self.accepted(subject)
        if in_full:
            self._failure = ""
