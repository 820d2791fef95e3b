"""The format number: the version of stored data and of messages between agents.

Every release writes one format, ``FORMAT``, and reads all up to it. Before writing to the Raft log or to a connection,
an agent has to know which format its peers read:

- ``format_of(member.tags)`` is the number that a member advertises by gossip; for servers, ``ServerInfo.format``.
- It is None for releases before 0.2.0, which advertise none. ``net/format_probe.py`` queries such a server. A client
  agent is recognised by the layout of its messages.
- A larger number than ``FORMAT`` is a newer release. It reads what this one writes.

The first change after a release gets a new number here, and ``RELEASES`` the version that it will ship in. All changes
until the next release share it. Whatever is new is declared with that number: commands and records in
``state/fsm/since.py``. It is sent only to peers that advertise at least that number. Design: docs/design/formats.md.
"""

from __future__ import annotations

from collections.abc import Mapping

from pyconsul.version import VERSION

FORMAT_1 = 1
"""0.1.0 as of commit e6af4c5."""

FORMAT_2 = 2
"""0.1.0 as of commit cd6912d."""

FORMAT_3 = 3
"""0.2.0."""

FORMAT_4 = 4
"""0.3.0. Older servers ignore the settings and the cache requests that client agents send from this format on."""

FORMAT_5 = 5
# 0.4.0. Besides the features in docs/design/formats.md, it has these changes:
# - Changes of a key are not coalesced across a clock that was set back.
# - A token or role that has the same link twice can be changed.
# - Autopilot's state has each server's health, and the format of the data.
# - Gossip tags advertise that an agent cannot sync, and some of its settings (server/tags.py).
# Older versions ignore the new files in raft/ and checks/owners/, and are not asked to verify or to measure their load.

FORMAT_6 = 6
"""0.5.0. Servers tell each other of a dispute; older versions ignore its files in raft/. Docker plugins know the MTU
option.
"""

FORMAT_7 = 7
"""0.6.0. Servers tell each other their lineage (server/lineage.py), and their leader the size of a restore. Older
versions ignore the file last-run.json.
"""

FORMAT_8 = 8
"""0.7.0. A leader tells its followers of a recovery that has left them out (server/recovery_watch.py). Older versions
ignore the file raft/superseded.
"""

FORMAT = 8
"""What this version writes, and the newest that it reads."""

LOG_FORMAT = FORMAT_5
"""The newest format that has changed the log or snapshots. Leaders take the data no further."""

RELEASES = {
    FORMAT_1: "0.1.0",
    FORMAT_2: "0.1.0",
    FORMAT_3: "0.2.0",
    FORMAT_4: "0.3.0",
    FORMAT_5: "0.4.0",
    FORMAT_6: "0.5.0",
    FORMAT_7: "0.6.0",
    FORMAT_8: "0.7.0",
}
"""The first release with each format."""

FORMAT_TAG = "format"
"""Gossip tag."""

RELEASE_TAG = "pyconsul"
"""Gossip tag: pyconsul's own version. For people only; what a member can read follows from its format."""


def own_tags() -> dict[str, str]:
    """The version tags that every agent advertises by gossip."""
    return {FORMAT_TAG: str(FORMAT), RELEASE_TAG: VERSION}


def format_of(tags: Mapping[str, str]) -> int | None:
    """The format that a member with these gossip tags reads and writes. None: ``FORMAT_1`` or ``FORMAT_2``."""
    stated = tags.get(FORMAT_TAG, "")
    return int(stated) if stated.isascii() and stated.isdigit() else None
