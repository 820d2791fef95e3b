"""The format that a cluster's data has, and when it changes: whether a downgrade is still possible."""

from typing import Any

import msgspec

from pyconsul.codec.duration import format_seconds
from pyconsul.formats import RELEASES

NEWEST = "newest"
"""The leader knows no newer format."""
DELAY = "delay"
"""The delay of the format's upgrade is running."""
OLDER_SERVERS = "older-servers"
"""A server reads no newer format, or gossip does not know it."""
HISTORY_DISABLED = "history-disabled"
OLDER_LEADER = "older-leader"
"""The leader may take a newer format, but its version does not report when."""

PINNED = (
    "key_history.enabled = false also pins an old data format. So streams and views cannot tell a rebuilt or restored "
    "cluster from the former one, checks have no status history, and a log entry that stops a server is dropped at "
    'its restart. Unless you need the way back, also set format_upgrade_delay = "24h" on all servers'
)
"""What a cluster in the state ``HISTORY_DISABLED`` lacks."""


class FormatStatus(msgspec.Struct, array_like=True, frozen=True):
    """``state``: one of the constants above. ``next_format`` and ``seconds_left`` are set for ``DELAY``."""

    current_format: int
    state: str
    next_format: int = 0
    seconds_left: int = 0

    def serialize(self) -> dict[str, Any]:
        fields = {
            "Format": self.current_format,
            "OldestVersion": RELEASES.get(self.current_format, ""),
            "State": self.state,
        }
        if self.state == DELAY:
            fields |= {"NextFormat": self.next_format, "TimeLeft": format_seconds(self.seconds_left)}
        return fields
