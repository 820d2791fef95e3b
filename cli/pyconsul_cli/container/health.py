"""The container image's health check, which finds the container's agent and asks it the same as ``pyconsul ready``.

The check fails while the container is starting, and if the agent is not ready or does not respond. It passes if the
container runs no agent, or if the agent's configuration is unreadable or leaves no way to ask: container engines act on
the status "unhealthy", which would harm containers that work. In a Docker Swarm task, an agent that is not ready or
does not respond passes too.

Loading the agent's configuration costs several times as much as the request. So the connection settings, called the
target, are cached for as long as the agent's process lives, and this module imports little.
"""

import os
import sys
lazy from collections.abc import Mapping, Sequence
lazy from contextlib import suppress

from pyconsul.client.http.client import Client
from pyconsul.client.http.environment import resolve
from pyconsul.client.http.errors import ClientError, StatusError
from pyconsul_cli.container import IN_MEMORY, READY
lazy from pyconsul_cli.container import running_agent
lazy from pyconsul_cli.container.surroundings import is_swarm_task

TIMEOUT_SECONDS = 2.0

PID, STARTED, NOT_CHECKED = "pid", "started", "not_checked"
"""The keys that the cache file has besides the CONSUL_* variables for connecting to the agent."""
_START_TIME = 19
"""The index of ``starttime`` among the fields behind the name in ``/proc/PID/stat``."""


def main(_words: Sequence[str]) -> int:
    # The containers of a pod share /dev/shm, so the cache file's name includes this container's mount namespace.
    cache = f"{IN_MEMORY}/.pyconsul-health-{os.stat('/proc/self/ns/mnt').st_ino}-{os.geteuid()}"
    if target := load_target(cache):
        try:
            return _check(target)
        except ClientError:  # The cached address may be outdated, so read the configuration again.
            pass
    return _check_by_configuration(cache)


def _check_by_configuration(cache: str) -> int:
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
    """Asks the agent whether it is ready, prints the result, and returns the exit code.

    Raises ClientError if the agent is unreachable, or its response says neither "ready" nor "not ready".
    """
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
    print(f"Not ready: {reason}", file=sys.stderr)
    if is_swarm_task():
        return _not_checked("Docker Swarm would hide the container from the other agents, and then end it")
    return 1


def load_target(cache: str) -> dict[str, str]:
    """Returns the cached settings for connecting to the agent.

    The result is empty unless the current user wrote the cache file, for an agent process that is still running.
    """
    try:
        with open(os.open(cache, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
            if os.fstat(file.fileno()).st_uid != os.geteuid():
                return {}
            target = dict(entry.split("=", 1) for entry in os.fsdecode(file.read()).split("\0"))
        return target if target.pop(STARTED) == _start_time(int(target.pop(PID))) else {}
    except OSError, ValueError, KeyError:
        return {}


def save_target(cache: str, pid: int, target: Mapping[str, str]) -> None:
    """Caches the settings for connecting to the agent with this PID. Ignores errors, since the cache is optional."""
    with suppress(OSError):
        # The PID and the start time come last, so that a partly written file is invalid.
        entries = {**target, PID: pid, STARTED: _start_time(pid)}
        with suppress(FileNotFoundError):
            os.unlink(cache)
        with open(os.open(cache, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
            file.write(os.fsencode("\0".join(f"{name}={value}" for name, value in entries.items())))


def _start_time(pid: int) -> str:
    """Returns a process's start time, which distinguishes it from a later process with the same PID. Raises OSError."""
    with open(f"/proc/{pid}/stat", "rb") as file:
        return file.read().rpartition(b")")[2].split()[_START_TIME].decode()
