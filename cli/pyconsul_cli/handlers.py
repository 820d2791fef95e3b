"""Commands that ``lock`` and ``watch`` run: by a shell or directly, and what is said about how they end."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from contextlib import suppress

from pyconsul.codec.quote import quote
from pyconsul.system.oserrors import exec_error

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence
    from typing import BinaryIO

    from pyconsul_cli.command import Io

PR_SET_PDEATHSIG = 1
PR_SET_CHILD_SUBREAPER = 36
GRACE_S = 5
POLL_S = 0.02


class StartError(Exception):
    """The program cannot be started; the text is Go's."""


def start(
    words: Sequence[str],
    shell: bool,
    io: Io,
    environ: Mapping[str, str],
    stdin: BinaryIO | int,
    before: Callable[[], None] | None = None,
) -> subprocess.Popen[bytes]:
    """By ``$SHELL -c`` (``/bin/sh``) with the words joined by blanks, or directly. Raises StartError.

    ``before`` runs in the child before the program: what it may do is in ``die_with_us``.
    """
    argv = [environ.get("SHELL") or "/bin/sh", "-c", " ".join(words)] if shell else list(words)
    io.stdout.flush()
    io.stderr.flush()
    try:
        return subprocess.Popen(
            argv, stdin=stdin, stdout=io.stdout, stderr=io.stderr, env=dict(environ), preexec_fn=before
        )
    except FileNotFoundError as error:
        if "/" in argv[0]:
            raise StartError(exec_error(argv[0], error)) from error
        raise StartError(f"exec: {quote(argv[0])}: executable file not found in $PATH") from error
    except OSError as error:
        raise StartError(exec_error(argv[0], error)) from error


def tell(child: subprocess.Popen[bytes], number: int) -> None:
    """Sends it a signal, unless it has become another user's, as under ``sudo``."""
    with suppress(PermissionError):
        child.send_signal(number)


def die_with_us() -> Callable[[], None] | None:
    """Makes a child end when this process is killed: a lock must not outlive its holder in the hands of a child.

    On Linux only. Everything is looked up before the fork; in the child there is one system call, so that locks held by
    other threads do no harm.
    """
    if sys.platform != "linux":
        return None
    import ctypes

    prctl = ctypes.CDLL(None).prctl
    parent = os.getpid()
    number = int(signal.SIGKILL)

    def before() -> None:
        prctl(PR_SET_PDEATHSIG, number, 0, 0, 0)
        if os.getppid() != parent:
            os._exit(1)  # it died before the call

    return before


def end(
    child: subprocess.Popen[bytes], number: int, others: set[int], say: Callable[[str], None] = lambda text: None
) -> int:
    """Ends it, and what a shell leaves behind; returns its exit code.

    ``number``: the signal that we got; it hears of that first. ``others`` are the children that there were before it:
    they are not ours to end.
    """
    if number != signal.SIGTERM:  # which it gets next, and once is enough
        tell(child, number)
    say(f"Terminating child pid {child.pid}")
    _adopt_orphans()
    tell(child, signal.SIGTERM)
    try:
        code = child.wait(GRACE_S)
        say("Child terminated")
    except subprocess.TimeoutExpired:
        say(f"Child did not exit after grace period of {GRACE_S}s")
        say(f"Killing child pid {child.pid}")
        tell(child, signal.SIGKILL)
        code = child.wait()
    _end_orphans(others)
    return code


def _adopt_orphans() -> None:
    """From now on, processes whose parent ends become children of this one, if they come from it. On Linux only."""
    if sys.platform == "linux":
        import ctypes

        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def _end_orphans(spared: set[int]) -> None:
    """Ends all other children and what they leave behind: by SIGTERM, then by SIGKILL."""
    kill_at = time.monotonic() + GRACE_S
    told: set[int] = set()
    with suppress(ChildProcessError):  # there are none any more
        while time.monotonic() < kill_at + GRACE_S:
            if os.waitpid(-1, os.WNOHANG)[0]:
                continue
            left = children() - spared
            if not left:
                break
            killing = time.monotonic() >= kill_at
            for child in left - (set() if killing else told):
                told.add(child)
                with suppress(PermissionError):  # it may run as another user
                    os.kill(child, signal.SIGKILL if killing else signal.SIGTERM)
            time.sleep(POLL_S)


def children() -> set[int]:
    """The children of this process: it may have some from a shell that it took the place of. On Linux only."""
    found: set[int] = set()
    if sys.platform != "linux":
        return found
    for thread in os.listdir("/proc/self/task"):
        with suppress(FileNotFoundError), open(f"/proc/self/task/{thread}/children", encoding="ascii") as file:
            found.update(map(int, file.read().split()))
    return found
