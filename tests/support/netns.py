"""Three hosts in one machine: network namespaces with the tutorial's addresses, joined by a bridge.

The bridge lives in a namespace of its own, so that nothing of the machine's own network is touched.
"""

import os
import re
import signal
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path

ADDRESSES = ("192.168.10.80", "192.168.10.81", "192.168.10.82")
RUNS = count(1)


def run_ip(*arguments: str) -> str:
    """``ip ARGUMENTS``. Raises OSError with what it said when it fails."""
    done = subprocess.run(["ip", *arguments], capture_output=True, text=True, timeout=20, check=False)
    if done.returncode != 0:
        raise OSError(f"ip {' '.join(arguments)}: {done.stderr.strip() or done.returncode}")
    return done.stdout


def reason_against(*links: str) -> str | None:
    """Why namespaces, with bridges and other kinds of links, cannot be used here; None when they can."""
    if os.geteuid() != 0:
        return "network namespaces need root"
    probe = f"pycprobe{os.getpid()}"
    try:
        run_ip("netns", "add", probe)
        for number, link in enumerate(("bridge", *links)):
            run_ip("-n", probe, "link", "add", f"probe{number}", "type", *link.split())
        run_ip("netns", "exec", probe, "true")
    except (OSError, subprocess.SubprocessError) as error:
        return f"network namespaces are not allowed here: {error}"
    finally:
        with suppress(OSError, subprocess.SubprocessError):
            run_ip("netns", "del", probe)
    return None


def in_namespace(name: str) -> Sequence[str]:
    """What stands before a command to run it on that host; ``ip netns exec`` would hide /sys/fs/cgroup from it."""
    return ("nsenter", f"--net=/run/netns/{name}", "--")


def remove_abandoned() -> None:
    """Ends and removes what test runs left that were killed."""
    for name, process in re.findall(r"^(pyc(\d+)x\w+)", run_ip("netns", "list"), re.MULTILINE):
        if not Path("/proc", process).exists():
            with suppress(OSError):  # another run may have been faster
                for left in run_ip("netns", "pids", name).split():
                    os.kill(int(left), signal.SIGKILL)
                run_ip("netns", "del", name)


@contextmanager
def three_hosts() -> Iterator[list[str]]:
    """Names of three namespaces with ADDRESSES. They are removed at the end, whatever happened."""
    remove_abandoned()
    run = f"{os.getpid()}x{next(RUNS)}"
    switch = f"pyc{run}sw"
    hosts = [f"pyc{run}h{number}" for number in (1, 2, 3)]
    try:
        run_ip("netns", "add", switch)
        run_ip("-n", switch, "link", "add", "br0", "type", "bridge")
        run_ip("-n", switch, "link", "set", "br0", "up")
        for number, (host, address) in enumerate(zip(hosts, ADDRESSES, strict=True), 1):
            run_ip("netns", "add", host)
            run_ip("-n", switch, "link", "add", f"port{number}", "type", "veth", "peer", "name", "ens33", "netns", host)
            run_ip("-n", switch, "link", "set", f"port{number}", "master", "br0", "up")
            run_ip("-n", host, "address", "add", f"{address}/24", "dev", "ens33")
            run_ip("-n", host, "link", "set", "lo", "up")
            run_ip("-n", host, "link", "set", "ens33", "up")
        yield hosts
    finally:
        for name in [*hosts, switch]:
            with suppress(OSError, subprocess.SubprocessError):
                run_ip("netns", "del", name)
