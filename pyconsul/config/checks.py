"""Validates the complete configuration, with Consul's order and messages. Raises ConfigError for the first error."""

import os
import re
import sys
from collections.abc import Iterable, Mapping
from pathlib import Path

import msgspec

from pyconsul.codec.base64 import decode_base64
from pyconsul.codec.quote import quote
from pyconsul.codec.redact import redact, redacted_errors
from pyconsul.config.addresses import ListenAddress, is_any
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.config.sections import SIZE_LIMITS, Limits, Ports
from pyconsul.config.sources import path_exists
from pyconsul.config.tls import check_tls
from pyconsul.errors import ConfigError, DecodeError
from pyconsul.state.metadata import node_meta_error
from pyconsul.system.oserrors import go_error

if sys.platform != "win32":
    import resource

CHANGE_BYTES_MAX = 63 << 20
ANY_ADDRESS = "0.0.0.0, :: or [::]"
LOG_LEVELS = ("TRACE", "DEBUG", "INFO", "WARN", "ERR", "ERROR")
KEY_SIZES = (16, 24, 32)
PROTOCOL_MIN, PROTOCOL_MAX = 2, 3
DATACENTER_NAME = re.compile(r"[a-z0-9_-]+")
CONTENT_PATH = re.compile(r"[A-Za-z0-9/_-]+")
VERSIONED_PATH = re.compile(r"/v\d+/")
DESCRIPTORS_RESERVED = 20
_DEPLOYMENT_TABLE = "See https://www.consul.io/docs/internals/consensus.html#deployment-table"

TAKE_OVER = "Choose another data_dir, and take the data over with pyconsul migrate: see docs/operate/replace-consul.md"
TAKE_OVER_IN_CONTAINER = """\
Take the data over by a snapshot. NAME is a server's container:
1. Start the servers with Consul's image again. When they have a leader:
     docker exec NAME consul snapshot save {0}/consul.snap
2. Stop all servers. For each, put Consul's state aside; renaming it back is the way back:
     docker run --rm --volumes-from NAME pyconsul mv {0}/raft {0}/raft-consul
3. Start them with pyconsul's image and the same volumes. Then, at the server of step 1:
     docker exec NAME consul ready -wait=1m
     docker exec NAME consul snapshot restore {0}/consul.snap
With ACLs, give a management token: docker exec -e CONSUL_HTTP_TOKEN=SECRET. In step 3 that is
tokens.initial_management, or a new one from `consul acl bootstrap`."""


class NoDataDirError(ConfigError):
    """Neither ``data_dir`` nor ``-dev`` is given."""


def check_ports(ports: Ports) -> None:
    """Rejects a disabled server RPC port or Serf LAN port."""
    for name, port in (("server", ports.server), ("serf-lan", ports.serf_lan)):
        if port <= 0:
            raise ConfigError(f"{name}-port must be greater than zero")


def check_names(config: RuntimeConfig, raft_protocol: int) -> None:
    """Validates the Raft protocol version, the datacenter, the data directory, the web UI's path and the node name."""
    if raft_protocol != 3:
        raise ConfigError(f"raft_protocol version {raft_protocol} is not supported by this version of Consul")
    if not config.datacenter:
        raise ConfigError("datacenter cannot be empty")
    if not DATACENTER_NAME.fullmatch(config.datacenter):
        raise ConfigError(
            "datacenter can only contain lowercase alphanumeric, - or _ characters. "
            f"received: {quote(config.datacenter)}"
        )
    if not config.data_dir and not config.dev:
        raise NoDataDirError("data_dir cannot be empty")
    if not CONTENT_PATH.fullmatch(config.ui.content_path):
        shown = quote(config.ui.content_path)
        raise ConfigError(f"ui-content-path can only contain alphanumeric, -, _, or /. received: {shown}")
    if VERSIONED_PATH.fullmatch(config.ui.content_path):
        raise ConfigError(f"ui-content-path cannot have 'v[0-9]'. received: {quote(config.ui.content_path)}")
    if not config.dev:
        _check_data_dir(config.data_dir)
    if not config.node_name:
        raise ConfigError("node_name cannot be empty")


