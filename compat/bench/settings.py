"""What each group of measurements is given, and what it returns."""

Values = dict[str, float]
"""Measured values by row name."""


class Settings:
    """Sizes of a run; ``tiny`` only shows that everything still works."""

    def __init__(self, tiny: bool, seconds: int) -> None:
        self.tiny = tiny
        self.seconds: float = 1 if tiny else seconds
        # A snapshot of a million keys is taken every eight or nine seconds under load: less would see one or none.
        self.growth_seconds: float = 1 if tiny else 20
        self.connections = 8 if tiny else 64
        self.each_keys = 100 if tiny else 20_000
        self.list_keys = 50 if tiny else 1000
        self.watchers = 20 if tiny else 1000
        self.few_watchers = 5 if tiny else 150
        self.many_keys = 200 if tiny else 1_000_000
        self.kills = 1 if tiny else 20
