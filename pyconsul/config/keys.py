"""All configuration keys.

Keys with an effect of their own are the fields of ``RuntimeConfig``. This module adds the others: definitions of
services and checks, keys that only contribute to a field (addresses, deprecated names), and Consul's keys that are not
supported (``unserved``).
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
    INT,
    MAP,
    MAPS,
    OBJECT,
    OBJECTS,
    SERVED,
    SERVICE,
    STRING,
    STRINGS,
    Key,
    Schema,
    nested,
    of_kind,
    under,
)
from pyconsul.config.sections import NO_GRPC
from pyconsul.config.setting import keys_of
from pyconsul.config.unserved import NOT_IN_CONSUL_EITHER, UNSERVED, ignored
from pyconsul.model.catalog import AGENT_CHECK, AGENT_SERVICE
from pyconsul.model.common import NAMESPACE

TLS_PARTS = ("defaults", "internal_rpc", "https", "grpc")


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
    Key(
        "bind_addr", STRING, "0.0.0.0", "Address for RPC, replication and gossip; RPC and Raft connect from it.", "bind"
    ),
    Key(
        "client_addr",
        STRING,
        "127.0.0.1",
        'Addresses for HTTP and DNS, separated by blanks. "0.0.0.0" is IPv4 and ::1; "::" is all of both families.',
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
    Key(
        "segments", OBJECTS, keys=(*of_kind(STRING, "advertise bind name"), Key("port", INT), Key("rpc_listener", BOOL))
    ),
    *of_kind(STRING, "autopilot.redundancy_zone_tag autopilot.upgrade_version_tag"),
    Key("autopilot.disable_upgrade_migration", BOOL),
    *of_kind(BOOL, "dns_config.prefer_namespace acl.msp_disable_bootstrap reporting.license.enabled"),
    Key("acl.tokens.managed_service_provider", OBJECTS, keys=of_kind(STRING, "accessor_id secret_id")),
    *of_kind(STRING, "license_path partition"),
)
"""Accepted, with Consul's warning that they have no effect."""


def _tls(part: str) -> Iterator[Key]:
    """The TLS keys of one protocol, or of ``tls.defaults``."""
    version = "TLSv1_2" if part == "defaults" else None
    for key in (
        Key("tls_min_version", STRING, version, "TLSv1_0 to TLSv1_3, or TLS_AUTO."),
        *(Key(name, STRING, help=purpose) for name, purpose in _TLS_FILES.items()),
        *(Key(name, BOOL, help=purpose) for name, purpose in _TLS_SWITCHES.items()),
        Key("use_auto_cert", BOOL),
    ):
        named = under(f"tls.{part}", key)
        if part == "grpc" or key.name == "use_auto_cert":
            yield from ignored(NO_GRPC, *named)
        elif part == "https" and key.name in ("verify_outgoing", "verify_server_hostname"):
            yield from ignored(NOT_IN_CONSUL_EITHER, *named)
        else:
            yield from named


_TLS_SWITCHES = {
    "verify_incoming": "Whoever connects needs a certificate of these CAs.",
    "verify_outgoing": "Servers are called over TLS only, and need such a certificate.",
    "verify_server_hostname": "Servers need a certificate for server.DATACENTER.DOMAIN.",
}
_TLS_FILES = {
    "ca_file": "File with the certificates of CAs.",
    "ca_path": "Folder with such files, if there is no ``ca_file``.",
    "cert_file": "File with the certificate, in PEM, and those that lead to its authority.",
    "key_file": "File with the key of the certificate.",
    "tls_cipher_suites": "Allowed cipher suites of TLS 1.2 and older, separated by commas.",
}


_NOT_FOR_USERS = (
    *of_kind(STRING, "ae_interval check_deregister_interval_min check_reap_interval sync_coordinate_interval_min"),
    *of_kind(STRING, "license_poll_base_time license_poll_max_time license_update_base_time license_update_max_time"),
    *of_kind(STRING, "version version_prerelease version_metadata revision build_date"),
    *of_kind(INT, "segment_limit segment_name_limit"),
    Key("sync_coordinate_rate_target", FLOAT),
    *of_kind(INT, "consul.coordinate.update_batch_size consul.coordinate.update_max_batches"),
    *of_kind(DURATION, "consul.coordinate.update_period consul.server.health_interval"),
    *under("consul.raft", *of_kind(DURATION, "election_timeout heartbeat_timeout leader_lease_timeout")),
    Key("peering.test_allow_peer_registrations", BOOL),
)
"""Consul accepts and overrides them; its test harness writes some into every file."""
_SEGMENT = Key("segment", STRING, help="Refused in this edition.", flag="segment")
_UPDATE_CHECK = of_kind(BOOL, "disable_update_check disable_anonymous_signature")  # pyconsul never checks for updates


def _current_keys() -> Iterator[Key]:
    for section in SECTIONS:
        yield from keys_of(section).values()
    yield from (*ADDRESS_KEYS, *DEFINITION_KEYS, *ENTERPRISE_KEYS, *_NOT_FOR_USERS)
    yield _SEGMENT
    yield from (key for part in TLS_PARTS for key in _tls(part))
    yield from _UPDATE_CHECK
    yield from UNSERVED


def keys_with_effect() -> list[Key]:
    """The keys that change what an agent does, by their dotted names. Deprecated names are left out."""
    inert = {key.name for key in (*ENTERPRISE_KEYS, *_NOT_FOR_USERS, _SEGMENT, *_UPDATE_CHECK)}
    return [key for key in _current_keys() if key.effect == SERVED and key.name not in inert]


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
