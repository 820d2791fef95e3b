"""A limit on memory that several owners share, and that is freed only when the last of them lets go."""


class MemoryBudget:
    """A number of bytes, of which ``used`` are reserved."""

    __slots__ = ("bytes_max", "used")

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max
        self.used = 0


class Reservation:
    """A part of a budget, which returns to the budget when nothing refers to this object any more."""

    __slots__ = ("_budget", "size")

    def __init__(self, budget: MemoryBudget) -> None:
        self._budget = budget
        self.size = 0

    def grow(self, size: int) -> bool:
        """Reserves more bytes, or fewer if ``size`` is negative. Returns whether the budget is still kept."""
        self.size += size
        self._budget.used += size
        return self._budget.used <= self._budget.bytes_max

    def __del__(self) -> None:
        self._budget.used -= self.size
