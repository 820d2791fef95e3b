"""BusyBox-compatible ``adduser``, ``addgroup``, ``deluser`` and ``delgroup`` for the container image.

Debian builds its BusyBox without these commands. Debian's own versions of them take other options, and need Perl. No
account gets a password.
"""

import argparse
import fcntl
import os
import re
import shutil
import sys
from collections.abc import Sequence
from pathlib import Path

from pyconsul_cli.command import CommandError

SYSTEM_IDS, ORDINARY_IDS = range(100, 1000), range(1000, 60000)
ID, GID, HOME = 2, 3, 5
"""The column indexes of UID, GID and home in /etc/passwd. ``ID`` is also the column of the GID in /etc/group."""
MEMBERS = 3


class AccountFile:
    """An editable copy of /etc/passwd or /etc/group, with each line split into columns.

    All methods raise CommandError for invalid input.
    """

    def __init__(self, path: Path, kind: str, columns: int) -> None:
        self._path, self._kind, self._columns = path, kind, columns
        self._lines = [line.split(":") for line in os.fsdecode(path.read_bytes()).splitlines()]

    @property
    def rows(self) -> dict[str, list[str]]:
        """The entries by user or group name. Lines with another number of columns, such as comments, are left out."""
        return {line[0]: line for line in self._lines if len(line) == self._columns}

    def find(self, name: str) -> list[str]:
        if name not in self.rows:
            raise CommandError(f"there is no {self._kind} {name!r} in {self._path}")
        return self.rows[name]

    def add(self, *row: str) -> None:
        if not re.fullmatch(r"\w[\w.@-]*\$?", row[0], re.ASCII):
            raise CommandError(f"{row[0]!r} is no valid name: use letters, digits, '.', '_' and '-'")
        if bad := [column for column in row if ":" in column or not column.isprintable()]:
            raise CommandError(f"{bad[0]!r} must not have a colon or a line break")
        for other in self.rows.values():
            if other[0] == row[0] or other[ID] == row[ID]:
                raise CommandError(f"the {self._kind} {other[0]!r} exists with ID {other[ID]}: choose another")
        self._lines.append(list(row))

    def remove(self, name: str) -> None:
        self._lines.remove(self.find(name))

    def save(self) -> None:
        new = Path(f"{self._path}+")
        new.write_bytes(os.fsencode("".join(f"{':'.join(line)}\n" for line in self._lines)))
        shutil.copymode(self._path, new)
        new.replace(self._path)


def main(words: Sequence[str]) -> int:
    return run(os.path.basename(sys.argv[0]), words, Path("/etc"))


def run(command: str, words: Sequence[str], etc: Path) -> int:
    """Runs an account command, such as ``adduser``, on the files in ``etc``, and returns the exit code.

    The files ``passwd`` and ``group`` are written only if the whole command is valid.
    """
    options = _parse(command, words)
    lock = os.open(etc, os.O_RDONLY)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        users, groups = AccountFile(etc / "passwd", "user", 7), AccountFile(etc / "group", "group", 4)
        if options.group:
            users.find(options.name)
            _set_member(groups.find(options.group), options.name, is_member=command.startswith("add"))
        else:
            COMMANDS[command](options, users, groups)
        groups.save()
        users.save()
    except (CommandError, OSError) as error:
        print(f"{command}: {error}", file=sys.stderr)
        return 1
    finally:
        os.close(lock)
    return 0


