"""The end of ``docker-entrypoint.sh``: completes the command, prepares its folders, gives up root, and runs it."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from pyconsul.codec.go_flags import FlagError
from pyconsul.config.flags import AGENT_FLAGS
from pyconsul.config.interfaces import host_interfaces
from pyconsul.config.sources import from_command_line
from pyconsul.errors import ConfigError
from pyconsul.system.oserrors import errno_text
from pyconsul_cli.command import CommandError
from pyconsul_cli.container import IN_MEMORY, bitnami, surroundings
from pyconsul_cli.container.users import User, become, execute, find_user
from pyconsul_cli.registry import COMMANDS, GROUPS

DATA_DIR, CONFIG_DIR = "/consul/data", "/consul/config"
OLD_DATA_DIR, OLD_UID = "/data", 8500
"""The volume and the user of pyconsul's images before 0.3.0."""
LOCAL_FILE = "local.json"
SHELL_VARIABLES = {b"IFS", b"LINENO", b"OLDPWD", b"OPTIND", b"PPID", b"PWD", b"RANDOM", b"SHLVL", b"_"}
"""Those that ``sh`` sets by itself."""


def main(words: Sequence[str]) -> int:
    """The first word is the path of the script."""
    _undo_shell(words[0])
    try:
        command = _prepare(words[1:], os.environ)
    except CommandError as error:
        _say(str(error))
        return 1
    return execute(command)


def _undo_shell(script: str) -> None:
    """Restores what the script's shell has done to the environment by itself, but not what its steps have done.

    It drops variables with a dot or a dash, and sets its own. The ``dumb-init`` of the ``#!`` line has the original.
    """
    parent = Path("/proc", str(os.getppid()))
    try:
        if (parent / "cmdline").read_bytes().split(b"\0")[:3:2] != [b"/usr/bin/dumb-init", os.fsencode(script)]:
            return
        entries = [entry.partition(b"=") for entry in (parent / "environ").read_bytes().split(b"\0")]
    except OSError:  # the script was given to a shell that is the first process, or a step has changed the user
        return
    for name in SHELL_VARIABLES:
        os.environb.pop(name, None)
    for name, equals, value in entries:
        if name and equals and (name in SHELL_VARIABLES or not re.fullmatch(rb"[A-Za-z_]\w*", name)):
            os.environb.setdefault(name, value)


def _say(text: str) -> None:
    """On stderr, since stdout may be JSON or a command's result."""
    print(f"==> {text}", file=sys.stderr, flush=True)


def _prepare(words: Sequence[str], environ: Mapping[str, str]) -> list[str]:
    if not words:
        bitnami.refuse(environ)
    config_dir = environ.get("CONSUL_CONFIG_DIR") or CONFIG_DIR
    command, data_dir, folders = complete(words or default_command(), config_dir, environ)
    is_ours = command[0] in surroundings.PROGRAMS
    user = None
    if os.getuid() == 0 and "CONSUL_DISABLE_PERM_MGMT" not in environ:
        user = choose_user(environ, data_dir, command[1:])
    needs_root = command[1:2] == ["docker-network"]
    new_user = user if user and is_ours and not needs_root and _can_become(user, environ) else None
    if new_user:
        _hand_over(new_user, folders)
    unwritten = environ.get("CONSUL_LOCAL_CONFIG", "")
    if unwritten and user and surroundings.may_change_user():
        with suppress(OSError):  # it is tried again below, since root may lack the right to write others' folders
            _write_secret(f"{config_dir}/{LOCAL_FILE}", unwritten, user)
            unwritten = ""
    if new_user:
        _drop_root(new_user, low_ports="CONSUL_ALLOW_PRIVILEGED_PORTS" in environ)
    if unwritten:
        reads_folder = _is_agent(command) and _names_folder(command[2:], config_dir)
        command += write_local_config(unwritten, config_dir, elsewhere=IN_MEMORY if reads_folder else "")
    if is_ours and "TMPDIR" not in environ and not os.access("/tmp", os.W_OK):
        os.environ["TMPDIR"] = DATA_DIR if os.access(DATA_DIR, os.W_OK) else IN_MEMORY
    return command


