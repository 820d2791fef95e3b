"""Translates the agent's configuration into the settings of each layer."""

from collections.abc import Callable, Iterator, Sequence
from logging import Logger
from pathlib import Path

import msgspec

from pyconsul.acl.agent_tokens import AgentTokens
from pyconsul.codec.duration import format_seconds
from pyconsul.codec.join_entry import is_lookup
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.config.setting import matching_fields
from pyconsul.errors import CallerError, ConfigError, InvalidError
from pyconsul.gossip.keyring import Keyring
from pyconsul.gossip.pool.config import (
    GossipConfig,
    lan_merge_check,
    reconnect_timeout_by_tag,
    wan_merge_check,
)
from pyconsul.gossip.pool.keyring_file import open_keyring, save_keyring
from pyconsul.mesh.config_kinds import entry_of
from pyconsul.model.config_entry import ConfigEntry
from pyconsul.server.config import ServerConfig
from pyconsul.system.log import pairs


def server_config(config: RuntimeConfig, node_id: str, data_dir: Path) -> ServerConfig:
    """Returns the settings of the consensus server. With ``-dev``, the server bootstraps a cluster by itself."""
    autopilot = config.autopilot
    given = matching_fields(ServerConfig, config)
    given.update(
        node_id=node_id,
        data_dir=data_dir,
        bind_address=config.addresses.rpc_bind.host,
        advertise_address=config.addresses.rpc_advertise.host,
        rpc_port=config.addresses.rpc_bind.port,
        bootstrap=config.bootstrap or config.dev,
        join=tuple(entry for entry in config.join.retry if not is_lookup(entry)),
        raft=config.raft.in_effect,
        ca_config=dict(config.connect.ca_config) if config.connect.enabled else None,
        bootstrap_entries=tuple(bootstrap_entries(config)),
        replicates_tokens=config.acl.enable_token_replication,
        initial_management=config.acl.tokens.initial_management if config.acl.enabled else None,
        acl_default_policy=config.acl.default_policy if config.acl.enabled else "",
        autopilot={
            "CleanupDeadServers": autopilot.cleanup_dead_servers,
            "LastContactThreshold": format_seconds(autopilot.last_contact_threshold_seconds),
            "MaxTrailingLogs": autopilot.max_trailing_logs,
            "MinQuorum": autopilot.min_quorum,
            "ServerStabilizationTime": format_seconds(autopilot.server_stabilization_seconds),
        },
    )
    return ServerConfig(**given)


def bootstrap_entries(config: RuntimeConfig) -> Iterator[ConfigEntry]:
    """Parses and yields the entries of ``config_entries.bootstrap``. Raises ConfigError for an invalid one."""
    for at, given in enumerate(config.config_entries):
        try:
            yield entry_of(dict(given))
        except CallerError as error:
            why = error.reason if isinstance(error, InvalidError) else error
            raise ConfigError(f"config_entries.bootstrap[{at}]: {why}") from error


def agent_tokens(config: RuntimeConfig) -> AgentTokens:
    """Returns the configured ACL tokens that the agent uses itself."""
    return AgentTokens(**matching_fields(AgentTokens, config.acl.tokens))


def gossip_config(
    config: RuntimeConfig, tags: dict[str, str], node_id: str, data_dir: Path, logger: Logger, wan: bool
) -> GossipConfig:
    """Returns the settings of the LAN or the WAN pool. In the WAN pool, a node is called ``<node>.<datacenter>``.

    A stored keyring takes precedence over the configured key, except with ``-dev`` or ``disable_keyring_file``. Raises
    ConfigError or StorageError.
    """
    addresses = config.addresses
    serf = data_dir / "serf"
    bind = addresses.serf_wan_bind if wan else addresses.serf_lan_bind
    advertise = addresses.serf_wan_advertise if wan else addresses.serf_lan_advertise
    if bind is None or advertise is None:
        raise ConfigError("ports.serf_wan is off")
    ring, save = _keyring(config, wan, serf / ("remote.keyring" if wan else "local.keyring"), logger)
    timings, reconnect_seconds = (
        (config.gossip_wan, config.reconnect_timeout_wan_seconds)
        if wan
        else (config.gossip_lan, config.reconnect_timeout_seconds)
    )
    return GossipConfig(
        name=f"{config.node_name}.{config.datacenter}" if wan else config.node_name,
        pool="wan" if wan else "lan",
        bind_address=bind.host,
        bind_port=bind.port,
        advertise_address=advertise.host,
        advertise_port=advertise.port,
        default_port=8302 if wan else 8301,
        tags=tags,
        keyring=ring,
        verify_incoming=config.encrypt_verify_incoming,
        verify_outgoing=config.encrypt_verify_outgoing,
        timings=msgspec.structs.replace(timings, reconnect_timeout=reconnect_seconds),
        snapshot_path=None if config.dev else serf / ("remote.snapshot" if wan else "local.snapshot"),
        rejoin_after_leave=config.join.rejoin_after_leave,
        merge_check=wan_merge_check() if wan else lan_merge_check(config.node_name, node_id, config.datacenter),
        keeps_apart=not wan,
        reconnect_timeout_of=reconnect_timeout_by_tag,
        allowed_networks=config.serf_wan_allowed_cidrs if wan else config.serf_lan_allowed_cidrs,
        save_keyring=save,
    )


def _keyring(
    config: RuntimeConfig, wan: bool, path: Path, logger: Logger
) -> tuple[Keyring | None, Callable[[Sequence[bytes]], None] | None]:
    """Returns a pool's initial gossip keyring, and the function that saves its changes. Either may be None."""
    given = [config.encrypt_key] if config.encrypt_key else []
    if config.disable_keyring_file or config.dev:
        return (Keyring(given) if given else None), None
    keys = open_keyring(path, given, logger)
    if not set(given) <= set(keys):
        fields = pairs(keyring="WAN" if wan else "LAN")
        logger.warning(" keyring doesn't include key provided with -encrypt, using keyring", extra=fields)
        logger.warning(
            "The gossip key in the configuration is not used, because the data directory has others. If this agent "
            "cannot join the cluster, stop it, remove the file and start it again",
            extra=pairs(file=path),
        )
    return (Keyring(keys) if keys else None), lambda changed: save_keyring(path, changed)
