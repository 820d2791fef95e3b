"""A clock for tests."""


class SetClock:
    """A fake clock that stays at the time it is set to."""

    def __init__(self, now: float = 100.0) -> None:
        self.now = now

    def monotonic(self) -> float:
        return self.now

    def wall(self) -> float:
        return self.now

    def cpu(self) -> float:
        return self.now
