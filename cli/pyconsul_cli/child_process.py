"""Starts and terminates the child processes of ``lock`` and ``watch``."""

import os
import signal
import subprocess
import sys
import time
from contextlib import suppress
lazy import ctypes
lazy from collections.abc import Callable, Mapping, Sequence
lazy from typing import Any, BinaryIO

from pyconsul.codec.quote import quote
from pyconsul.system.oserrors import exec_error
from pyconsul.system.shell import shell_of, shell_warning
lazy from pyconsul_cli.command import Io

if sys.platform == "win32":
    from pyconsul_cli.windows_job import JobProcess


PR_SET_PDEATHSIG = 1
PR_SET_CHILD_SUBREAPER = 36
GRACE_SECONDS = 5
POLL_SECONDS = 0.02


class ChildStartError(Exception):
    """The child process cannot be started. The message follows the wording of Go's errors."""


def start(
    words: Sequence[str],
    shell: bool,
    io: Io,
    environ: Mapping[str, str],
    stdin: BinaryIO | int,
    before: Callable[[], None] | None = None,
) -> subprocess.Popen[bytes]:
    """Starts the command line ``words`` as a child process, directly or through a shell.

    With ``shell``, the words are joined by spaces and passed to ``$SHELL -c`` (by default ``/bin/sh``), or to ``cmd``
    on Windows. A warning goes to stderr if ``$SHELL`` is a program that does not run commands.

    ``before`` is the ``preexec_fn``; see ``die_with_parent`` for what it may do. The child inherits the file
    descriptors that this process inherited, but none that it opened, since Python closes those on exec.

    Raises ChildStartError if the program cannot be started.
    """
    argv = [shell_of(environ), "-c", " ".join(words)] if shell else list(words)
    if shell and sys.platform != "win32" and (warning := shell_warning(environ)):
        io.stderr.write(os.fsencode(f"Warning: {warning}\n"))
    io.stdout.flush()
    io.stderr.flush()
    options: dict[str, Any] = {"stdin": stdin, "stdout": io.stdout, "stderr": io.stderr, "env": dict(environ)}
    try:
        if sys.platform == "win32":
            return JobProcess(argv[-1] if shell else argv, shell=shell, **options)
        return subprocess.Popen(argv, close_fds=False, preexec_fn=before, **options)
    except FileNotFoundError as error:
        if "/" in argv[0]:
            raise ChildStartError(exec_error(argv[0], error)) from error
        raise ChildStartError(f"exec: {quote(argv[0])}: executable file not found in $PATH") from error
    except OSError as error:
        raise ChildStartError(exec_error(argv[0], error)) from error


def send_signal(child: subprocess.Popen[bytes], number: int) -> None:
    """Sends a signal to the child. Does nothing if that is not permitted, as for a child under ``sudo``."""
    with suppress(PermissionError):
        child.send_signal(number)


def die_with_parent() -> Callable[[], None] | None:
    """Returns a ``preexec_fn`` that has the child killed when this process dies, or None outside Linux.

    This keeps the child of ``pyconsul lock`` from running on without the lock. Everything is looked up before the fork,
    and the child only makes system calls, so mutexes held by other threads do no harm.
    """
    if sys.platform != "linux":
        return None
    prctl = ctypes.CDLL(None).prctl
    parent = os.getpid()
    number = int(signal.SIGKILL)

    def before() -> None:
        prctl(PR_SET_PDEATHSIG, number, 0, 0, 0)
        if os.getppid() != parent:
            os._exit(1)  # The parent died before prctl took effect.

    return before


def terminate(
    child: subprocess.Popen[bytes], number: int, others: set[int], log: Callable[[str], None] = lambda text: None
) -> int:
    """Terminates the child and its orphaned descendants, and returns the child's exit code.

    ``number`` is the signal that this process received; it is forwarded first. ``others`` holds the PIDs of children
    that existed before ``child`` was started. They are left alone.

    On Windows, nothing is forwarded, and the child's job object is ended. On other systems than Linux and Windows,
    orphans are not found, and keep running.
    """
    log(f"Terminating child pid {child.pid}")
    if sys.platform == "win32" and isinstance(child, JobProcess):
        return child.end(GRACE_SECONDS if number == signal.SIGINT else 0)  # the console sends Ctrl-C to the child, too
    if number != signal.SIGTERM:  # SIGTERM is sent below in any case.
        send_signal(child, number)
    _adopt_orphans()
    send_signal(child, signal.SIGTERM)
    try:
        code = child.wait(GRACE_SECONDS)
        log("Child terminated")
    except subprocess.TimeoutExpired:
        log(f"Child did not exit after grace period of {GRACE_SECONDS}s")
        log(f"Killing child pid {child.pid}")
        send_signal(child, signal.SIGKILL)
        code = child.wait()
    _terminate_orphans(others)
    return code


def _adopt_orphans() -> None:
    """Makes this process a subreaper, so that orphaned descendants become its children. On Linux only."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def _terminate_orphans(spared: set[int]) -> None:
    """Terminates all children but ``spared``, and their descendants: by SIGTERM, then by SIGKILL."""
    kill_at = time.monotonic() + GRACE_SECONDS
    signalled: set[int] = set()
    with suppress(ChildProcessError):  # no children are left
        while time.monotonic() < kill_at + GRACE_SECONDS:
            if os.waitpid(-1, os.WNOHANG)[0]:
                continue
            left = children() - spared
            if not left:
                break
            killing = time.monotonic() >= kill_at
            for child in left - (set() if killing else signalled):
                signalled.add(child)
                with suppress(PermissionError):  # The orphan may run as another user.
                    os.kill(child, signal.SIGKILL if killing else signal.SIGTERM)
            time.sleep(POLL_SECONDS)


def children() -> set[int]:
    """Returns the PIDs of this process's children on Linux, and an empty set elsewhere.

    If a shell started this program with ``exec``, the shell's children are among them.
    """
    found: set[int] = set()
    if sys.platform != "linux":
        return found
    for thread in os.listdir("/proc/self/task"):
        with suppress(FileNotFoundError), open(f"/proc/self/task/{thread}/children", encoding="ascii") as file:
            found.update(map(int, file.read().split()))
    return found
