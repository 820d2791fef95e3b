"""What a container can find out about how it was started."""

from __future__ import annotations

import os
import re
from pathlib import Path

PROGRAMS = ("consul", "pyconsul")
"""The names under which the image has this program."""

_ANONYMOUS_VOLUME = re.compile(r"/[0-9a-f]{64}/_data$")
_CONTAINER_ID = re.compile(rb"/containers/([0-9a-f]{12})[0-9a-f]{52}/resolv\.conf ")
_TASK_NAME = re.compile(r"name = \S+\.[0-9a-z]{25}\.")
"""``SERVICE.SLOT.TASK.NETWORK``, as ``nslookup`` prints it."""
_DOCKER_DNS = "127.0.0.11"
_CAP_SETGID, _CAP_SETUID = 6, 7


def has_own_network(proc: Path = Path("/proc"), devices: Path = Path("/sys/class/net")) -> bool:
    """False for the host's network, and when in doubt.

    A network namespace lists its Unix sockets. A host has named ones, at least its engine's, and a new namespace none.
    """
    try:
        sockets = (proc / "net/unix").read_bytes().splitlines()[1:]
    except OSError:
        return False
    return not any(len(line.split()) > 7 for line in sockets) and not any(devices.glob("*/device"))


def is_on_chosen_volume(path: str, proc: Path = Path("/proc")) -> bool:
    """Whether it is on a mount that somebody has asked for, and not on a volume that the engine made for the image."""
    rows = (line.split() for line in os.fsdecode((proc / "self/mountinfo").read_bytes()).splitlines())
    sources = {row[4].replace("\\040", " "): row[3] for row in rows}
    real = Path(os.path.realpath(path))
    mount = next((str(each) for each in (real, *real.parents) if str(each) in sources), "/")
    return mount != "/" and not _ANONYMOUS_VOLUME.search(sources[mount])


def is_swarm_task(proc: Path = Path("/proc"), resolvers: Path = Path("/etc/resolv.conf")) -> bool:
    """Docker's DNS knows every container by its ID, but a task of Swarm only while it is healthy, and by a task's name.

    False for a task that is on no overlay network, which has no such DNS.
    """
    container = _CONTAINER_ID.search((proc / "self/mountinfo").read_bytes())
    if container is None or _DOCKER_DNS.encode() not in resolvers.read_bytes().split():
        return False
    address = re.search(r"^Name:.*\nAddress: (\S+)", _nslookup(container[1].decode()), re.MULTILINE)
    return address is None or _TASK_NAME.search(_nslookup(address[1])) is not None


def _nslookup(name: str) -> str:
    """Unlike the C library, it does not answer from /etc/hosts."""
    import subprocess

    return subprocess.run(
        ["busybox", "nslookup", name, _DOCKER_DNS], capture_output=True, text=True, check=False
    ).stdout


def may_change_user(proc: Path = Path("/proc")) -> bool:
    """Root may not after ``--cap-drop ALL``."""
    found = re.search(r"^CapEff:\s*(\w+)", (proc / "self/status").read_text(), re.MULTILINE)
    needed = 1 << _CAP_SETGID | 1 << _CAP_SETUID
    return found is None or int(found[1], 16) & needed == needed
