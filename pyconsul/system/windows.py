"""What the clients and the commands do differently on Windows. Agents do not run there."""

import sys
import time
lazy from collections.abc import Iterator

IS_WINDOWS = sys.platform == "win32"
CTRL_C_POLL_SECONDS = 0.2


def partial_timeouts(timeout_s: float | None) -> Iterator[float | None]:
    """Yields the timeouts for one blocking wait: many short ones on Windows, and just ``timeout_s`` elsewhere.

    On Windows, Ctrl-C does not interrupt a wait for a socket, a lock or a process, and is noticed only between waits.
    """
    if not IS_WINDOWS or (timeout_s is not None and timeout_s <= CTRL_C_POLL_SECONDS):
        yield timeout_s
        return
    deadline = time.monotonic() + (timeout_s or float("inf"))
    while (left_seconds := deadline - time.monotonic()) > 0:
        yield min(left_seconds, CTRL_C_POLL_SECONDS)


def needs_unix(subject: str) -> str:
    return f"{subject} needs Linux or macOS: on Windows, run it in WSL or in a container."


class UnavailableServer:
    """``pyconsul.Server`` on Windows: a program can import it, but not create it."""

    def __init__(self, *arguments: object, **settings: object) -> None:
        raise RuntimeError(needs_unix("pyconsul.Server"))


Server = UnavailableServer
