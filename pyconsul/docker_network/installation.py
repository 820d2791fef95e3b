"""Plans the file changes that install or uninstall the plugin.

A systemd unit starts the plugin before the Docker Engine, and daemon.json makes the plugin the containers' DNS server.
"""

import json
import os
import re
from collections.abc import Callable, Sequence
from ipaddress import ip_address
from pathlib import Path
from typing import Any, NamedTuple

from pyconsul.codec.json_text import parse_json
from pyconsul.codec.text import decode_text
from pyconsul.codec.unit_file import arguments_of, command_line
from pyconsul.docker_network.host_resolver import name_servers
from pyconsul.docker_network.name_server import ADDRESS
from pyconsul.errors import ConfigError

SERVICE = "pyconsul-docker-network"
UNIT = f"etc/systemd/system/{SERVICE}.service"
DAEMON = "etc/docker/daemon.json"
BEFORE = f"{DAEMON}.before-pyconsul"
"""The backup of daemon.json from before the installation. It is empty if there was no daemon.json."""
TOKEN = f"etc/{SERVICE}.token"
"""The private file for an ACL token that was given as a flag. The unit file is unsuitable, as all users can read it."""
RESOLVERS = (
    "etc/resolv.conf",
    "run/systemd/resolve/resolv.conf",
    "run/NetworkManager/no-stub-resolv.conf",
    "run/dnsmasq/resolv.conf",
)
"""The files that are searched for fallback DNS servers. The first with servers that containers can reach is used.

/etc/resolv.conf alone is not enough, since it may name only a local stub resolver.
"""
OTHERS_MAX = 2
"""The maximum number of fallback DNS servers. Docker uses three servers, and the plugin is one of them."""
RESOLVE = "-resolve"
"""The plugin's flag for forwarding to the host's resolver."""

UNIT_TEXT = """\
[Unit]
Description=pyconsul's network plugin for Docker
Wants=network-online.target
After=network-online.target pyconsul.service
Before=docker.service
StartLimitIntervalSec=0
# The servers in daemon.json that were chosen with it.
X-Servers={servers}

[Service]
Type=notify
ExecStart={command}
ExecReload=/bin/sh -c 'kill -HUP $MAINPID'
# Longer than it waits for the store.
TimeoutStartSec=150s
Restart=always
RestartSec=1s
# StartLimitIntervalSec, for systemd before version 230.
StartLimitInterval=0
# What encrypts packets may be a process, which goes on.
KillMode=process
StateDirectory=pyconsul-docker-network

[Install]
WantedBy=multi-user.target docker.service
"""


class FileChange(NamedTuple):
    """A reversible change to a file's content. None in ``before`` or ``after`` means that the file does not exist."""

    path: Path
    before: bytes | None
    after: bytes | None
    is_secret: bool = False

    def make(self) -> None:
        self._write(self.after)

    def undo(self) -> None:
        self._write(self.before)

    def _write(self, data: bytes | None) -> None:
        if data is None:
            self.path.unlink()
            return
        self.path.parent.mkdir(parents=True, exist_ok=True)
        with open(self.path, "wb", opener=_open_privately if self.is_secret else None) as file:
            file.write(data)


def _open_privately(path: str, flags: int) -> int:
    descriptor = os.open(path, flags, 0o600)
    os.fchmod(descriptor, 0o600)  # `os.open` does not change the mode of an existing file.
    return descriptor


def has_token(root: Path) -> bool:
    """Returns whether the installed systemd unit starts the plugin with ``-token`` or ``-token-file``."""
    return re.search(rb"^ExecStart=.*[ \"]-token(-file)?=[^ \"\n]", _read(root / UNIT) or b"", re.MULTILINE) is not None


def installed_flags(root: Path) -> dict[str, str]:
    """Returns the flags that ``install`` has written into the unit, by name. Raises ConfigError."""
    line = re.search(r"^ExecStart=(.*)$", os.fsdecode(_read(root / UNIT) or b""), re.MULTILINE)
    try:
        flags = (word.partition("=") for word in arguments_of(line[1] if line else ""))
    except ValueError as error:
        raise ConfigError(f"Cannot read ExecStart in {root / UNIT}: {error}") from error
    return {name.lstrip("-"): value for name, equals, value in flags if equals and name.startswith("-")}


def is_dns_configured(root: Path) -> bool:
    """Returns whether daemon.json lists the plugin's name server."""
    return ADDRESS in _servers(_parse(root / DAEMON, _read(root / DAEMON)))


