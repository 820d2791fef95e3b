"""Detects a container that was configured for the ``bitnami/consul`` image, and tells the user how to convert it.

Such a container is started without a command, so this image would run a development server, which keeps no data.
"""

import os
import shlex
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from pyconsul.codec.json_text import parse_json_object
from pyconsul.codec.redact import HIDDEN, without_secrets
from pyconsul.config.schema import Tree, look_up
from pyconsul.errors import ConfigError
from pyconsul_cli.command import CommandError

VOLUME = Path("/bitnami")


class Setting(NamedTuple):
    """A setting of Bitnami's image: its environment variables, and the equivalent flag of the agent."""

    variables: tuple[str, ...]
    """The names of the environment variables, without the prefix ``CONSUL_``. The first one that is set wins."""
    flag: str
    key: str = ""
    """The configuration key by which CONSUL_LOCAL_CONFIG overrides this setting in Bitnami's image."""
    default: str = ""
    """The default value in Bitnami's image, if it differs from the agent's default."""


MODE = ("AGENT_MODE", "SERVER_MODE")
ENCRYPTION, ENCRYPTION_KEY = "GOSSIP_ENCRYPTION", "GOSSIP_ENCRYPTION_KEY"
EXPECT = Setting(("BOOTSTRAP_EXPECT",), "-bootstrap-expect={}", "bootstrap_expect", "1")
JOIN_WAN = Setting(("RETRY_JOIN_WAN_ADDRESS",), "-retry-join-wan={}")
SETTINGS = (
    EXPECT,
    Setting(("NODE_NAME",), "-node={}", "node_name"),
    Setting(("DATACENTER",), "-datacenter={}", "datacenter"),
    Setting(("DOMAIN",), "-domain={}", "domain"),
    Setting(("BIND_ADDR",), "-bind={}"),
    Setting(("CLIENT_LAN_ADDRESS",), "-client={}", "client_addr", "0.0.0.0"),
    Setting(("SERF_LAN_ADDRESS",), "-serf-lan-bind={}", "serf_lan"),
    Setting(("RETRY_JOIN_ADDRESS", "RETRY_JOIN"), "-retry-join={}"),
    JOIN_WAN,
    Setting(("HTTP_PORT_NUMBER",), "-http-port={}", "ports.http"),
    Setting(("DNS_PORT_NUMBER",), "-dns-port={}", "ports.dns"),
    Setting(("RPC_PORT_NUMBER",), "-server-port={}", "ports.server"),
    Setting(("SERF_LAN_PORT_NUMBER",), "-serf-lan-port={}", "ports.serf_lan"),
    Setting(("ENABLE_UI", "UI"), "-ui={}", "ui_config.enabled", "true"),
    Setting(("DISABLE_KEYRING_FILE",), "-disable-keyring-file={}", "disable_keyring_file"),
    Setting(("DISABLE_HOST_NODE_ID",), "-disable-host-node-id={}"),
    Setting(("RAFT_MULTIPLIER",), "-hcl=performance {{ raft_multiplier = {} }}", "performance.raft_multiplier", "1"),
)
COMMON = {"NODE_NAME", "DATACENTER", "DOMAIN", "BIND_ADDR", "UI"}
"""The variables that other applications and scripts use too, and that therefore do not indicate Bitnami's image."""
SIGNS = {*MODE, ENCRYPTION, ENCRYPTION_KEY, *(name for each in SETTINGS for name in each.variables)} - COMMON


def refuse(environ: Mapping[str, str], volume: Path = VOLUME) -> None:
    """Refuses to start a container that was set up for Bitnami's image.

    Raises CommandError in that case, with a message that shows the equivalent ``agent`` command.
    """
    variables = (f"CONSUL_{name}{suffix}" for name in sorted(SIGNS) for suffix in ("", "_FILE"))
    signs = [name for name in variables if environ.get(name)]
    options = []
    if volume.is_dir():
        signs.append(str(volume))
        options.append(f"CONSUL_DATA_DIR={volume}/consul")
        with suppress(OSError):  # If the volume holds no agent data, the user ID does not matter.
            options.append(f"CONSUL_UID={(volume / 'consul/node-id').stat().st_uid}")
    if not signs:
        return
    command = equivalent_command(environ)
    lines = [
        f"The container is set up for bitnami/consul ({', '.join(signs)}), but this image replaces hashicorp/consul.",
        "Without a command, it would ignore that and be a development server, which keeps no data. Give it this one:",
        f"    {shlex.join(command)}",
        f"To keep the data on its volume, also set: {' '.join(options)}" if options else "Its volume is /consul/data.",
    ]
    if "-encrypt=KEY" in command:
        lines.append(f'KEY is what `echo "$CONSUL_{ENCRYPTION_KEY}" | base64` prints, the same for all agents.')
    if any(HIDDEN in word for word in command):
        lines.append(f'Secrets are not shown: put them in place of "{HIDDEN}".')
    raise CommandError("\n".join([*lines, "For a development server, the command is: agent -dev"]))


def equivalent_command(environ: Mapping[str, str]) -> list[str]:
    """Translates Bitnami's environment variables into an ``agent`` command line, with secrets hidden for the log."""
    local: Tree = {}
    with suppress(ConfigError):  # The agent itself reports an invalid CONSUL_LOCAL_CONFIG.
        local = parse_json_object(environ.get("CONSUL_LOCAL_CONFIG") or "{}")
    is_server = _value(environ, *MODE) != "client"
    command = ["agent", "-server"] if is_server else ["agent"]
    for setting in SETTINGS:
        value = _value(environ, *setting.variables) or setting.default
        if value and look_up(local, setting.key) is None and (is_server or setting not in (EXPECT, JOIN_WAN)):
            command.append(setting.flag.format(without_secrets(value)))
    if _value(environ, ENCRYPTION).lower() in ("1", "yes", "true") and "encrypt" not in local:
        command.append("-encrypt=KEY")
    return command


def _value(environ: Mapping[str, str], *names: str) -> str:
    """Returns the value of the first of the named ``CONSUL_*`` variables that is set, or "".

    As in Bitnami's image, a readable file named by ``CONSUL_<NAME>_FILE`` takes precedence over ``CONSUL_<NAME>``.
    """
    for name in names:
        value = environ.get(f"CONSUL_{name}", "")
        if path := environ.get(f"CONSUL_{name}_FILE"):
            with suppress(OSError):
                value = os.fsdecode(Path(path).read_bytes()).strip()
        if value:
            return value
    return ""
