"""The rows of the matrix: how a server is made sick, and the evidence that it was.

All work from outside the process, so that they are the same for pyconsul and for Consul.
"""

import errno
import http.client
import os
import re
import resource
import subprocess
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from compat.bench.sick_servers.hosts import Host, NotInjected
from compat.bench.sick_servers.links import Direction, damage
from pyconsul.testing.processes import wait_for

CGROUPS = Path("/sys/fs/cgroup")
BALLAST_BYTES = 100_000
BALLAST_TO_FILL = 30
"""More values than fit into what a server has allocated ahead."""
BALLAST_TO_CATCH_UP = 80
CATCH_UP_BYTES_PER_S = 250_000
SLOW_DISK_WRITES_PER_S = 1
CPU_QUOTA_US, CPU_PERIOD_US = 1000, 100_000
NO_EFFECT = "the fault had no effect"

Evidence = Callable[[], str]
"""Called at the end of the fault: tells what it did. Raises NotInjected if it did nothing."""


class Fault(NamedTuple):
    """``inject`` takes a stack whose end heals the server, the server, and the other servers."""

    title: str
    inject: Callable[[ExitStack, Host, Sequence[Host]], Evidence]
    roles: tuple[str, ...] = ("leader", "follower")
    needs_disks: bool = False


def shown(effective: object, evidence: str) -> str:
    if not effective:
        raise NotInjected(f"{NO_EFFECT}: {evidence}")
    return evidence


def no_fault(stack: ExitStack, sick: Host, others: Sequence[Host]) -> Evidence:
    return lambda: "no fault"


def bad_links(
    stack: ExitStack, sick: Host, others: Sequence[Host], inward: dict[str, float], outward: dict[str, float]
) -> Evidence:
    to, away = Direction(**inward), Direction(**outward)
    damage(stack, sick, others, to, away)
    return lambda: shown(
        all(way.lost if way.loss else way.carried for way in (to, away)),
        f"packets to it: {to.carried} carried, {to.lost} lost; from it: {away.carried} carried, {away.lost} lost",
    )


def write_ballast(server: Host, count: int) -> int:
    """Returns how many of the large values were acknowledged. The fault may fail some."""
    written = 0
    for number in range(count):
        try:
            path = f"/v1/kv/ballast/{number}"
            written += server.request("PUT", path, os.urandom(BALLAST_BYTES), timeout_s=2).status == 200
        except OSError, http.client.HTTPException:
            break
    return written


def catching_up(stack: ExitStack, sick: Host, others: Sequence[Host]) -> Evidence:
    damage(stack, sick, others, Direction(bytes_per_s=CATCH_UP_BYTES_PER_S), Direction())
    written = write_ballast(others[0], BALLAST_TO_CATCH_UP)

    def evidence() -> str:
        stats = sick.request("GET", "/v1/agent/self").json()["Stats"]["raft"]
        ahead = others[0].request("GET", "/v1/agent/self").json()["Stats"]["raft"]
        behind = int(ahead["last_log_index"]) - int(stats["last_log_index"])
        return shown(behind > 20, f"{behind} entries behind at the end, after {written} large values")

    return evidence


def fill_disk(stack: ExitStack, sick: Host) -> None:
    filler = sick.disk / "filler"
    stack.callback(filler.unlink)
    with filler.open("wb") as file:
        size, step = 0, 1 << 26
        while step >= 4096:
            try:
                os.posix_fallocate(file.fileno(), size, step)
                size += step
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
                step //= 2


def full_disk_lines(sick: Host) -> int:
    return len(re.findall(r"(?im)^.*(no space left|disk is full)", sick.log()))


def full_disk(stack: ExitStack, sick: Host, others: Sequence[Host]) -> Evidence:
    fill_disk(stack, sick)
    write_ballast(others[0], BALLAST_TO_FILL)
    return lambda: shown(count := full_disk_lines(sick), f"{count} lines of its log say that the disk is full")


def waiting_threads(sick: Host) -> int:
    """How many threads of the process are in uninterruptible sleep."""
    count = 0
    for stat in Path(f"/proc/{sick.pid}/task").glob("*/stat"):
        with suppress(FileNotFoundError, ProcessLookupError):  # the thread has ended
            count += stat.read_text().rpartition(")")[2].split()[0] == "D"
    return count


def hung_disk(stack: ExitStack, sick: Host, others: Sequence[Host]) -> Evidence:
    """A shell thaws the file system when its input ends, also if this process is killed."""
    script = 'fsfreeze --freeze "$0" && echo frozen && { read -r _; fsfreeze --unfreeze "$0"; }'
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    shell = stack.enter_context(subprocess.Popen(["sh", "-c", script, sick.disk], start_new_session=True, **pipes))
    if (said := shell.stdout.readline().decode().strip()) != "frozen":
        raise NotInjected(said)
    return lambda: shown(count := waiting_threads(sick), f"{count} of its threads wait for the frozen file system")


