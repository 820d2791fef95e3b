"""What keeps the catalog from having this agent's services and checks, for metrics, warnings and ``doctor``. No IO."""

from __future__ import annotations

from collections.abc import Callable, Iterable

LASTING_SECONDS = 60.0
"""A failure that ends sooner, as in an election, is not worth an operator's attention."""

Subject = tuple[str, str]
"""``node``, ``service`` or ``check``, and its ID."""


class SyncStatus:
    """``on_refused`` is called when the servers begin or cease to refuse something. Times are monotonic seconds."""

    def __init__(self) -> None:
        self.conflict = ""
        """Says which other agent owns the node; empty if none does."""
        self.on_refused: Callable[[bool], None] = lambda is_refused: None
        self.disk_problem: Callable[[], str] = str
        self.waiting_since: float | None = None
        """When the write to the catalog began that is now waiting for its result."""
        self.last_failure = ""
        """Why the last sync has ended early; empty if the servers have accepted something since."""
        self._refusals: dict[Subject, str] = {}
        self._doubted: set[Subject] = set()
        self._failure = ""
        self._failing_since = 0.0

    @property
    def is_failing(self) -> bool:
        return bool(self.conflict or self._refusals or self._failure)

    def problem(self, now: float) -> str:
        """The gravest problem that will not pass by itself; empty if there is none."""
        if self.conflict:
            return self.conflict
        if self._failure and now - self._failing_since >= LASTING_SECONDS:
            return self._failure
        if self.waiting_since is not None and now - self.waiting_since >= LASTING_SECONDS:
            return "a write to the catalog gets no reply"
        more = f" (and {len(self._refusals) - 1} more)" if len(self._refusals) > 1 else ""
        return next(iter(self._refusals.values()), "") + more or self.disk_problem()

    def failed(self, text: str, now: float) -> None:
        """A sync has ended early, and is retried."""
        if not self._failure:
            self._failing_since = now
        self._failure = self.last_failure = text

    def refusal(self, subjects: Iterable[Subject]) -> str:
        """The first refusal of one of these; empty if there is none."""
        return next((self._refusals[each] for each in subjects if each in self._refusals), "")

    def refused(self, subject: Subject, text: str) -> None:
        is_first = not self._refusals
        self._refusals[subject] = text
        self._doubted.discard(subject)
        if is_first:
            self.on_refused(True)

    def accepted(self, subject: Subject) -> None:
        self.last_failure = ""
        if self._refusals.pop(subject, None) is not None and not self._refusals:
            self.on_refused(False)

    def compared(self) -> None:
        """A full sync has marked all differences. A refusal that is not repeated before ``completed`` is over."""
        self._doubted = set(self._refusals)

    def completed(self, in_full: bool) -> None:
        """Nothing is left to write. ``in_full``: after a comparison, so that earlier failures are made up for."""
        doubted, self._doubted = self._doubted, set()
        for subject in doubted:
            self.accepted(subject)
        if in_full:
            self._failure = ""
