"""The image's health check: what ``pyconsul ready`` asks, at the address where the container's agent listens.

Where there is nothing to ask, it passes: an engine acts on "unhealthy", and that would hit containers that work.

Reading the agent's configuration costs several times as much as asking it. So the result is cached for as long as the
agent's process lives, and this module imports little.
"""

from __future__ import annotations

import os
import sys

from pyconsul.client.http.client import Client
from pyconsul.client.http.environment import resolve
from pyconsul.client.http.errors import ClientError, StatusError
from pyconsul_cli.container import IN_MEMORY, READY

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

TIMEOUT_SECONDS = 2.0

PID, STARTED, NOT_CHECKED = "pid", "started", "not_checked"
"""The keys of a target, beside the variables with which a command reaches the agent."""
_START_TIME = 19
"""The index of ``starttime`` among the fields behind the name in ``/proc/PID/stat``."""


def main(_words: Sequence[str]) -> int:
    # The containers of a pod share this folder, but not their mount namespaces.
    cache = f"{IN_MEMORY}/.pyconsul-health-{os.stat('/proc/self/ns/mnt').st_ino}-{os.geteuid()}"
    if target := load_target(cache):
        try:
            return _check(target)
        except ClientError:  # the address may be outdated, so the configuration decides
            pass
    return _check_by_configuration(cache)


def _check_by_configuration(cache: str) -> int:
    from pyconsul_cli.container import running_agent

    running = dict(running_agent.command_lines())
    if running_agent.is_starting(running):
        print("Not ready: the container is starting")
        return 1
    try:
        pid, config = running_agent.configuration(running)
    except running_agent.NothingToAsk as reason:
        return _not_checked(str(reason))
    try:
        target = running_agent.client_settings(config)
    except running_agent.NothingToAsk as reason:
        target = {NOT_CHECKED: str(reason)}
    save_target(cache, pid, target)
    try:
        return _check(target)
    except ClientError as error:
        return _not_ready(str(error))


def _check(target: Mapping[str, str]) -> int:
    """Returns the exit code. Raises ClientError unless the agent says whether it is ready."""
    if NOT_CHECKED in target:
        return _not_checked(target[NOT_CHECKED])
    with Client(resolve(target, {})) as client:
        client.timeout_s = TIMEOUT_SECONDS
        try:
            client.get(READY)
        except StatusError as error:
            if error.code != 503:
                raise
            return _not_ready(error.body.decode(errors="replace").strip())
    print("Ready")
    return 0


def _not_checked(reason: str) -> int:
    print(f"Not checked: {reason}")
    return 0


def _not_ready(reason: str) -> int:
    from pyconsul_cli.container.surroundings import is_swarm_task

    print(f"Not ready: {reason}", file=sys.stderr)
    if is_swarm_task():
        return _not_checked("Docker Swarm would hide the container from the other agents, and then end it")
    return 1


def load_target(cache: str) -> dict[str, str]:
    """Empty unless this user has written the file, for a process that still runs."""
    try:
        with open(os.open(cache, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
            if os.fstat(file.fileno()).st_uid != os.geteuid():
                return {}
            target = dict(entry.split("=", 1) for entry in os.fsdecode(file.read()).split("\0"))
        return target if target.pop(STARTED) == _start_time(int(target.pop(PID))) else {}
    except (OSError, ValueError, KeyError):
        return {}


def save_target(cache: str, pid: int, target: Mapping[str, str]) -> None:
    """Does nothing where the file cannot be written: the check works without it."""
    from contextlib import suppress

    with suppress(OSError):
        entries = {**target, PID: pid, STARTED: _start_time(pid)}  # last, so that half a file is not valid
        with suppress(FileNotFoundError):
            os.unlink(cache)
        with open(os.open(cache, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
            file.write(os.fsencode("\0".join(f"{name}={value}" for name, value in entries.items())))


def _start_time(pid: int) -> str:
    """Tells the process from a later one with its ID. Raises OSError."""
    with open(f"/proc/{pid}/stat", "rb") as file:
        return file.read().rpartition(b")")[2].split()[_START_TIME].decode()
