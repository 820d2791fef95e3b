"""Tells whether connecting to the engine's socket would start a stopped engine.

After ``systemctl stop docker``, systemd still listens there. The engine runs if any other process holds the listening
socket, whatever its name. A stopping engine closes it first.
"""

from __future__ import annotations

import os
from contextlib import suppress
from itertools import islice
from pathlib import Path

PROC = Path("/proc")
LISTENING = b"00010000"
DESCRIPTORS_MAX = 4096
"""A listening socket is among the first of a process, and a proxy may have a million."""
MANAGER = (b"systemd", b"(")
"""The process names of systemd, and of its children until they execute a service."""


class ActivatedSocket:
    def __init__(self, path: str) -> None:
        self._path = path
        self._sockets: set[str] = set()
        self._others: set[str] = set()
        """The processes that do not hold it. A descriptor is inherited at birth, so they need not be read again."""

    def is_dormant(self) -> bool:
        """Whether only systemd holds the socket. False if that cannot be seen, as without root. It blocks."""
        sockets = self._listening()
        if not sockets:
            return False
        processes = {name for name in os.listdir(PROC) if name.isdigit()}  # noqa: PTH208 (names are wanted, not paths)
        self._others = self._others & processes if sockets == self._sockets else set()
        self._sockets, is_held = sockets, False
        for process in sorted(processes - self._others, key=int):
            name = _name_if_holding(process, sockets)
            if name is None:
                self._others.add(process)
            elif name.startswith(MANAGER):
                is_held = True
            else:
                return False
        return is_held

    def _listening(self) -> set[str]:
        """The sockets at the path, as the links in /proc/PID/fd name them."""
        wanted = os.path.realpath(self._path)
        try:
            rows = [line.split(maxsplit=7) for line in (PROC / "net/unix").read_bytes().splitlines()]
        except OSError:
            return set()
        bound = [(row[6], os.fsdecode(row[7])) for row in rows if row[3:4] == [LISTENING] and len(row) == 8]
        return {
            f"socket:[{int(inode)}]" for inode, path in bound if path[0] == "/" and os.path.realpath(path) == wanted
        }


def _name_if_holding(process: str, sockets: set[str]) -> bytes | None:
    """None also if it has ended, or is another user's."""
    with suppress(OSError), os.scandir(PROC / process / "fd") as descriptors:
        for descriptor in islice(descriptors, DESCRIPTORS_MAX):
            with suppress(FileNotFoundError):  # closed meanwhile
                if os.readlink(descriptor) in sockets:  # noqa: PTH115 (no path)
                    return (PROC / process / "comm").read_bytes()
    return None
