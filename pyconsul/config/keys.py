"""All configuration keys.

Keys with an effect of their own are the fields of ``RuntimeConfig``. This module adds the others: definitions of
services and checks, keys that only contribute to a field (addresses, deprecated names), and Consul's keys that are not
supported.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

import msgspec

from pyconsul.codec.fields import Field
from pyconsul.config.deprecated import MOVED
from pyconsul.config.runtime_config import SECTIONS
from pyconsul.config.schema import (
    ANY,
    BOOL,
    DURATION,
    FLOAT,
    IGNORED,
    INT,
    MAP,
    MAPS,
    NAMED,
    OBJECT,
    OBJECTS,
    REFUSED,
    SERVED,
    SERVICE,
    STRING,
    STRINGS,
    Key,
    Schema,
    nested,
)
from pyconsul.config.setting import keys_of
from pyconsul.model.catalog import AGENT_CHECK, AGENT_SERVICE
from pyconsul.model.common import NAMESPACE

TLS_PARTS = ("defaults", "internal_rpc", "https", "grpc")
REQUEST_LIMITS_MODES = ("disabled", "permissive", "enforcing")


def _all(kind: str, text: str) -> tuple[Key, ...]:
    """Keys of one kind without defaults, from their names."""
    return tuple(Key(name, kind) for name in text.split())


def _under(group: str, *keys: Key) -> tuple[Key, ...]:
    """The keys of an object."""
    return tuple(msgspec.structs.replace(key, name=f"{group}.{key.name}") for key in keys)


def _keys_of(fields: Iterable[Field]) -> tuple[Key, ...]:
    """The keys for the fields of a record."""
    return tuple(
        Key(
            field.in_files,
            field.kind.in_files,
            keys=_keys_of(field.kind.inner) + (_SIDECAR if field.name == "Connect" else ()),
            aliases=(field.name.lower(),) if field.underscored and field.in_files != field.name.lower() else (),
        )
        for field in fields
        if field is not NAMESPACE
    )


_SIDECAR = (Key("sidecar_service", SERVICE, help="A proxy, as a service.", aliases=("sidecarservice",)),)
CHECK_KEYS = (
    *_keys_of(field for field in AGENT_CHECK if field.attribute != "script_args"),
    Key("args", STRINGS, aliases=("scriptargs", "script_args")),
)
SERVICE_KEYS = (
    *_keys_of(field for field in AGENT_SERVICE if field.name not in ("Check", "Checks")),
    Key("check", OBJECT, keys=CHECK_KEYS),
    Key("checks", OBJECTS, keys=CHECK_KEYS),
)


def _gossip(
    pool: str, interval: str, nodes: int, probe: str, timeout: str, suspicion: int, retransmit: int
) -> tuple[Key, ...]:
    return (
        Key(f"{pool}.gossip_interval", DURATION, interval, "Time between two rounds of gossip."),
        Key(f"{pool}.gossip_nodes", INT, nodes, "How many members each round of gossip is sent to."),
        Key(f"{pool}.probe_interval", DURATION, probe, "Time between two probes of a random member."),
        Key(f"{pool}.probe_timeout", DURATION, timeout, "How long an answer to a probe is waited for."),
        Key(f"{pool}.suspicion_mult", INT, suspicion, "Multiplier of the time a suspect has to defend itself."),
        Key(f"{pool}.retransmit_mult", INT, retransmit, "Multiplier of how often a message is passed on."),
    )


ADDRESS_KEYS = (
    Key("bind_addr", STRING, "0.0.0.0", "Address for RPC, replication and gossip.", "bind"),
    Key(
        "client_addr",
        STRING,
        "127.0.0.1",
        'Addresses for HTTP and DNS, separated by blanks; "::" is all, also those of IPv4.',
        "client",
    ),
    Key("addresses.http", STRING, help="Addresses for HTTP, instead of ``client_addr``."),
    Key("addresses.https", STRING, help="Addresses for HTTPS, instead of ``client_addr``."),
    Key("addresses.dns", STRING, help="Addresses for DNS, instead of ``client_addr``."),
    Key("advertise_addr", STRING, help="Address that other members use for this agent.", flag="advertise"),
    Key("advertise_addr_wan", STRING, help="Address that members of other datacenters use.", flag="advertise-wan"),
    Key("advertise_addr_ipv4", STRING, help="The node's IPv4 address, for DNS and the catalog, if it has both kinds."),
    Key("advertise_addr_ipv6", STRING, help="The node's IPv6 address."),
    Key("advertise_addr_wan_ipv4", STRING, help="The node's IPv4 address in other datacenters."),
    Key("advertise_addr_wan_ipv6", STRING, help="The node's IPv6 address in other datacenters."),
    Key("tagged_addresses", MAP, help="Further addresses of the node by name, for the catalog."),
    Key("serf_lan", STRING, help="Bind address of the LAN gossip.", flag="serf-lan-bind"),
    Key("serf_wan", STRING, help="Bind address of the WAN gossip.", flag="serf-wan-bind"),
    *_gossip("gossip_lan", "200ms", 3, "1s", "500ms", 4, 4),
    *_gossip("gossip_wan", "500ms", 3, "5s", "3s", 6, 4),
    Key("encrypt", STRING, help="Key of the gossip: 16, 24 or 32 bytes in base64.", flag="encrypt"),
    Key("raft_protocol", INT, 3, "Protocol version of the replication, 3.", "raft-protocol"),
)

DEFINITION_KEYS = (
    Key("service", OBJECT, keys=SERVICE_KEYS),
    Key("services", OBJECTS, keys=SERVICE_KEYS),
    Key("check", OBJECT, keys=CHECK_KEYS),
    Key("checks", OBJECTS, keys=CHECK_KEYS),
    Key("watches", MAPS, help="What to do when something changes in the cluster: see below."),
    Key("config_entries.bootstrap", MAPS, help="Config entries that a new leader writes unless they are there."),
)

ENTERPRISE_KEYS = (
    Key(
        "read_replica", BOOL, help="Has no effect in this edition.", flag="read-replica", aliases=("non_voting_server",)
    ),
    Key("segments", OBJECTS, keys=(*_all(STRING, "advertise bind name"), Key("port", INT), Key("rpc_listener", BOOL))),
    *_all(STRING, "autopilot.redundancy_zone_tag autopilot.upgrade_version_tag"),
    Key("autopilot.disable_upgrade_migration", BOOL),
    *_all(BOOL, "dns_config.prefer_namespace acl.msp_disable_bootstrap reporting.license.enabled"),
    Key("acl.tokens.managed_service_provider", OBJECTS, keys=_all(STRING, "accessor_id secret_id")),
    *_all(STRING, "license_path partition"),
)
"""Accepted, with Consul's warning that they have no effect."""