def _check_data_dir(path: str) -> None:
    try:
        if not Path(path).is_dir() and Path(path).stat():
            raise ConfigError(f"data_dir {quote(path)} is not a directory")
    except FileNotFoundError:
        return
    except OSError as error:
        raise ConfigError(f"Error getting info on data_dir: {go_error('stat', path, error)}") from error


def check_advertised(advertise: str, advertise_wan: str) -> None:
    if is_any(advertise):
        raise ConfigError(f"Advertise address cannot be {ANY_ADDRESS}")
    if is_any(advertise_wan):
        raise ConfigError(f"Advertise WAN address cannot be {ANY_ADDRESS}")


def check_bootstrap(config: RuntimeConfig) -> list[str]:
    """Checks the bootstrap settings and returns warnings.

    ``bootstrap_expect`` has no effect on a server that has Raft state already, so it causes no warning there.
    """
    expect = config.bootstrap_expect
    if config.bootstrap and expect > 0:
        raise ConfigError("'bootstrap_expect > 0' and 'bootstrap = true' are mutually exclusive")
    if expect < 0:
        raise ConfigError(f"bootstrap_expect cannot be {expect}. Must be greater than or equal to zero")
    if config.bootstrap and not config.server:
        raise ConfigError("'bootstrap = true' requires 'server = true'")
    if expect > 0 and not config.server:
        raise ConfigError("'bootstrap_expect > 0' requires 'server = true'")
    if expect > 0 and config.dev:
        raise ConfigError("'bootstrap_expect > 0' not allowed in dev mode")
    if config.check_output_max_bytes < 1:
        raise ConfigError(
            "check_output_max_size must be positive, to discard check output use the discard_check_output flag"
        )
    if config.bootstrap:
        return ["bootstrap = true: do not enable unless necessary"]
    if config.data_dir and path_exists(Path(config.data_dir, "raft")):
        return []
    warnings = []
    if expect == 2:
        warnings.append(
            f"bootstrap_expect = 2: A cluster with 2 servers will provide no failure tolerance. {_DEPLOYMENT_TABLE}"
        )
    elif expect > 2 and expect % 2 == 0:
        warnings.append(
            "bootstrap_expect is even number: A cluster with an even number of servers does not achieve "
            f"optimum fault tolerance. {_DEPLOYMENT_TABLE}"
        )
    if expect > 0:
        warnings.append(f"bootstrap_expect > 0: expecting {expect} servers")
    return warnings


def clamp_limits(limits: Limits) -> tuple[Limits, list[str]]:
    """Caps the KV and transaction size limits at what fits into a Raft log entry.

    Returns the new limits, and a warning for each limit that was lowered.
    """
    sizes = {name: getattr(limits, name) for name in SIZE_LIMITS}
    warnings = [
        f"limits.{name} = {size}: {CHANGE_BYTES_MAX} bytes count, as a change must fit into one entry of the log"
        for name, size in sizes.items()
        if size > CHANGE_BYTES_MAX
    ]
    value, txn = (min(size, CHANGE_BYTES_MAX) for size in sizes.values())
    return msgspec.structs.replace(limits, kv_max_value_size=value, txn_max_req_len=txn), warnings


def check_node_meta(meta: Mapping[str, str]) -> None:
    why = node_meta_error(meta)
    if why is not None:
        raise ConfigError(f"node_meta invalid: {why}")


def decode_encrypt_key(text: str) -> bytes:
    """Decodes the gossip encryption key from base64. Its length is checked when the agent starts, as in Consul."""
    try:
        return decode_base64(text)
    except DecodeError as error:
        raise ConfigError(f"encrypt has invalid key: {error}") from error


def check_unique(groups: Iterable[tuple[str, Iterable[ListenAddress]]]) -> None:
    """Checks that no two listeners have the same address and port."""
    in_use: dict[tuple[str, str], str] = {}
    for name, addresses in groups:
        for address in addresses:
            endpoint = (address.network, str(address))
            if endpoint in in_use:
                raise ConfigError(f"{name} address {address} already configured for {in_use[endpoint]}")
            in_use[endpoint] = name