class Completed(NamedTuple):
    command: list[str]
    data_dir: str
    """Empty unless it is an agent's."""
    folders: list[str]
    """Those that are given to the user: never one that only a flag names."""


def complete(words: Sequence[str], config_dir: str, environ: Mapping[str, str]) -> Completed:
    """What is run for a container's command. Raises CommandError."""
    addresses = [*address_flag("bind", environ), *address_flag("client", environ)]
    folders = [environ.get("CONSUL_DATA_DIR") or DATA_DIR, config_dir]
    first, *flags = words
    if first != "agent":
        implied = first[:1] in ("", "-") or first in COMMANDS or first in GROUPS
        command = ["consul", *words] if implied else list(words)
        return Completed(command, configured_data_dir(command[2:]) if _is_agent(command) else "", folders)
    added = [] if _names_folder(flags, config_dir) else [f"-config-dir={config_dir}"]
    if not (data_dir := "".join(_flag_values(flags, "data-dir"))):
        data_dir = folders[0] = environ.get("CONSUL_DATA_DIR") or choose_data_dir(DATA_DIR, configured_data_dir(flags))
        added.insert(0, f"-data-dir={data_dir}")
    return Completed(["consul", "agent", *added, *addresses, *flags], data_dir, folders)


def _is_agent(command: Sequence[str]) -> bool:
    return len(command) > 1 and command[0] in surroundings.PROGRAMS and command[1] == "agent"


def default_command() -> list[str]:
    """Published ports need more than 127.0.0.1. On the host's network, that would open the server to all."""
    if surroundings.has_own_network():
        return ["agent", "-dev", "-client", "0.0.0.0"]
    _say("The container shares its network, so -client 0.0.0.0 is left out. To have it: agent -dev -client 0.0.0.0")
    return ["agent", "-dev"]


def address_flag(flag: str, environ: Mapping[str, str]) -> list[str]:
    """``-bind`` or ``-client``, as its variables say. Raises CommandError for an interface without an address."""
    variable = f"CONSUL_{flag.upper()}"
    if given := environ.get(variable):
        return given.split()
    if not (name := environ.get(f"{variable}_INTERFACE")):
        return []
    addresses = [each for each in host_interfaces() if each.ip.version == 4]
    for address in addresses:
        if address.name == name:
            _say(f"Found address '{address.ip}' for interface '{name}', setting {flag} option...")
            return [f"-{flag}={address.ip}"]
    known = ", ".join(dict.fromkeys(each.name for each in addresses))
    raise CommandError(f"Could not find IP for interface '{name}', exiting. {variable}_INTERFACE may be: {known}")


def _flag_values(flags: Sequence[str], name: str) -> list[str]:
    """Nothing for an invalid command line, which the agent reports."""
    try:
        parsed = AGENT_FLAGS.parse(flags)
    except FlagError:
        return []
    if name not in parsed.given:
        return []
    return parsed.strings(name) if name == "config-file" else [parsed.string(name)]


def _names_folder(flags: Sequence[str], folder: str) -> bool:
    return os.path.realpath(folder) in map(os.path.realpath, _flag_values(flags, "config-file"))


def configured_data_dir(flags: Sequence[str]) -> str:
    """What the agent's own flags and their files say. Nothing if they are invalid, which the agent reports."""
    try:
        return str(from_command_line(flags).tree.get("data_dir") or "")
    except (FlagError, ConfigError):
        return ""


def choose_data_dir(usual: str, configured: str) -> str:
    """Consul's image overrides a file's ``data_dir``, and ours before 0.3.0 did not. So the data decides, and before
    there is any, where a volume is mounted. Raises CommandError if both have data."""
    if not configured or os.path.realpath(configured) == os.path.realpath(usual):
        return usual
    used = [folder for folder in (configured, usual) if _data_owners(folder)]
    if len(used) == 2:
        raise CommandError(f"Both {configured} (data_dir) and {usual} hold an agent's data: choose one with -data-dir")
    if used:
        return used[0]
    if surroundings.is_on_chosen_volume(configured) and not surroundings.is_on_chosen_volume(usual):
        return configured
    _say(f"The data is kept in {usual}, not in {configured} (data_dir). To change that: -data-dir={configured}")
    return usual