def _tls(part: str) -> Iterator[Key]:
    """The TLS keys of one protocol, or of ``tls.defaults``."""
    version = "TLSv1_2" if part == "defaults" else None
    effect = IGNORED if part == "grpc" else SERVED  # there is no port for gRPC
    yield Key(f"tls.{part}.tls_min_version", STRING, version, "TLSv1_0 to TLSv1_3, or TLS_AUTO.", effect=effect)
    for name, purpose in _TLS_FILES.items():
        yield Key(f"tls.{part}.{name}", STRING, help=purpose, effect=effect)
    for name, purpose in _TLS_SWITCHES.items():
        unused = part == "https" and name != "verify_incoming"
        yield Key(f"tls.{part}.{name}", BOOL, help=purpose, effect=IGNORED if unused else effect)
    yield Key(f"tls.{part}.use_auto_cert", BOOL, effect=IGNORED)


_TLS_SWITCHES = {
    "verify_incoming": "Whoever connects needs a certificate of these authorities.",
    "verify_outgoing": "Servers are called over TLS only, and need such a certificate.",
    "verify_server_hostname": "Servers need a certificate for server.DATACENTER.DOMAIN.",
}
_TLS_FILES = {
    "ca_file": "File with the certificates of authorities.",
    "ca_path": "Folder with such files, if there is no ``ca_file``.",
    "cert_file": "File with the certificate, in PEM, and those that lead to its authority.",
    "key_file": "File with the key of the certificate.",
    "tls_cipher_suites": "Allowed cipher suites of TLS 1.2 and older, separated by commas.",
}


def _circonus(text: str) -> tuple[Key, ...]:
    return tuple(Key(f"telemetry.circonus_{name}", STRING) for name in text.split())


