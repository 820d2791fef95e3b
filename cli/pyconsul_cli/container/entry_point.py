"""The Python part of the container's entry point, which ``docker-entrypoint.sh`` runs as its last step.

It completes the container's command, prepares the data and configuration directories, and runs the command. Root
privileges are normally dropped first, except for ``docker-network`` and for programs other than ``consul`` and
``pyconsul``.
"""

import os
import re
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple
lazy import tempfile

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
"""The environment variables that ``sh`` sets by itself."""


def main(words: Sequence[str]) -> int:
    """Prepares and executes the container's command. ``words`` is the entry point script's path, then the command."""
    _undo_shell(words[0])
    try:
        command = _prepare(words[1:], os.environ)
    except CommandError as error:
        _say(str(error))
        return 1
    return execute(command)


def _undo_shell(script: str) -> None:
    """Reverts the implicit changes that ``sh`` made to the environment when it ran the entry point script.

    The shell drops variables with a dot or a dash in their names, and sets its own, such as PWD. The original values
    are read from the parent process, the ``dumb-init`` of the script's ``#!`` line. Changes that the script's own
    commands made are kept.
    """
    parent = Path("/proc", str(os.getppid()))
    try:
        if (parent / "cmdline").read_bytes().split(b"\0")[:3:2] != [b"/usr/bin/dumb-init", os.fsencode(script)]:
            return
        entries = [entry.partition(b"=") for entry in (parent / "environ").read_bytes().split(b"\0")]
    # The parent cannot be inspected if the script's shell is PID 1, or if the script has changed the user.
    except OSError:
        return
    for name in SHELL_VARIABLES:
        os.environb.pop(name, None)
    for name, equals, value in entries:
        if name and equals and (name in SHELL_VARIABLES or not re.fullmatch(rb"[A-Za-z_]\w*", name)):
            os.environb.setdefault(name, value)


def _say(text: str) -> None:
    """Prints a message on stderr, since stdout may carry JSON or a command's result."""
    print(f"==> {text}", file=sys.stderr, flush=True)


def _prepare(words: Sequence[str], environ: Mapping[str, str]) -> list[str]:
    """Sets up the directories, CONSUL_LOCAL_CONFIG and the user, and returns the command line to execute."""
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
        # Root may lack the right to write to another user's folder. The write is then retried below.
        with suppress(OSError):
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
    """The container's full command line, and the directories that it needs."""

    command: list[str]
    data_dir: str
    """The agent's data directory, or "" if the command does not start an agent."""
    folders: list[str]
    """The directories to chown to the agent's user. One that is named only by a flag is never among them."""


def complete(words: Sequence[str], config_dir: str, environ: Mapping[str, str]) -> Completed:
    """Expands the container's command into the command line to run.

    A subcommand gets ``consul`` in front, and ``agent`` also gets flags for its directories and addresses. Raises
    CommandError if a network interface has no address, or the data directory is ambiguous.
    """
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
    """Returns the command for a container that was given none: a development server.

    The server listens on 0.0.0.0, because published ports cannot reach 127.0.0.1. On a shared network, such as the
    host's, that would expose it to everyone, so there it keeps to loopback.
    """
    if surroundings.has_own_network():
        return ["agent", "-dev", "-client", "0.0.0.0"]
    _say("The container shares its network, so -client 0.0.0.0 is left out. To have it: agent -dev -client 0.0.0.0")
    return ["agent", "-dev"]


def address_flag(flag: str, environ: Mapping[str, str]) -> list[str]:
    """Returns the ``-bind`` or ``-client`` flag that ``CONSUL_<FLAG>`` or ``CONSUL_<FLAG>_INTERFACE`` asks for, if any.

    Raises CommandError if the named interface has no IPv4 address.
    """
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
    """Returns the values that an agent's command line gives for the flag ``name``.

    The list is empty if the command line is invalid, which the agent reports later.
    """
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
    """Returns the data directory that the agent's flags and configuration files set.

    Returns "" if they set none, or if they are invalid, which the agent reports later.
    """
    try:
        return str(from_command_line(flags).tree.get("data_dir") or "")
    except FlagError, ConfigError:
        return ""