def limit(stack: ExitStack, sick: Host, controller: str, settings: dict[str, str]) -> Path:
    """Moves the process into a new cgroup (version 1) with these settings, and returns its folder."""
    root = CGROUPS / controller
    if not os.access(root / "cgroup.procs", os.W_OK):
        raise NotInjected(f"this machine has no writable cgroup controller {root}")
    group = root / f"pyconsul-sick-{sick.pid}"
    group.mkdir()
    stack.callback(wait_for, "the cgroup is empty", lambda: group.rmdir() is None)
    for name, value in settings.items():
        (group / name).write_text(value)
    (group / "cgroup.procs").write_text(str(sick.pid))
    stack.callback(lambda: sick.running and (root / "cgroup.procs").write_text(str(sick.pid)))
    return group


def slow_disk(stack: ExitStack, sick: Host, others: Sequence[Host]) -> Evidence:
    number = sick.disk.stat().st_dev
    device, setting = f"{os.major(number)}:{os.minor(number)}", "blkio.throttle.write_iops_device"
    group = limit(stack, sick, "blkio", {setting: f"{device} {SLOW_DISK_WRITES_PER_S}"})
    stack.callback((group / setting).write_text, f"{device} 0")
    began = time.monotonic()

    def evidence() -> str:
        found = re.search(rf"{device} Write (\d+)", (group / "blkio.throttle.io_serviced").read_text())
        rate = int(found[1]) / (time.monotonic() - began) if found else 0
        return shown(0 < rate < 2 * SLOW_DISK_WRITES_PER_S, f"{rate:.1f} writes to the device per second")

    return evidence


def starved_cpu(stack: ExitStack, sick: Host, others: Sequence[Host]) -> Evidence:
    group = limit(stack, sick, "cpu", {"cpu.cfs_period_us": str(CPU_PERIOD_US), "cpu.cfs_quota_us": str(CPU_QUOTA_US)})
    stack.callback((group / "cpu.cfs_quota_us").write_text, "-1")

    def evidence() -> str:
        stat = {name: int(value) for name, value in map(str.split, (group / "cpu.stat").read_text().splitlines())}
        throttled, periods = stat["nr_throttled"], stat["nr_periods"]
        return shown(throttled > periods / 4, f"throttled in {throttled} of {periods} periods")

    return evidence


def new_connection_fails(sick: Host) -> str:
    try:
        outcome = f"status {sick.request('GET', '/v1/status/leader', timeout_s=1).status}"
    except (OSError, http.client.HTTPException) as error:
        return f"a request on a new connection: {error!r}"
    return shown(False, f"a request on a new connection: {outcome}")


def paused(stack: ExitStack, sick: Host, others: Sequence[Host]) -> Evidence:
    sick.pause()
    stack.callback(sick.resume)
    return partial(new_connection_fails, sick)


def no_descriptors(stack: ExitStack, sick: Host, others: Sequence[Host]) -> Evidence:
    """What is open stays open."""
    before = resource.prlimit(sick.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(sick.pid, resource.RLIMIT_NOFILE, (3, before[1]))
    stack.callback(lambda: sick.running and resource.prlimit(sick.pid, resource.RLIMIT_NOFILE, before))
    return partial(new_connection_fails, sick)


FAULTS = {
    "none": Fault("no fault", no_fault, roles=("follower",)),
    "cut-off": Fault("cut off from the other servers", partial(bad_links, inward={"loss": 1}, outward={"loss": 1})),
    "deaf": Fault("gets nothing from the other servers", partial(bad_links, inward={"loss": 1}, outward={})),
    "mute": Fault("reaches no other server", partial(bad_links, inward={}, outward={"loss": 1})),
    "loss": Fault("30 % packet loss", partial(bad_links, inward={"loss": 0.3}, outward={"loss": 0.3})),
    "slow-link": Fault("gets all 0.8 s late", partial(bad_links, inward={"delay_s": 0.8}, outward={})),
    "catching-up": Fault("catching up", catching_up, roles=("follower",)),
    "full-disk": Fault("full disk", full_disk, needs_disks=True),
    "hung-disk": Fault("hung disk", hung_disk, needs_disks=True),
    "slow-disk": Fault(f"slow disk: {1 / SLOW_DISK_WRITES_PER_S:g} s for each write", slow_disk, needs_disks=True),
    "paused": Fault("paused process", paused),
    "starved": Fault(f"{100 * CPU_QUOTA_US // CPU_PERIOD_US} % of a CPU", starved_cpu),
    "no-descriptors": Fault("no file descriptors", no_descriptors),
}
ROWS = [f"{name}/{role}" for name, fault in FAULTS.items() for role in fault.roles]
