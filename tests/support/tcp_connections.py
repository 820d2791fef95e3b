"""Reads a process's TCP connections from Linux's /proc, for tests that wait until a child process has connected."""

from pathlib import Path

ESTABLISHED = "01"
SOCKET = "socket:["


def connected_to(pid: int, port: int) -> set[str]:
    """Returns the remote IPv4 addresses of a process's established TCP connections to ``port``.

    Raises OSError if the process is gone.
    """
    inodes = _sockets(pid)
    found = set()
    for line in Path(f"/proc/{pid}/net/tcp").read_text().splitlines()[1:]:
        _, _, remote, state, *rest = line.split()
        host, _, remote_port = remote.partition(":")
        if rest[5] in inodes and int(remote_port, 16) == port and state == ESTABLISHED:
            found.add(".".join(str(byte) for byte in reversed(bytes.fromhex(host))))
    return found


def _sockets(pid: int) -> set[str]:
    """Returns the inode numbers of a process's open sockets."""
    inodes = set()
    for link in Path(f"/proc/{pid}/fd").iterdir():
        try:
            target = str(link.readlink())
        except FileNotFoundError:  # The descriptor was closed after the directory was listed.
            continue
        if target.startswith(SOCKET):
            inodes.add(target[len(SOCKET) : -1])
    return inodes
