"""Derives the configuration of new servers from that of an old one."""

import json
import os
import textwrap
from pathlib import Path
from typing import Any, NamedTuple

from pyconsul.client.http.client import Client
from pyconsul.client.http.errors import StatusError
from pyconsul.client.http.settings import Settings
from pyconsul_cli.command import CommandError, Context
from pyconsul_cli.migration.cluster import ClusterView, GossipKeys, gossip_keys, inspect_cluster
from pyconsul_cli.migration.preflight import SERVERS_MIN
from pyconsul_cli.migration.settings import (
    AUTO_CONFIG,
    DEFAULTS,
    ONLY_IN_PYCONSUL,
    RPC_TLS,
    is_default,
    is_hidden,
    is_in_force,
)
from pyconsul_cli.terminal import one_line

SECRET = "SECRET, hidden by the old server"
DNS_TOKEN_SINCE = (1, 17)
_HTTPS_VERSION = "tls.https.tls_min_version"
_ALWAYS_PRINTED = ("datacenter", "connect.enabled")  # The default of connect.enabled differs between versions.
_NOT_IN_OLD_CONSUL = (
    "auto_reload_config",
    "cache.",
    "dns_config.recursor_strategy",
    "http_config.max_header_bytes",
    "http_config.use_cache",
    "limits.request_limits.",
    "limits.rpc_client_timeout",
    "tls.",
    "ui_config.",
)
"""The prefixes of the configuration keys that Consul 1.7 refuses, and that client agents do not depend on."""
_OLD_NAMES = {
    "ui_config.enabled": "ui",
    "ui_config.content_path": "ui_content_path",
    f"{RPC_TLS}verify_incoming": "verify_incoming_rpc",
    "tls.https.verify_incoming": "verify_incoming_https",
    "acl.tokens.initial_management": "acl.tokens.master",
}


class Line(NamedTuple):
    """One setting of the printed configuration, with its comment.

    ``value`` is None if the operator has to fill it in. With ``is_optional``, the line is commented out because only
    some servers accept it.
    """

    value: Any
    comment: str = ""
    is_optional: bool = False


def print_config(context: Context, source: Settings) -> int:
    """Prints an HCL configuration for new servers, derived from the settings of a source server.

    Raises CommandError if the source is a client agent, and ClientError if a request fails.
    """
    with Client(source) as client:
        old = inspect_cluster(client)
        if not old.is_server:
            raise CommandError(f"{old.url} is a client agent: name a server")
        try:
            keys = gossip_keys(client)
        except StatusError as error:
            if error.code != 403 and b"denied" not in error.body:
                raise
            keys = None
    lines = _lines(old, keys)
    if old.itself.is_ours:
        lines = _for_any_consul(lines)
    context.out(f"# For new servers, derived from {one_line(old.name)}. Complete the lines that have a comment.")
    context.out("\n".join(_as_hcl(lines)))
    context.out("\n".join(textwrap.wrap(_omissions(old), 100, initial_indent="# ", subsequent_indent="# ")))
    if optional := [key for key, line in lines.items() if line.is_optional]:
        context.err(
            f"Warning: these settings are commented out, so that any Consul starts: {', '.join(optional)}. For servers "
            'of pyconsul, remove the "#" before them and their blocks.'
        )
    return 0


def _omissions(old: ClusterView) -> str:
    unknown = [key for key in sorted(DEFAULTS.keys() - old.settings.keys()) if is_in_force(key, old.settings)]
    possible = [key for key in unknown if old.itself.is_ours or not key.startswith(ONLY_IN_PYCONSUL)]
    return (
        "Left out is what belongs to one host: names, node metadata, addresses, paths, syslog, services, checks and "
        "watches. These settings cannot be derived; copy them if the old server's files have them: "
        f"{', '.join(possible)}"
    )