def _parse(command: str, words: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(command, add_help=False)
    add = parser.add_argument
    add("name")
    add("group", nargs="?", help="change only whether the user of that name is a member of this group")
    add("--help", action="help")
    if command.startswith("add"):
        add("-S", "--system", action="store_true", help="choose an ID below 1000")
        add(*(("-u", "--uid") if command == "adduser" else ("-g", "--gid")), dest="id", type=int)
    if command == "adduser":
        add("-h", "--home")
        add("-g", "--gecos", default="", help="the full name")
        add("-s", "--shell")
        add("-G", "--ingroup", help="the primary group, which must exist")
        add("-D", "--disabled-password", action="store_true", help="no account has a password here")
        add("-H", "--no-create-home", action="store_true")
        add("-k", "--skel", default="/etc/skel", help="the folder whose files a new home gets")
    if command == "deluser":
        add("--remove-home", action="store_true")
    return parser.parse_intermixed_args(words)


def _choose_id(options: argparse.Namespace, *tables: AccountFile) -> str:
    """Returns the user or group ID from the command line, or else the first ID that is free in all ``tables``.

    The search covers ``SYSTEM_IDS`` with ``--system``, and ``ORDINARY_IDS`` without it.
    """
    if options.id is not None:
        if not 0 <= options.id < 2**32 - 1:
            raise CommandError(f"the ID {options.id} is not between 0 and {2**32 - 2}")
        return str(options.id)
    used = {row[ID] for table in tables for row in table.rows.values()}
    for number in map(str, SYSTEM_IDS if options.system else ORDINARY_IDS):
        if number not in used:
            return number
    raise CommandError("all usual IDs are in use: give one")


def _set_member(group: list[str], user: str, *, is_member: bool) -> None:
    others = [name for name in group[MEMBERS].split(",") if name not in ("", user)]
    group[MEMBERS] = ",".join([*others, user] if is_member else others)


def _add_group(options: argparse.Namespace, _users: AccountFile, groups: AccountFile) -> None:
    groups.add(options.name, "x", _choose_id(options, groups), "")


def _add_user(options: argparse.Namespace, users: AccountFile, groups: AccountFile) -> None:
    if options.ingroup or options.system:
        group = groups.find(options.ingroup or "nogroup")
        uid, gid = _choose_id(options, users), group[ID]
        _set_member(group, options.name, is_member=True)
    else:
        uid = gid = _choose_id(options, users, groups)
        groups.add(options.name, "x", gid, "")
    home = Path(options.home or f"/home/{options.name}")
    shell = options.shell or ("/sbin/nologin" if options.system else "/bin/sh")
    users.add(options.name, "x", uid, gid, options.gecos, str(home), shell)
    if not options.no_create_home:
        _make_home(home, Path(options.skel), int(uid), int(gid))


def _make_home(home: Path, skeleton: Path, uid: int, gid: int) -> None:
    """Creates a home directory with the files of ``skeleton``, and makes the user its owner.

    If the directory exists, only its own owner changes, not that of its contents. A home such as /dev/null or / is left
    alone.
    """
    if not home.exists():
        home.mkdir(parents=True)
        if skeleton.is_dir():
            shutil.copytree(skeleton, home, symlinks=True, dirs_exist_ok=True)
        for path in home.rglob("*"):
            os.lchown(path, uid, gid)
    if home.is_dir() and home != Path("/"):
        os.chown(home, uid, gid)


def _primary_members(group: list[str], users: AccountFile) -> list[str]:
    return [name for name, row in users.rows.items() if row[GID] == group[ID]]


def _delete_group(options: argparse.Namespace, users: AccountFile, groups: AccountFile) -> None:
    if members := _primary_members(groups.find(options.name), users):
        raise CommandError(f"{options.name!r} is the primary group of {members[0]!r}: delete that user first")
    groups.remove(options.name)


def _delete_user(options: argparse.Namespace, users: AccountFile, groups: AccountFile) -> None:
    """Deletes a user, and the group of the same name unless that is another user's primary group."""
    home = Path(users.find(options.name)[HOME])
    users.remove(options.name)
    for name, group in groups.rows.items():
        _set_member(group, options.name, is_member=False)
        if name == options.name and not _primary_members(group, users):
            groups.remove(name)
    if options.remove_home and home.is_absolute() and home.is_dir() and home.resolve() != Path("/"):
        shutil.rmtree(home)


COMMANDS = {"adduser": _add_user, "addgroup": _add_group, "deluser": _delete_user, "delgroup": _delete_group}