def check_descriptors(conns_per_client_max: int) -> None:
    # Windows has no RLIMIT_NOFILE. This code runs there because pyconsul.testing reads configurations.
    if sys.platform == "win32":
        return
    _, limit = resource.getrlimit(resource.RLIMIT_NOFILE)  # the agent raises its soft limit to the hard one
    if limit != resource.RLIM_INFINITY and conns_per_client_max > limit - DESCRIPTORS_RESERVED:
        raise ConfigError(
            f"system allows a max of {limit} file descriptors, but limits.http_max_conns_per_client: "
            f"{conns_per_client_max} needs at least {conns_per_client_max + DESCRIPTORS_RESERVED}"
        )


def check_ui(config: RuntimeConfig) -> None:
    if config.ui.enabled and config.ui.dir:
        raise ConfigError(
            "Both the ui_config.enabled and ui_config.dir (or -ui and -ui-dir) were specified, "
            "please provide only one.\n"
            "ui_config.enabled (-ui) serves the built-in web UI;\n"
            "ui_config.dir (-ui-dir) serves the files of a folder of your own instead."
        )


@redacted_errors()
def check_setup(config: RuntimeConfig) -> None:
    """Validates the log level, the TLS and auto-config settings, and the contents of the data directory."""
    if config.log.level.upper() not in LOG_LEVELS:
        valid = " ".join(LOG_LEVELS)
        raise ConfigError(f"Invalid log level: {config.log.level}", remedy=f". Valid log levels are: [{valid}]")
    check_tls(config.tls, config.server)
    if config.introductions.enabled:
        # This import is lazy, because most agents do not use auto-config.
        from pyconsul.config.auto_config import check_auto_config

        check_auto_config(config)
    if config.data_dir and path_exists(Path(config.data_dir, "mdb")):
        raise ConfigError(
            f'CRITICAL: Deprecated data folder found at "{config.data_dir}/mdb"!\n'
            "Consul will refuse to boot with this directory present.\n"
            "See https://www.consul.io/docs/upgrade-specific.html for more information."
        )
    if has_consuls_state(config) and not has_own_state(config):
        steps = TAKE_OVER_IN_CONTAINER.format(redact(config.data_dir)) if "PYCONSUL_IMAGE" in os.environ else TAKE_OVER
        raise ConfigError(
            f"{config.data_dir} holds the data of a Consul server, which pyconsul does not read.",
            remedy=f" Nothing was changed.\n{steps}",
        )


def has_consuls_state(config: RuntimeConfig) -> bool:
    """Returns whether this is a server whose data directory holds Raft state written by Consul."""
    raft = Path(config.data_dir, "raft")
    return config.server and not config.dev and (path_exists(raft / "raft.db") or path_exists(raft / "wal"))


def has_own_state(config: RuntimeConfig) -> bool:
    return any(Path(config.data_dir, "raft").glob("*.wal"))


def check_start(config: RuntimeConfig) -> None:
    """Validates the gossip key's length, the protocol version and the ACL default and down policies.

    These checks run after the startup banner, and the agent logs a failure as ``Error starting agent``.
    """
    if config.encrypt_key and len(config.encrypt_key) not in KEY_SIZES:
        raise ConfigError("Failed to configure keyring: Invalid key: key size must be 16, 24 or 32 bytes")
    wanted = config.protocol
    if config.server and not PROTOCOL_MIN <= wanted <= PROTOCOL_MAX:
        side = "low" if wanted < PROTOCOL_MIN else "high"
        allowed = f"[{PROTOCOL_MIN}, {PROTOCOL_MAX}]"
        raise ConfigError(
            f"Failed to start Consul server: Protocol version '{wanted}' too {side}. Must be in range: {allowed}"
        )
    if config.acl.enabled:
        start = f"Failed to start Consul {'server' if config.server else 'client'}: Unsupported"
        if config.acl.default_policy not in ("allow", "deny"):
            raise ConfigError(f"{start} default ACL policy: {config.acl.default_policy}")
        if config.acl.down_policy not in ("allow", "deny", "extend-cache", "async-cache"):
            raise ConfigError(f"{start} down ACL policy: {config.acl.down_policy}")


def check_protection(config: RuntimeConfig) -> None:
    """Rejects a configuration that enables a security feature which this version does not support."""
    if config.unprotected:
        raise ConfigError(
            f"{', '.join(config.unprotected)}: this version does not support this protection. "
            "Remove these keys only if everybody who can reach the agent's ports may read and change all data"
        )