def choose_data_dir(usual: str, configured: str) -> str:
    """Chooses between the image's usual data directory and the ``data_dir`` of a configuration file.

    Consul's image overrides ``data_dir``, but pyconsul's images before 0.3.0 did not, so either may be in use. The one
    that holds data wins. If neither does, the configured one wins only if it alone is on a volume that the user
    mounted. Raises CommandError if both hold data.
    """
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
    """Returns the user to run the command as, normally ``consul``.

    UID 8500, the user of images before 0.3.0, is chosen if it owns the agent's data. It is also chosen if it owns other
    files that the command uses, provided that ``consul`` owns no data and CONSUL_DATA_DIR is not set. CONSUL_UID and
    CONSUL_GID override the choice.
    """
    usual = find_user("consul")
    owners = _data_owners(data_dir) if data_dir else set()
    if not owners & {usual.uid, OLD_UID} and not environ.get("CONSUL_DATA_DIR"):
        owners = set(map(_owner, _files_used([data_dir, *arguments])))
    if OLD_UID in owners:
        usual = find_user(str(OLD_UID), str(OLD_UID))
    return find_user(environ.get("CONSUL_UID") or str(usual.uid), environ.get("CONSUL_GID") or str(usual.gid))


def _files_used(words: Sequence[str]) -> Iterator[Path]:
    """Yields the files that a command may use, so that their owners can be checked.

    These are the entries of /data, the volume of older images, as well as the working directory and each absolute path
    in ``words``, with their parents and direct children.
    """
    paths = [Path(name) for word in words if (name := word.rpartition("=")[2].removeprefix("@")).startswith("/")]
    with suppress(OSError):
        yield from Path(OLD_DATA_DIR).iterdir()
    for path in {*paths, Path.cwd()} - {Path("/")}:
        yield from (path, *path.parents)
        with suppress(OSError):
            yield from path.iterdir()


def _data_owners(folder: str) -> set[int | None]:
    """Returns the UIDs that own an agent's data in ``folder``, or an empty set if no agent has used the folder.

    Checking ``node-id`` is not enough, since an agent with ``node_id`` in its configuration does not write that file.
    """
    return {_owner(Path(folder, name)) for name in ("node-id", "raft", "serf")} - {None}


def _owner(path: Path) -> int | None:
    try:
        return path.stat().st_uid
    except OSError:
        return None


def _can_become(user: User, environ: Mapping[str, str]) -> bool:
    """Returns whether this process can drop root privileges and become ``user``.

    Raises CommandError if the container lacks the capabilities although CONSUL_UID or CONSUL_GID asks for the change.
    """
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
    """Creates the folders and makes ``user`` their owner, without changing the owner of their contents.

    Errors are ignored: a read-only folder may be usable as it is, and otherwise the agent reports the problem.
    """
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
    """Writes the text of CONSUL_LOCAL_CONFIG to a file, and returns the extra flags that the agent needs to read it.

    The file goes into ``folder``, where it needs no flag. If that fails, it goes into the directory ``elsewhere``, if
    one is given. Raises CommandError if the file cannot be written at all.
    """
    path = f"{folder}/{LOCAL_FILE}"
    try:
        _write_secret(path, text)
    except OSError as error:
        problem = f"CONSUL_LOCAL_CONFIG cannot be written to {path}: {errno_text(error)}"
    else:
        return []
    if elsewhere:
        with suppress(OSError):
            descriptor, path = tempfile.mkstemp(f"-{LOCAL_FILE}", "consul-", elsewhere)
            os.close(descriptor)
            _write_secret(path, text)
            _say(f"{problem}. It is read from {path}, after all other files")
            return [f"-config-file={path}"]
    raise CommandError(f"{problem}. Mount a tmpfs there, or name another folder in CONSUL_CONFIG_DIR")


def _write_secret(path: str, text: str, owner: User | None = None) -> None:
    """Writes a file, owned by ``owner`` if one is given. A new file gets mode 0600; an existing one keeps its mode.

    A symlink is refused, since root may be writing into a folder that the agent's user controls. If the owner cannot be
    set, the file is deleted, because the agent could not read it.
    """
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW, 0o600), "wb") as file:
        if owner:
            try:
                os.fchown(file.fileno(), owner.uid, owner.gid)
            except OSError:
                os.unlink(path)
                raise
        file.write(os.fsencode(f"{text}\n"))
