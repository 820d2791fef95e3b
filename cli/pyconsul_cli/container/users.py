"""Drops root privileges and executes a program as another user, for the entry point and the ``su-exec`` command."""

import errno
import grp
import os
import pwd
import signal
import sys
from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple
lazy import ctypes

from pyconsul.system.oserrors import errno_text
from pyconsul_cli.command import CommandError

NOT_EXECUTABLE, NOT_FOUND = 126, 127

_CAP_NET_BIND_SERVICE = 10
_CAPABILITY_VERSION_3 = 0x20080522
_PR_SET_KEEPCAPS, _PR_CAP_AMBIENT, _PR_CAP_AMBIENT_RAISE = 8, 47, 2


class User(NamedTuple):
    uid: int
    gid: int
    groups: tuple[int, ...]
    home: str


def find_user(name: str, group: str = "") -> User:
    """Looks up a user, and optionally a group, by name or numeric ID.

    A numeric ID needs no entry in /etc/passwd or /etc/group. Raises CommandError for an unknown name.
    """
    name = name or str(os.getuid())
    entry = None
    with suppress(KeyError):
        entry = pwd.getpwuid(int(name)) if name.isdecimal() else pwd.getpwnam(name)
    if entry is None and not name.isdecimal():
        raise CommandError(f"there is no user {name!r} in /etc/passwd: give a number")
    uid, home = (entry.pw_uid, entry.pw_dir) if entry else (int(name), "/")
    if entry and not group:
        return User(uid, entry.pw_gid, tuple(os.getgrouplist(entry.pw_name, entry.pw_gid)), home)
    try:
        gid = int(group or os.getgid()) if not group or group.isdecimal() else grp.getgrnam(group).gr_gid
    except KeyError:
        raise CommandError(f"there is no group {group!r} in /etc/group: give a number") from None
    return User(uid, gid, (gid,), home)


def become(user: User, *, low_ports: bool = False) -> None:
    """Switches this process to the user's UID and groups, and sets HOME.

    With ``low_ports``, the programs that it executes may still listen on ports below 1024. Raises OSError on failure.
    """
    if low_ports:
        _libc("prctl", _PR_SET_KEEPCAPS, 1, 0, 0, 0)
    os.setgroups(user.groups)
    os.setgid(user.gid)
    os.setuid(user.uid)
    os.environ["HOME"] = user.home
    if low_ports:
        _keep_only(_CAP_NET_BIND_SERVICE)


def _keep_only(capability: int) -> None:
    """Drops all Linux capabilities but one, and makes that one ambient so that it survives ``exec``.

    Setting it as a file capability would need a writable root file system, and make the loader ignore RPATH.
    """
    header, sets = (ctypes.c_uint32 * 2)(_CAPABILITY_VERSION_3, 0), (ctypes.c_uint32 * 6)(*[1 << capability] * 3)
    _libc("capset", ctypes.addressof(header), ctypes.addressof(sets))
    _libc("prctl", _PR_CAP_AMBIENT, _PR_CAP_AMBIENT_RAISE, capability, 0, 0)


def _libc(function: str, *arguments: int) -> None:
    if getattr(ctypes.CDLL(None, use_errno=True), function)(*map(ctypes.c_ulong, arguments)) != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def execute(command: Sequence[str]) -> int:
    """Replaces this process with ``command``. If that fails, returns the exit code that a shell would: 126 or 127."""
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores these signals, and the program would inherit that.
        signal.signal(number, signal.SIG_DFL)
    try:
        try:
            os.execvp(command[0], list(command))
        except OSError as error:
            if error.errno != errno.ENOEXEC:
                raise
            os.execv("/bin/sh", ["sh", "-c", 'exec "$@"', "sh", *command])  # The shell runs a script without a #! line.
    except OSError as error:
        print(f"{command[0]}: {errno_text(error)}", file=sys.stderr)
        return NOT_FOUND if isinstance(error, FileNotFoundError) else NOT_EXECUTABLE


def su_exec(words: Sequence[str]) -> int:
    if len(words) < 2:
        print("Usage: su-exec USER[:GROUP] COMMAND [ARGUMENT...]", file=sys.stderr)
        return 1
    name, _, group = words[0].partition(":")
    try:
        become(find_user(name, group))
    except (CommandError, OSError) as error:
        print(f"su-exec: cannot become {words[0]}: {error}", file=sys.stderr)
        return 1
    return execute(words[1:])