def changes_to_install(
    root: Path, command: Sequence[str], own_resolver: Callable[[], str | None] = lambda: None, token: str = ""
) -> list[FileChange]:
    """Returns the file changes that install the plugin, or an empty list if nothing has to change.

    ``command`` is the plugin's command line. ``token`` is written to the file TOKEN, for the plugin to read. Without a
    token, that file is deleted unless the command refers to it. Raises ConfigError if an existing file is invalid.

    Containers send all DNS queries to the plugin, which forwards them to the host's resolver. daemon.json lists
    fallback servers for when the plugin is down; ``own_resolver`` finds a name server on this host that containers can
    reach. If the administrator has configured DNS servers for containers, the plugin refuses unknown names, so that
    those servers answer. A ``-resolve`` flag in ``command`` overrides this choice between forwarding and refusing.
    """
    daemon = _read(root / DAEMON)
    config = _parse(root / DAEMON, daemon)
    chosen = _configured_servers(root, config)
    others = chosen or _fallback_servers(root, own_resolver)
    if not any(word.partition("=")[0] == RESOLVE for word in command):
        command = [*command, f"{RESOLVE}={'false' if chosen else 'true'}"]
    wanted = []
    if f"-token-file=/{TOKEN}" not in command:
        wanted.append(_change(root / TOKEN, f"{token}\n".encode() if token else None, is_secret=True))
    if token:
        command = [*command, f"-token-file=/{TOKEN}"]
    unit = UNIT_TEXT.format(command=command_line(command), servers="" if chosen else " ".join(others))
    wanted.append(_change(root / UNIT, unit.encode()))
    if ADDRESS not in _servers(config):
        wanted.append(_change(root / BEFORE, daemon or b""))
    if _servers(config) != [ADDRESS, *others]:
        wanted.append(_change(root / DAEMON, _text({**config, "dns": [ADDRESS, *others]})))
    return [change for change in wanted if change.before != change.after]


def changes_to_uninstall(root: Path) -> list[FileChange]:
    """Returns the file changes that uninstall the plugin.

    daemon.json is restored from its backup. If it was edited after the installation, only the added servers are
    removed.
    """
    daemon, before = _read(root / DAEMON), _read(root / BEFORE)
    config = _parse(root / DAEMON, daemon)
    wanted = [_change(root / UNIT, None), _change(root / BEFORE, None), _change(root / TOKEN, None, is_secret=True)]
    if ADDRESS in _servers(config):
        chosen = _configured_servers(root, config)
        left = {name: value for name, value in config.items() if name != "dns"} | ({"dns": chosen} if chosen else {})
        old = _parse(root / BEFORE, before)
        is_old = before is not None and left == {name: value for name, value in old.items() if name != "dns" or value}
        wanted.append(_change(root / DAEMON, (before or None) if is_old else _text(left)))
    return [change for change in wanted if change.before != change.after]


def _configured_servers(root: Path, config: dict[str, Any]) -> list[str]:
    """Returns the DNS servers that the administrator put into daemon.json, or [] if the installer chose them."""
    others = [server for server in _servers(config) if server != ADDRESS]
    if ADDRESS not in _servers(config):
        return others
    noted = re.search(rb"^X-Servers=(.*)$", _read(root / UNIT) or b"", re.MULTILINE)
    if noted is not None:
        return [] if others == noted[1].decode().split() else others
    # A unit without X-Servers comes from an earlier version, which added the host's DNS servers only if daemon.json had
    # none. So the backup shows who chose the servers.
    before = _read(root / BEFORE)
    return others if before is None or _servers(_parse(root / BEFORE, before)) else []


def _fallback_servers(root: Path, own_resolver: Callable[[], str | None]) -> list[str]:
    for path in RESOLVERS:
        servers = name_servers((_read(root / path) or b"").decode("utf-8", "replace"))
        if found := [server for server in servers if _is_for_containers(server)]:
            # Prefer IPv4 servers, because many containers have no IPv6.
            return sorted(found, key=lambda server: ":" in server)[:OTHERS_MAX]
    if own := own_resolver():
        return [own]
    raise ConfigError(
        "While the plugin is being restarted, containers need another DNS server, and "
        f"/{RESOLVERS[0]} names none that they can reach.\n"
        f'Name one in /{DAEMON}, for example {{"dns": ["192.0.2.1"]}}, and run: '
        f"pyconsul docker-network install {RESOLVE}"
    )


def _is_for_containers(server: str) -> bool:
    """Returns whether an address can serve as the containers' fallback DNS server.

    Loopback and wildcard addresses and the plugin's own cannot. Neither can an IPv6 link-local address
    (``fe80::1%eth0``), with which Docker does not start.
    """
    try:
        address = ip_address(server)
    except ValueError:
        return False
    is_behind_an_interface = address.version == 6 and address.is_link_local
    return server != ADDRESS and not (address.is_loopback or address.is_unspecified or is_behind_an_interface)


def _change(path: Path, after: bytes | None, is_secret: bool = False) -> FileChange:
    return FileChange(path, _read(path), after, is_secret)


def _read(path: Path) -> bytes | None:
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return None
    except OSError as error:
        raise ConfigError(f"Cannot read {path}: {error}") from error


def _servers(config: dict[str, Any]) -> list[str]:
    """Returns the ``dns`` list of daemon.json. Docker treats ``null`` as absent, for this key and the whole file."""
    return config.get("dns") or []


def _parse(path: Path, data: bytes | None) -> dict[str, Any]:
    try:
        config = parse_json(decode_text(data or b"").strip() or "{}") or {}
    except ConfigError as error:
        raise ConfigError(f"{path} must be mended first: {error}") from error
    if isinstance(config, dict) and isinstance(_servers(config), list):
        return config
    raise ConfigError(f"{path} must be mended first: it is not what Docker reads")


def _text(config: dict[str, Any]) -> bytes:
    return json.dumps(config, indent=2).encode() + b"\n"
