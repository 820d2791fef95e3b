"""Detects from inside a container how it was started: its network mode, volumes, capabilities, and Docker Swarm."""

import os
import re
from pathlib import Path
lazy import subprocess

PROGRAMS = ("consul", "pyconsul")
"""The names under which the image has this program."""

_ANONYMOUS_VOLUME = re.compile(r"/[0-9a-f]{64}/_data$")
_CONTAINER_ID = re.compile(rb"/containers/([0-9a-f]{12})[0-9a-f]{52}/resolv\.conf ")
_TASK_NAME = re.compile(r"name = \S+\.[0-9a-z]{25}\.")
"""The DNS name of a Docker Swarm task, ``SERVICE.SLOT.TASK.NETWORK``, in the output of ``nslookup``."""
_DOCKER_DNS = "127.0.0.11"
_CAP_SETGID, _CAP_SETUID = 6, 7


def has_own_network(proc: Path = Path("/proc"), devices: Path = Path("/sys/class/net")) -> bool:
    """Returns whether the container has its own network namespace instead of the host's. Returns False when in doubt.

    /proc lists the Unix sockets of the network namespace. A host has named sockets, at least its container engine's,
    whereas a new namespace has none. A hardware network device also indicates the host.
    """
    try:
        sockets = (proc / "net/unix").read_bytes().splitlines()[1:]
    except OSError:
        return False
    return not any(len(line.split()) > 7 for line in sockets) and not any(devices.glob("*/device"))


def is_on_chosen_volume(path: str, proc: Path = Path("/proc")) -> bool:
    """Returns whether ``path`` is on a mount that the user requested, not on an anonymous volume or the root mount."""
    rows = (line.split() for line in os.fsdecode((proc / "self/mountinfo").read_bytes()).splitlines())
    sources = {row[4].replace("\\040", " "): row[3] for row in rows}
    real = Path(os.path.realpath(path))
    mount = next((str(each) for each in (real, *real.parents) if str(each) in sources), "/")
    return mount != "/" and not _ANONYMOUS_VOLUME.search(sources[mount])


def is_swarm_task(proc: Path = Path("/proc"), resolvers: Path = Path("/etc/resolv.conf")) -> bool:
    """Returns whether this container is a Docker Swarm task, judging by Docker's embedded DNS server.

    That server resolves the ID of every ordinary container. It resolves a task's ID only while the task is healthy, and
    a reverse lookup then gives a task name. A task that is on no overlay network has no such DNS server, and is not
    detected.
    """
    container = _CONTAINER_ID.search((proc / "self/mountinfo").read_bytes())
    if container is None or _DOCKER_DNS.encode() not in resolvers.read_bytes().split():
        return False
    address = re.search(r"^Name:.*\nAddress: (\S+)", _nslookup(container[1].decode()), re.MULTILINE)
    return address is None or _TASK_NAME.search(_nslookup(address[1])) is not None


def _nslookup(name: str) -> str:
    """Queries Docker's DNS server and returns the output of nslookup, which, unlike libc, ignores /etc/hosts."""
    return subprocess.run(
        ["busybox", "nslookup", name, _DOCKER_DNS], capture_output=True, text=True, check=False
    ).stdout


def may_change_user(proc: Path = Path("/proc")) -> bool:
    """Returns whether this process has CAP_SETUID and CAP_SETGID, which even root lacks after ``--cap-drop ALL``."""
    found = re.search(r"^CapEff:\s*(\w+)", (proc / "self/status").read_text(), re.MULTILINE)
    needed = 1 << _CAP_SETGID | 1 << _CAP_SETUID
    return found is None or int(found[1], 16) & needed == needed