def _lines(old: ClusterView, keys: GossipKeys | None) -> dict[str, Line]:
    """Returns the settings to print for the new servers, by configuration key.

    ``keys`` is None if the token may not read the gossip keys.
    """
    values = old.settings
    lines = {
        "server": Line(True),
        "bootstrap_expect": Line(max(len(old.servers), SERVERS_MIN)),
        "data_dir": Line("/var/lib/consul" if old.itself.is_ours else "/var/lib/pyconsul", "an empty folder"),
        "bind_addr": Line(None, "the address of this host"),
        "client_addr": Line(None, f"the old server has {one_line(' '.join(old.debug_config.get('ClientAddrs', ())))}"),
        "retry_join": Line(None, "a list of the new servers, never an old one"),
    }
    if keys is None:
        lines["encrypt"] = Line(None, f"{SECRET} from this token: the gossip key, if there is one")
    elif keys.keys:
        first = min(keys.primary)
        others = "".join(f"; then run keyring -install={key}" for key in sorted(keys.keys - {first}))
        lines["encrypt"] = Line(first, f"SECRET{others}")
    for key, default in DEFAULTS.items():
        value: Any = values.get(key, default)
        if (not is_default(key, values) or (key in _ALWAYS_PRINTED and key in values)) and is_in_force(key, values):
            lines[key] = Line(None, SECRET) if is_hidden(value) else Line(value)
            if key.endswith(".cert_file"):
                lines[key] = Line(value, "copy it, and the other files, to the new server")
                lines[key.replace("cert_file", "key_file")] = Line(_key_file(value), f"{SECRET}: this path is a guess")
    if (primary := lines.pop("primary_datacenter", None)) and primary.value != values["datacenter"]:
        lines["primary_datacenter"] = Line(values["datacenter"], f"after the move: {json.dumps(primary.value)}")
    if any(line.value is None for key, line in lines.items() if key.startswith(AUTO_CONFIG)):
        lines[f"{AUTO_CONFIG}enabled"] = Line(None, "true, once the secret is filled in")
    if values.get("acl.enabled"):
        lines["acl.tokens.initial_management"] = Line(None, f"{SECRET}: a management token of the old cluster")
        for name in ("agent", "default", *(["dns"] if old.itself.release >= DNS_TOKEN_SINCE else [])):
            lines[f"acl.tokens.{name}"] = Line(None, f"{SECRET}: the same, if it has one")
    return lines


def _key_file(cert_file: str) -> str:
    """Guesses the path of a certificate's private key: a conventional name that exists here, else the most common."""
    path = Path(cert_file)
    usual = [f"{path.stem}-key.pem", f"{path.stem}.key", f"{path.stem}_key.pem", f"{path.stem}.key.pem"]
    usual += [path.name.replace("cert", "key"), "key.pem", "privkey.pem"]
    guesses = [str(path.with_name(name)) for name in usual if name != path.name]
    return next((guess for guess in guesses if os.path.isfile(guess)), guesses[path.suffix == ".crt"])


def _for_any_consul(lines: dict[str, Line]) -> dict[str, Line]:
    """Rewrites the settings so that old and new versions of Consul accept them.

    Keys get the names that they had before Consul 1.11, which later versions still accept. Keys that old versions lack
    are marked as optional.
    """
    renamed = {_OLD_NAMES.get(key, key.removeprefix(RPC_TLS)): line for key, line in lines.items()}
    if version := renamed.get("tls_min_version"):
        if renamed.get(_HTTPS_VERSION) == version:
            del renamed[_HTTPS_VERSION]
        renamed["tls_min_version"] = Line(version.value.replace("TLSv1_", "tls1"))
    for key in [key for key in renamed if key.startswith("tls.https.") and key != _HTTPS_VERSION]:
        renamed.setdefault(key.removeprefix("tls.https."), renamed.pop(key))
    for key, line in renamed.items():
        if key.startswith(ONLY_IN_PYCONSUL + _NOT_IN_OLD_CONSUL):
            whom = "only for pyconsul" if key.startswith(ONLY_IN_PYCONSUL) else "for pyconsul and Consul 1.16"
            renamed[key] = Line(line.value, f"{whom}; {line.comment}" if line.comment else whom, is_optional=True)
    return renamed


def _as_hcl(lines: dict[str, Line]) -> list[str]:
    text: list[str] = []
    blocks: dict[str, dict[str, Line]] = {}
    for key, line in lines.items():
        block, dot, rest = key.partition(".")
        if dot:
            blocks.setdefault(block, {})[rest] = line
        else:
            mark = "# " if line.is_optional else ""
            setting = f"# {key} =" if line.value is None else f"{mark}{key} = {_hcl_value(line.value)}"
            text.append(f"{setting}  # {line.comment}" if line.comment else setting)
    for block, inner in blocks.items():
        # If all its lines are optional, comment out the block too: Consul refuses unknown blocks even when empty.
        mark = "# " if all(line.is_optional for line in inner.values()) else ""
        text += [f"{mark}{block} {{", *(f"  {each}" for each in _as_hcl(inner)), f"{mark}}}"]
    return text


def _hcl_value(value: Any) -> str:
    if isinstance(value, dict):
        return f"{{ {', '.join(f'{_hcl_value(name)} = {_hcl_value(each)}' for name, each in value.items())} }}"
    return json.dumps(value, ensure_ascii=False)
