"""Detects whether connecting to Docker's socket would start a stopped engine through systemd's socket activation.

After ``systemctl stop docker``, systemd still listens on the socket. The engine counts as running if any other process,
whatever its name, holds the listening socket. A stopping engine closes the socket first.
"""

import os
from contextlib import suppress
from itertools import islice
from pathlib import Path

PROC = Path("/proc")
LISTENING = b"00010000"
DESCRIPTORS_MAX = 4096
"""How many file descriptors are examined per process.

A listening socket is among a process's first descriptors, whereas a proxy may have a million in total.
"""
MANAGER = (b"systemd", b"(")
"""The process names of systemd, and of its children until they execute a service."""


class ActivatedSocket:
    def __init__(self, path: str) -> None:
        self._path = path
        self._sockets: set[str] = set()
        self._others: set[str] = set()
        """The PIDs that do not hold the socket.

        They need no second look, as a process inherits the socket when it starts.
        """

    def is_dormant(self) -> bool:
        """Returns whether only systemd holds the listening socket, which means that the Docker Engine is stopped.

        Returns False if that cannot be determined, for example without root. The call blocks.
        """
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
        """Returns the sockets that listen at the path, in the ``socket:[INODE]`` form of the links in /proc/PID/fd."""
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
    """Returns the name of the process with this PID if it holds one of the sockets, and otherwise None.

    The result is also None if the process has exited, or cannot be inspected because it belongs to another user.
    """
    with suppress(OSError), os.scandir(PROC / process / "fd") as descriptors:
        for descriptor in islice(descriptors, DESCRIPTORS_MAX):
            with suppress(FileNotFoundError):  # The process may have closed the descriptor meanwhile.
                if os.readlink(descriptor) in sockets:  # noqa: PTH115 (no path)
                    return (PROC / process / "comm").read_bytes()
    return None
