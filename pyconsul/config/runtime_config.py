"""The configuration that an agent runs with: merged, validated, typed and immutable. Units are as in ``sections``."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from pyconsul.config.sections import (
    AclConfig,
    AclTokens,
    Addresses,
    AutoConfigAuthorization,
    AutopilotDefaults,
    ConnectConfig,
    DnsConfig,
    HttpConfig,
    JoinConfig,
    KeyHistory,
    Limits,
    LogConfig,
    Ports,
    RaftTiming,
    RaftVerification,
    TelemetryConfig,
    TlsConfig,
    UiConfig,
    UnixSockets,
)
from pyconsul.config.setting import setting
from pyconsul.gossip.timings import Timings


class RuntimeConfig(msgspec.Struct, frozen=True, kw_only=True):
    """The complete configuration.

    - ``node_id``: the configured ID, possibly empty; ``pyconsul.agent.node_id`` decides which one is used.
    - ``bootstrap_expect``: 0 if ``bootstrap`` is true.
    - ``session_ttl_min_seconds``: the effective minimum (10 by default).
    - ``encrypt_key``: as bytes; empty for no encryption.
    - Definitions of services and checks are dicts with normalized key names.
    """

    node_name: str = setting("node_name", None, "Name of this agent; the host name by default.", flag="node")
    node_id: str = setting("node_id", None, "UUID of this agent; by default made and kept.", flag="node-id")
    node_meta: Mapping[str, str] = setting(
        "node_meta", None, "A fact about the node, as key:value, for the catalog.", flag="node-meta", live=True
    )
    region: str = setting("locality.region", None, "Where the node is, for the catalog: us-west-1.")
    zone: str = setting("locality.zone", None, "Which part of the region: us-west-1a.")
    datacenter: str = setting("datacenter", "dc1", "Datacenter of this agent.", flag="datacenter")
    translate_wan_addrs: bool = setting(
        "translate_wan_addrs",
        False,
        "Show nodes and services of other datacenters with their WAN addresses.",
        live=True,
    )
    primary_datacenter: str = setting(
        "primary_datacenter",
        None,
        "The one that has the say over access control, config entries and certificates; by default this one.",
    )
    primary_datacenter_confirmed: bool = setting(
        "primary_datacenter_confirmed",
        False,
        "Servers follow primary_datacenter even if that deletes config entries, ACLs and certificates of their own.",
    )
    data_dir: str = setting("data_dir", None, "Folder for everything that must outlive the agent.", flag="data-dir")
    domain: str = setting("domain", "consul.", "DNS domain to answer for.", flag="domain")
    acl: AclConfig
    dev: bool
    server: bool = setting("server", False, "Run as a server; without it the agent is a client.", flag="server")
    bootstrap: bool = setting(
        "bootstrap", False, "Let this server elect itself; for one server only.", flag="bootstrap"
    )
    bootstrap_expect: int = setting(
        "bootstrap_expect", 0, "Number of servers to wait for before the first election.", flag="bootstrap-expect"
    )
    protocol: int = setting("protocol", 2, "Protocol version of the gossip, 2 or 3.", flag="protocol")
    pid_file: str = setting("pid_file", None, "File for the process id.", flag="pid-file")
    leave_on_terminate: bool = setting(
        "leave_on_terminate", None, "SIGTERM leaves the cluster; by default clients do, servers do not."
    )
    skip_leave_on_interrupt: bool = setting(
        "skip_leave_on_interrupt", None, "SIGINT does not leave; by default true for servers only."
    )
    auto_reload: bool = setting(
        "auto_reload_config", False, "Reload when a configuration file changes.", flag="auto-reload-config"
    )
    addresses: Addresses
    ports: Ports
    join: JoinConfig
    gossip_lan: Timings
    gossip_wan: Timings
    serf_lan_allowed_cidrs: tuple[str, ...] = setting(
        "serf_lan_allowed_cidrs", None, "Network whose members may join.", flag="serf-lan-allowed-cidrs"
    )
    serf_wan_allowed_cidrs: tuple[str, ...] = setting(
        "serf_wan_allowed_cidrs",
        None,
        "Network whose members of other datacenters may join.",
        flag="serf-wan-allowed-cidrs",
    )
    reconnect_timeout_seconds: float = setting(
        "reconnect_timeout", "72h", "A failed member is forgotten after this time."
    )
    reconnect_timeout_wan_seconds: float = setting("reconnect_timeout_wan", "72h", "The same for other datacenters.")
    advertise_reconnect_timeout_seconds: float = setting(
        "advertise_reconnect_timeout", None, "After which the others forget this client once it has failed."
    )
    encrypt_key: bytes
    encrypt_verify_incoming: bool = setting("encrypt_verify_incoming", True, "Gossip in clear is refused.")
    encrypt_verify_outgoing: bool = setting("encrypt_verify_outgoing", True, "Gossip is sent encrypted only.")
    raft: RaftTiming
    raft_verification: RaftVerification
    raft_skip_entries: tuple[str, ...] = setting(
        "raft_skip_entries",
        None,
        "Log entries that this server does not apply, named as in the message with which it stops. Only for an entry "
        "at which every server stops: set it on all of them.",
    )
    autopilot: AutopilotDefaults
    leave_drain_seconds: float = setting(
        "performance.leave_drain_time", "5s", "How long a leaving agent goes on answering."
    )
    rpc_hold_seconds: float = setting("performance.rpc_hold_timeout", "7s", "How long requests wait for a leader.")
    session_ttl_min_seconds: float = setting(
        "session_ttl_min", "0s", "The shortest TTL of a session; 10 s in effect when not set."
    )
    limits: Limits
    key_history: KeyHistory
    http: HttpConfig
    unix_sockets: UnixSockets
    tls: TlsConfig
    log: LogConfig
    dns: DnsConfig
    ui: UiConfig
    connect: ConnectConfig
    introductions: AutoConfigAuthorization
    default_query_seconds: float = setting(
        "default_query_time", "300s", "How long a blocking query waits if it does not say.", flag="default-query-time"
    )
    max_query_seconds: float = setting(
        "max_query_time", "600s", "How long a blocking query may wait at most.", flag="max-query-time"
    )
    discovery_max_stale_seconds: float = setting(
        "discovery_max_stale",
        "0s",
        "More than 0: any server that heard from the leader within this time answers reads of catalog and health.",
    )
    use_streaming_backend: bool = setting(
        "use_streaming_backend",
        True,
        "A client agent serves blocking queries of a service's health from a subscription. False: it forwards each.",
    )
    cache_entry_fetch_rate: float = setting(
        "cache.entry_fetch_rate", None, "How often a second one cached response may be fetched; 0: no limit.", live=True
    )
    cache_entry_fetch_max_burst: int = setting(
        "cache.entry_fetch_max_burst", 2, "Fetches of one cached response that may come at once.", live=True
    )
    telemetry: TelemetryConfig
    check_update_interval_seconds: float = setting(
        "check_update_interval", "5m", "Changed output of a check whose status stays is told after this time."
    )
    check_output_max_bytes: int = setting(
        "check_output_max_size",
        4096,
        "Bytes of a check's output that are kept.",
        flag="check_output_max_size",
    )
    discard_check_output: bool = setting(
        "discard_check_output", False, "The output of checks is dropped, so that it causes no writes.", live=True
    )
    enable_agent_tls_for_checks: bool = setting(
        "enable_agent_tls_for_checks",
        False,
        "Checks over TLS use the certificate and the CAs of `tls.internal_rpc`.",
        live=True,
    )
    enable_script_checks: bool = setting(
        "enable_script_checks", False, "Allow script checks, from HTTP too.", flag="enable-script-checks"
    )
    enable_local_script_checks: bool = setting(
        "enable_local_script_checks",
        False,
        "Allow script checks from files only.",
        flag="enable-local-script-checks",
    )
    enable_debug: bool = setting("enable_debug", False, "Profiles over HTTP.")
    disable_coordinates: bool = setting("disable_coordinates", False, "Keep no network coordinates.")
    disable_remote_exec: bool = setting("disable_remote_exec", True, "Run no jobs of ``exec``.")
    disable_host_node_id: bool = setting(
        "disable_host_node_id",
        True,
        "Make a random node id instead of one of the host.",
        flag="disable-host-node-id",
    )
    disable_keyring_file: bool = setting(
        "disable_keyring_file", False, "Keep the gossip keyring in memory only.", flag="disable-keyring-file"
    )
    disable_http_unprintable_char_filter: bool = setting(
        "disable_http_unprintable_char_filter", False, "Allow paths with characters that cannot be printed."
    )
    services: tuple[Mapping[str, object], ...]
    checks: tuple[Mapping[str, object], ...]
    watches: tuple[Mapping[str, object], ...]
    config_entries: tuple[Mapping[str, object], ...]
    files: tuple[str, ...]
    """The configuration files that were read, in order."""
    warnings: tuple[str, ...]
    """To be logged at WARN once logging works."""
    without_effect: tuple[str, ...]
    """Keys that were set and that this version does not serve."""
    unprotected: tuple[str, ...]
    """Security keys that were set and that this version cannot enforce."""

    @property
    def certifies_agents(self) -> bool:
        """Whether servers issue certificates to client agents, and so accept agents that have none yet."""
        return self.tls.auto_encrypt_allow or self.introductions.enabled


SECTIONS = (
    RuntimeConfig,
    Ports,
    JoinConfig,
    RaftTiming,
    RaftVerification,
    AutopilotDefaults,
    Limits,
    KeyHistory,
    HttpConfig,
    UnixSockets,
    TlsConfig,
    LogConfig,
    DnsConfig,
    UiConfig,
    ConnectConfig,
    AutoConfigAuthorization,
    AclTokens,
    AclConfig,
    TelemetryConfig,
)
"""All classes with fields that are configuration keys."""
