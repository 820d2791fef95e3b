"""Lamport's logical clock (1978): orders messages without relying on the members' wall clocks."""


class LamportClock:
    """A logical clock. ``time`` is the timestamp for the next message, and starts at 1."""

    def __init__(self) -> None:
        self.time = 1

    def increment(self) -> None:
        self.time += 1

    def witness(self, seen: int) -> None:
        """Advances the clock past a timestamp that was seen in a message."""
        if seen >= self.time:
            self.time = seen + 1