_UNSERVED = (
    # TLS
    *_all(STRINGS, "auto_encrypt.dns_san auto_encrypt.ip_san"),
    Key("auto_config.enabled", BOOL, False, "Get configuration and certificate from a server.", effect=REFUSED),
    *_all(STRING, "auto_config.intro_token auto_config.intro_token_file"),
    *_all(STRINGS, "auto_config.server_addresses auto_config.dns_sans auto_config.ip_sans"),
    Key("auto_config.authorization.static.allow_reuse", BOOL),
    # limits
    Key(
        "limits.request_limits.mode",
        STRING,
        "disabled",
        "enforcing, permissive (only told in the log) or disabled.",
        effect=REFUSED,
        off=REQUEST_LIMITS_MODES[:2],
    ),
    Key("limits.request_limits.read_rate", FLOAT, -1, "Reads per second."),
    Key("limits.request_limits.write_rate", FLOAT, -1, "Writes per second."),
    Key("limits.rpc_client_timeout", DURATION, "60s"),
    # the service mesh
    *_all(STRING, "addresses.grpc addresses.grpc_tls"),
    Key("ports.sidecar_min_port", INT, 21000),
    Key("ports.sidecar_max_port", INT, 21255),
    Key("ports.expose_min_port", INT, 21500),
    Key("ports.expose_max_port", INT, 21755),
    Key("ports.proxy_min_port", INT, 20000),
    Key("ports.proxy_max_port", INT, 20255),
    Key("primary_gateways", STRINGS, help="Mesh gateway of the primary datacenter.", flag="primary-gateway"),
    Key("primary_gateways_interval", DURATION, "30s"),
    *_all(BOOL, "connect.enable_mesh_gateway_wan_federation connect.enable_serverless_plugin"),
    Key("connect.test_ca_leaf_root_change_spread", DURATION),
    Key("peering.enabled", BOOL, True, "Clusters that share services."),
    Key("xds.update_max_per_second", FLOAT, 250),
    Key("enable_central_service_config", BOOL, True),
    Key("server_rejoin_age_max", DURATION, "168h"),
    Key("experiments", STRINGS),
    # metrics
    Key("telemetry.enable_host_metrics", BOOL, False),
    Key("telemetry.retry_failed_connection", BOOL, True, "Receivers are tried again in any case."),
    Key(
        "telemetry.disable_compat_1_9",
        BOOL,
        True,
        "Leave out the older names of HTTP metrics.",
        aliases=("disable_compat_1.9",),
        off=(True,),
    ),
    *_circonus(
        "api_app api_token api_url broker_id broker_select_tag check_display_name check_force_metric_activation"
    ),
    *_circonus("check_id check_instance_id check_search_tag check_tags submission_interval submission_url"),
    # the web UI
    *_all(STRING, "ui_config.metrics_provider ui_config.metrics_provider_options_json"),
    Key("ui_config.metrics_provider_files", STRINGS),
    Key("ui_config.metrics_proxy.base_url", STRING),
    Key("ui_config.metrics_proxy.add_headers", OBJECTS, keys=_all(STRING, "name value")),
    Key("ui_config.metrics_proxy.path_allowlist", STRINGS),
    Key("ui_config.dashboard_url_templates", MAP),
    # the rest
    Key("rpc.enable_streaming", BOOL, True),
    Key("use_streaming_backend", BOOL, True),
    Key("log_sublevels", MAP, help="Levels by names of loggers."),
    Key("raft_logstore.backend", STRING, "boltdb"),
    Key("raft_logstore.disable_log_cache", BOOL, False),
    Key("raft_logstore.verification.enabled", BOOL, False),
    Key("raft_logstore.verification.interval", DURATION, "60s"),
    Key("raft_logstore.boltdb.no_freelist_sync", BOOL, aliases=("nofreelistsync",)),
    Key("raft_logstore.wal.segment_size_mb", INT, 64),
    *_under("cloud", *_all(STRING, "auth_url client_id client_secret hostname resource_id scada_address")),
    *_all(BOOL, "audit.enabled audit.rpc_enabled"),
    Key(
        "audit.sink",
        NAMED,
        help="Logs of who asked what.",
        keys=(
            *_all(STRING, "type format path delivery_guarantee mode name"),
            *_all(INT, "rotate_bytes rotate_max_files"),
            Key("rotate_duration", DURATION),
        ),
    ),
    Key("snapshot_agent", ANY),
)


_NOT_FOR_USERS = (
    *_all(STRING, "ae_interval check_deregister_interval_min check_reap_interval sync_coordinate_interval_min"),
    *_all(STRING, "license_poll_base_time license_poll_max_time license_update_base_time license_update_max_time"),
    *_all(STRING, "version version_prerelease version_metadata revision build_date"),
    *_all(INT, "segment_limit segment_name_limit"),
    Key("sync_coordinate_rate_target", FLOAT),
    *_all(INT, "consul.coordinate.update_batch_size consul.coordinate.update_max_batches"),
    *_all(DURATION, "consul.coordinate.update_period consul.server.health_interval"),
    *_under("consul.raft", *_all(DURATION, "election_timeout heartbeat_timeout leader_lease_timeout")),
    Key("peering.test_allow_peer_registrations", BOOL),
)
"""Consul accepts and overrides them; its test harness writes some into every file."""


def _current_keys() -> Iterator[Key]:
    for section in SECTIONS:
        yield from keys_of(section).values()
    yield from (*ADDRESS_KEYS, *DEFINITION_KEYS, *ENTERPRISE_KEYS, *_NOT_FOR_USERS)
    yield Key("segment", STRING, help="Refused in this edition.", flag="segment")
    yield from (key for part in TLS_PARTS for key in _tls(part))
    yield from _all(BOOL, "disable_update_check disable_anonymous_signature")  # pyconsul never checks for updates
    for key in _UNSERVED:
        yield key if key.effect == REFUSED else msgspec.structs.replace(key, effect=IGNORED)


def _keys() -> Iterator[Key]:
    current = {key.name: key for key in _current_keys()}
    yield from current.values()
    for old, new in MOVED.items():
        help_ = f"The old name of `{new}`."
        if new in current:
            yield Key(old, current[new].kind, help=help_)
        else:  # a group
            inner = (
                msgspec.structs.replace(key, name=old + name.removeprefix(new))
                for name, key in current.items()
                if name.startswith(f"{new}.")
            )
            yield from (msgspec.structs.replace(key, help=help_) for key in inner)
    yield Key("acl_enforce_version_8", ANY)
    yield Key("tls_prefer_server_cipher_suites", BOOL)


CONFIG = Schema(nested(_keys()))
