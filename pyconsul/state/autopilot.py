"""Autopilot's replicated configuration."""

from collections.abc import Sequence

from pyconsul.model.autopilot import AutopilotConfig
from pyconsul.state.watch import Watches


class AutopilotTable:
    """The single-row table of the autopilot configuration. While ``config`` is None, the defaults apply."""

    row_type = AutopilotConfig

    def __init__(self, watches: Watches) -> None:
        self.config: AutopilotConfig | None = None
        self._watches = watches

    def set(self, index: int, config: dict[str, bool | int | str], cas_index: int) -> bool:
        """Replaces the configuration by check-and-set, and returns whether ``cas_index`` matched.

        A ``cas_index`` of -1 always matches, and 0 matches if there is no configuration yet.
        """
        old = self.config
        if cas_index >= 0 and (0 if old is None else old.modify_index) != cas_index:
            return False
        self.config = AutopilotConfig(config, index if old is None else old.create_index, index)
        self._watches.touch("table", "autopilot")
        return True

    def freeze(self) -> Sequence[AutopilotConfig]:
        return [] if self.config is None else [self.config]

    def load(self, rows: Sequence[AutopilotConfig]) -> None:
        self.config = rows[0] if rows else None

    extend = load