def choose_user(environ: Mapping[str, str], data_dir: str, arguments: Sequence[str]) -> User:
    """``consul``, unless the command works with files of the earlier images' user, and has no data of consul's."""
    usual = find_user("consul")
    owners = _data_owners(data_dir) if data_dir else set()
    if not owners & {usual.uid, OLD_UID} and not environ.get("CONSUL_DATA_DIR"):
        owners = set(map(_owner, _files_used([data_dir, *arguments])))
    if OLD_UID in owners:
        usual = find_user(str(OLD_UID), str(OLD_UID))
    return find_user(environ.get("CONSUL_UID") or str(usual.uid), environ.get("CONSUL_GID") or str(usual.gid))


def _files_used(words: Sequence[str]) -> Iterator[Path]:
    """What the old volume holds; the working directory and each path among the words, with what is in and above it."""
    paths = [Path(name) for word in words if (name := word.rpartition("=")[2].removeprefix("@")).startswith("/")]
    with suppress(OSError):
        yield from Path(OLD_DATA_DIR).iterdir()
    for path in {*paths, Path.cwd()} - {Path("/")}:
        yield from (path, *path.parents)
        with suppress(OSError):
            yield from path.iterdir()


def _data_owners(folder: str) -> set[int | None]:
    """Empty if no agent has used it. One with ``node_id`` in its configuration has no file for that."""
    return {_owner(Path(folder, name)) for name in ("node-id", "raft", "serf")} - {None}


def _owner(path: Path) -> int | None:
    try:
        return path.stat().st_uid
    except OSError:
        return None


def _can_become(user: User, environ: Mapping[str, str]) -> bool:
    """Raises CommandError if it cannot, although the user was asked for."""
    if user.uid == 0:
        return False
    if surroundings.may_change_user():
        return True
    problem = "The container lacks the capabilities SETUID and SETGID, so it cannot give up root"
    remedy = f"Start it with --user {user.uid}:{user.gid}"
    if environ.get("CONSUL_UID") or environ.get("CONSUL_GID"):
        raise CommandError(f"{problem} for CONSUL_UID and CONSUL_GID. {remedy}")
    _say(f"{problem}. {remedy}")
    return False


def _hand_over(user: User, folders: Sequence[str]) -> None:
    """The folders, but not what is in them. A read-only one may do as it is; else the agent says so."""
    for folder in folders:
        with suppress(OSError):
            os.makedirs(folder, exist_ok=True)
            if os.stat(folder).st_uid != user.uid:
                os.chown(folder, user.uid, user.gid)


def _drop_root(user: User, *, low_ports: bool) -> None:
    try:
        become(user, low_ports=low_ports)
    except OSError as error:
        right = " with NET_BIND_SERVICE, for CONSUL_ALLOW_PRIVILEGED_PORTS" if low_ports else ""
        raise CommandError(
            f"Cannot become user {user.uid}:{user.gid}{right}: {errno_text(error)}. "
            "With CONSUL_DISABLE_PERM_MGMT, the container's user is kept"
        ) from error


def write_local_config(text: str, folder: str, *, elsewhere: str) -> list[str]:
    """Into the folder, else below ``elsewhere``: then the flag for that file is returned. Raises CommandError."""
    path = f"{folder}/{LOCAL_FILE}"
    try:
        _write_secret(path, text)
    except OSError as error:
        problem = f"CONSUL_LOCAL_CONFIG cannot be written to {path}: {errno_text(error)}"
    else:
        return []
    if elsewhere:
        import tempfile

        with suppress(OSError):
            descriptor, path = tempfile.mkstemp(f"-{LOCAL_FILE}", "consul-", elsewhere)
            os.close(descriptor)
            _write_secret(path, text)
            _say(f"{problem}. It is read from {path}, after all other files")
            return [f"-config-file={path}"]
    raise CommandError(f"{problem}. Mount a tmpfs there, or name another folder in CONSUL_CONFIG_DIR")


def _write_secret(path: str, text: str, owner: User | None = None) -> None:
    """Root follows no link in a folder of the agent's user, and leaves no file there that the agent cannot read."""
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW, 0o600), "wb") as file:
        if owner:
            try:
                os.fchown(file.fileno(), owner.uid, owner.gid)
            except OSError:
                os.unlink(path)
                raise
        file.write(os.fsencode(f"{text}\n"))
