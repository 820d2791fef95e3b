"""The sections of ``RuntimeConfig``. Each part of the agent takes the one it needs.

Times are in seconds, sizes in bytes. Port -1 means "off". Fields that are not made by ``setting`` are computed in
``build``.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Any

import msgspec

from pyconsul.config.addresses import ListenAddress
from pyconsul.config.setting import default, setting
from pyconsul.model.autopilot import DEFAULTS as AUTOPILOT

NO_GRPC = "There is no public gRPC port, which Envoy, dataplanes and cluster peering need."


NOT_SERVED = -1
"""The port of an unsupported protocol, whatever is configured: orchestrators read here what they can use."""


class Ports(msgspec.Struct, frozen=True, kw_only=True):
    http: int = setting("ports.http", 8500, "Port of the HTTP API and the web UI; -1 is off.", flag="http-port")
    https: int = setting("ports.https", -1, "Port for HTTPS; -1 is off.", flag="https-port")
    dns: int = setting("ports.dns", 8600, "Port for DNS, over UDP and TCP; -1 is off.", flag="dns-port")
    grpc: int = setting("ports.grpc", -1, "Port for gRPC.", flag="grpc-port", unserved=NO_GRPC)
    grpc_tls: int = setting("ports.grpc_tls", -1, "Port for gRPC with TLS.", flag="grpc-tls-port", unserved=NO_GRPC)
    server: int = setting("ports.server", 8300, "Port for RPC and replication between servers.", flag="server-port")
    serf_lan: int = setting("ports.serf_lan", 8301, "Port of the gossip in the datacenter.", flag="serf-lan-port")
    serf_wan: int = setting(
        "ports.serf_wan", 8302, "Port of the gossip between datacenters; -1 is off.", flag="serf-wan-port"
    )
    sidecar_min_port: int = setting(
        "ports.sidecar_min_port", 21000, "The first port for sidecars that name none; 0 for both: each has to."
    )
    sidecar_max_port: int = setting("ports.sidecar_max_port", 21255, "The last one.")

    @property
    def sidecars(self) -> range:
        """The ports that are assigned to sidecars; empty if that is off."""
        return range(self.sidecar_min_port, self.sidecar_max_port + 1) if self.sidecar_min_port > 0 else range(0)


class Addresses(msgspec.Struct, frozen=True, kw_only=True):
    """The agent's own addresses. ``client`` may be empty: then there is no HTTP API."""

    bind: str
    advertise: str
    advertise_wan: str
    client: tuple[str, ...]
    http: tuple[ListenAddress, ...]
    https: tuple[ListenAddress, ...]
    dns: tuple[ListenAddress, ...]
    rpc_bind: ListenAddress
    rpc_advertise: ListenAddress
    serf_lan_bind: ListenAddress
    serf_lan_advertise: ListenAddress
    serf_wan_bind: ListenAddress | None
    serf_wan_advertise: ListenAddress | None
    tagged: Mapping[str, str]

    def ipv6_loopback(self, listeners: Sequence[ListenAddress]) -> ListenAddress | None:
        """The listener on ``::1`` that goes with the one on ``0.0.0.0``, unless the configuration uses that port."""
        port = next((each.port for each in listeners if each.host == "0.0.0.0"), 0)
        used = (*self.http, *self.https, *self.dns, self.rpc_bind, self.serf_lan_bind, self.serf_wan_bind)
        if port <= 0 or ListenAddress("::1", port) in used or ListenAddress("::", port) in used:
            return None
        return ListenAddress("::1", port)


class JoinConfig(msgspec.Struct, frozen=True, kw_only=True):
    retry: tuple[str, ...] = setting(
        "retry_join", None, "Member to join, provider=… or exec=…; retried until one works.", flag="retry-join"
    )
    retry_wan: tuple[str, ...] = setting(
        "retry_join_wan", None, "The same for other datacenters.", flag="retry-join-wan"
    )
    retry_interval_seconds: float = setting(
        "retry_interval", "30s", "Time between two tries to join.", flag="retry-interval"
    )
    retry_interval_wan_seconds: float = setting(
        "retry_interval_wan", "30s", "The same for other datacenters.", flag="retry-interval-wan"
    )
    retry_max: int = setting("retry_max", 0, "Tries to join before the agent ends; 0 is no limit.", flag="retry-max")
    retry_max_wan: int = setting("retry_max_wan", 0, "The same for other datacenters.", flag="retry-max-wan")
    rejoin_after_leave: bool = setting(
        "rejoin_after_leave", False, "Join the known members again even after a leave.", flag="rejoin"
    )


ALL_LOGS = 2**63 - 1


class RaftTiming(msgspec.Struct, frozen=True, kw_only=True):
    """When snapshots are taken, and how much of the log is kept behind them."""

    multiplier: int = setting("performance.raft_multiplier", 1, "Factor of all election times, 1 to 10.")
    snapshot_threshold: int = setting(
        "raft_snapshot_threshold", 16384, "Log entries after which a snapshot is taken.", live=True
    )
    snapshot_interval_seconds: float = setting(
        "raft_snapshot_interval", "30s", "Time between two looks at whether a snapshot is due.", live=True
    )
    trailing_logs: int = setting("raft_trailing_logs", 10240, "Log entries that are kept behind a snapshot.", live=True)

    @property
    def in_effect(self) -> RaftTiming:
        """As in Consul, 0 means the default, and a negative number of log entries more than there will ever be."""
        usual = default(RaftTiming)

        def entries(given: int, usually: int) -> int:
            return ALL_LOGS if given < 0 else given or usually

        return msgspec.structs.replace(
            self,
            snapshot_threshold=entries(self.snapshot_threshold, usual.snapshot_threshold),
            snapshot_interval_seconds=self.snapshot_interval_seconds or usual.snapshot_interval_seconds,
            trailing_logs=entries(self.trailing_logs, usual.trailing_logs),
        )


class RaftVerification(msgspec.Struct, frozen=True, kw_only=True):
    """How servers verify that they have the same replicated state."""

    interval_seconds: float = setting(
        "raft_verification.interval",
        "5m",
        "Time between two comparisons of the servers' replicated state. A shorter one finds a difference sooner, and "
        "takes more CPU time. With 0, only `operator raft verify` compares.",
        live=True,
    )
    repair: bool = setting(
        "raft_verification.repair",
        True,
        "If this server's state differs from that of a majority, it saves a copy and takes the majority's. With false, "
        "it only stops serving.",
        live=True,
    )


class AutopilotDefaults(msgspec.Struct, frozen=True, kw_only=True):
    """Used when a cluster starts for the first time. Afterwards the replicated configuration applies."""

    cleanup_dead_servers: bool = setting(
        "autopilot.cleanup_dead_servers", AUTOPILOT["CleanupDeadServers"], "Dead servers are removed."
    )
    last_contact_threshold_seconds: float = setting(
        "autopilot.last_contact_threshold",
        AUTOPILOT["LastContactThreshold"],
        "A server without contact for longer is unhealthy.",
    )
    max_trailing_logs: int = setting(
        "autopilot.max_trailing_logs", AUTOPILOT["MaxTrailingLogs"], "A server that is further behind is unhealthy."
    )
    min_quorum: int = setting(
        "autopilot.min_quorum",
        AUTOPILOT["MinQuorum"],
        "No server is removed if fewer voters than this would be left.",
    )
    server_stabilization_seconds: float = setting(
        "autopilot.server_stabilization_time",
        AUTOPILOT["ServerStabilizationTime"],
        "How long a new server must be healthy before it votes.",
    )


DISABLED, PERMISSIVE, ENFORCING = REQUEST_LIMITS_MODES = ("disabled", "permissive", "enforcing")


class Limits(msgspec.Struct, frozen=True, kw_only=True):
    """Rate, size and connection limits. Rates are in requests per second; infinity for no limit."""

    http_max_conns_per_client: int = setting(
        "limits.http_max_conns_per_client", 200, "Open HTTP connections from one address.", live=True
    )
    rpc_rate: float = setting(
        "limits.rpc_rate", -1.0, "Requests to servers per second from this agent; negative: no limit.", live=True
    )
    rpc_max_burst: int = setting("limits.rpc_max_burst", 1000, "Requests to servers that may come at once.", live=True)
    rpc_max_conns_per_client: int = setting(
        "limits.rpc_max_conns_per_client",
        100,
        "Open connections to the server port from one address; 0: no limit.",
        live=True,
    )
    rpc_handshake_timeout_seconds: float = setting(
        "limits.rpc_handshake_timeout", "5s", "How long a connection to the server port may say nothing."
    )
    rpc_client_timeout_seconds: float = setting(
        "limits.rpc_client_timeout",
        "60s",
        "How long a request that is forwarded to a server or datacenter may take, unless it blocks; 0: no limit.",
        live=True,
    )
    https_handshake_seconds: float = setting(
        "limits.https_handshake_timeout", "5s", "How long a TLS handshake with a client may take.", live=True
    )
    kv_max_value_size: int = setting(
        "limits.kv_max_value_size",
        524288,
        "Maximum size of a value in bytes. A client agent without this key takes its servers' limit if that is larger.",
    )
    txn_max_req_len: int = setting(
        "limits.txn_max_req_len",
        524288,
        "Maximum size of a transaction in bytes. A client agent without this key takes its servers' limit if that is "
        "larger.",
    )
    request_mode: str = setting(
        "limits.request_limits.mode",
        DISABLED,
        "What a server does with requests above its `read_rate` or `write_rate`: `enforcing` refuses them, "
        "`permissive` only logs and counts them, and `disabled` ignores the rates.",
        live=True,
    )
    read_rate: float = setting(
        "limits.request_limits.read_rate",
        -1.0,
        "Reads per second that a server takes from all its clients together; 0: none; negative: no limit.",
        live=True,
    )
    write_rate: float = setting(
        "limits.request_limits.write_rate",
        -1.0,
        "Writes per second that a server takes from all its clients together, and the leader from the whole "
        "datacenter; 0: none; negative: no limit.",
        live=True,
    )
    explicit_sizes: tuple[str, ...] = ()
    """Those of ``SIZE_LIMITS`` that the configuration sets."""


SIZE_LIMITS = ("kv_max_value_size", "txn_max_req_len")


class KeyHistory(msgspec.Struct, frozen=True, kw_only=True):
    """The key history. The leader's settings apply, but for ``require_write``."""

    enabled: bool = setting("key_history.enabled", True, "Former values of keys are kept, with who changed them.")
    max_bytes: int = setting(
        "key_history.max_size", 16777216, "Bytes that they may take on disk; the oldest of the largest prefix go first."
    )
    max_age_seconds: float = setting("key_history.max_age", "720h", "How long they are kept.")
    upgrade_delay_seconds: float = setting(
        "key_history.upgrade_delay",
        "24h",
        "After an upgrade, the cluster takes the new data format once a server has led for so long. That ends the way "
        "back.",
    )
    exclude_prefixes: tuple[str, ...] = setting(
        "key_history.exclude_prefixes",
        None,
        "Keys that begin with one of these are not recorded. Set it on all servers.",
    )
    require_write: bool = setting(
        "key_history.require_write",
        False,
        "Former values and their authors need write permission on the key. Set it on all servers.",
    )


class HttpConfig(msgspec.Struct, frozen=True, kw_only=True):
    """How the HTTP API treats requests. ``max_header_bytes`` 0: the HTTP server's default."""

    block_endpoints: tuple[str, ...] = setting(
        "http_config.block_endpoints", None, "Prefixes of paths that are refused."
    )
    response_headers: Mapping[str, str] = setting(
        "http_config.response_headers", None, "Headers that every answer gets."
    )
    allow_write_http_from: tuple[str, ...] = setting(
        "http_config.allow_write_http_from",
        None,
        "Network that may write over HTTP, as a CIDR; all may where none is named.",
        flag="allow-write-http-from",
    )
    allow_pages_from: tuple[str, ...] = setting(
        "http_config.allow_pages_from",
        None,
        "Host name whose web pages may use the API, as `consul.example.com` or `*.example.com`; `*` for all.",
        live=True,
    )
    use_cache: bool = setting("http_config.use_cache", True, "``?cached`` is understood.")
    max_header_bytes: int = setting("http_config.max_header_bytes", 0, "Bytes of a request's headers; 0: 1 MiB.")


class UnixSockets(msgspec.Struct, frozen=True, kw_only=True):
    """Who may use the Unix sockets of the HTTP API."""

    user: str = setting("unix_sockets.user", None, "Owner of Unix sockets, by name or number.")
    group: str = setting("unix_sockets.group", None, "Their group, by name or number.")
    mode: str = setting("unix_sockets.mode", None, "Their mode as an octal number, as `0660`.")


class TlsProtocolConfig(msgspec.Struct, frozen=True, kw_only=True):
    """TLS settings of one protocol: its own keys, else those of ``tls.defaults``, which ``keys`` declares."""

    ca_file: str
    ca_path: str
    cert_file: str
    key_file: str
    tls_min_version: str
    tls_cipher_suites: str
    verify_incoming: bool
    verify_outgoing: bool


class TlsConfig(msgspec.Struct, frozen=True, kw_only=True):
    """TLS of all connections. ``internal_rpc`` is for connections to servers. ``grpc`` has no effect yet."""

    internal_rpc: TlsProtocolConfig
    https: TlsProtocolConfig
    grpc: TlsProtocolConfig
    verify_server_hostname: bool
    server_name: str = setting(
        "server_name",
        None,
        "With `enable_agent_tls_for_checks`, the name that checks expect in certificates; by default the node's name.",
    )
    auto_encrypt_allow: bool = setting(
        "auto_encrypt.allow_tls", False, "Servers sign certificates for client agents, and accept them."
    )
    auto_encrypt: bool = setting(
        "auto_encrypt.tls",
        False,
        "A client agent gets its certificate from the servers; also for HTTPS without `cert_file`.",
    )
    auto_encrypt_dns_san: tuple[str, ...] = setting(
        "auto_encrypt.dns_san", None, "DNS names in that certificate, besides `localhost`."
    )
    auto_encrypt_ip_san: tuple[str, ...] = setting(
        "auto_encrypt.ip_san", None, "IP addresses in it, besides `127.0.0.1` and `::1`."
    )

    @property
    def auto_encrypt_hosts(self) -> list[str | IPv4Address | IPv6Address]:
        """All that the certificate of ``auto_encrypt`` is to be valid for."""
        addresses = map(ip_address, ("127.0.0.1", "::1", *self.auto_encrypt_ip_san))
        return list(dict.fromkeys(("localhost", *self.auto_encrypt_dns_san, *addresses)))


class LogConfig(msgspec.Struct, frozen=True, kw_only=True):
    """Where the log goes. ``level`` is as configured; it is checked when logging starts."""

    level: str = setting("log_level", "INFO", "trace, debug, info, warn or err.", flag="log-level", live=True)
    json: bool = setting("log_json", False, "Write the log as JSON, one object per line.", flag="log-json")
    file: str = setting("log_file", None, "File, or folder with a slash at its end, for the log.", flag="log-file")
    rotate_bytes: int = setting(
        "log_rotate_bytes", 0, "Size at which a new log file is begun.", flag="log-rotate-bytes"
    )
    rotate_seconds: float = setting(
        "log_rotate_duration", "24h", "Age at which a new log file is begun.", flag="log-rotate-duration"
    )
    rotate_max_files: int = setting(
        "log_rotate_max_files", 0, "Old log files to keep; 0 keeps all, -1 none.", flag="log-rotate-max-files"
    )
    syslog: bool = setting("enable_syslog", False, "Send the log to syslog too.", flag="syslog")
    syslog_facility: str = setting("syslog_facility", "LOCAL0", "What the log is in syslog.")


class DnsConfig(msgspec.Struct, frozen=True, kw_only=True):
    alt_domain: str = setting("alt_domain", None, "A second DNS domain to answer for.", flag="alt-domain")
    recursors: tuple[str, ...] = setting(
        "recursors", None, "DNS server to ask about other names.", flag="recursor", live=True
    )
    recursor_strategy: str = setting(
        "dns_config.recursor_strategy", "sequential", "Whom to ask first: sequential or random.", live=True
    )
    recursor_timeout_seconds: float = setting(
        "dns_config.recursor_timeout", "2s", "How long to wait for each recursor.", live=True
    )
    allow_stale: bool = setting("dns_config.allow_stale", True, "Any server answers, not just the leader.", live=True)
    max_stale_seconds: float = setting(
        "dns_config.max_stale",
        "87600h",
        "The leader answers if the server last heard from it before that.",
        live=True,
    )
    use_cache: bool = setting("dns_config.use_cache", False, "Answer from the agent's cache.", live=True)
    cache_max_age_seconds: float = setting(
        "dns_config.cache_max_age", "0s", "A cached result of a prepared query is used for this long.", live=True
    )
    node_ttl_seconds: float = setting("dns_config.node_ttl", "0s", "How long nodes may be cached.", live=True)
    service_ttl: Mapping[str, float] = setting(
        "dns_config.service_ttl",
        None,
        "How long services may be cached, by name; `web*` for a prefix, `*` for all.",
        live=True,
    )
    only_passing: bool = setting(
        "dns_config.only_passing", False, "Instances with warnings are left out, too.", live=True
    )
    udp_answer_limit: int = setting(
        "dns_config.udp_answer_limit", 3, "Records in answers over UDP to clients without EDNS.", live=True
    )
    a_record_limit: int = setting("dns_config.a_record_limit", 0, "Addresses in any answer; 0 is no limit.", live=True)
    enable_truncate: bool = setting(
        "dns_config.enable_truncate", False, "Shortened answers say so; clients then ask over TCP.", live=True
    )
    disable_compression: bool = setting("dns_config.disable_compression", False, "Names are written out.", live=True)
    enable_additional_node_meta_txt: bool = setting(
        "dns_config.enable_additional_node_meta_txt", True, "Metadata of nodes comes with their addresses.", live=True
    )
    soa_refresh: int = setting("dns_config.soa.refresh", 3600, "Seconds, for secondary name servers.", live=True)
    soa_retry: int = setting("dns_config.soa.retry", 600, "Seconds, for secondary name servers.", live=True)
    soa_expire: int = setting("dns_config.soa.expire", 86400, "Seconds, for secondary name servers.", live=True)
    soa_min_ttl: int = setting(
        "dns_config.soa.min_ttl", 0, "How many seconds it may be cached that a name does not exist.", live=True
    )


class UiConfig(msgspec.Struct, frozen=True, kw_only=True):
    """The web UI. ``content_path`` begins and ends with a slash."""

    enabled: bool = setting("ui_config.enabled", False, "Serve the web UI.", flag="ui")
    dir: str = setting("ui_config.dir", None, "Folder that is served instead of the built-in page.", flag="ui-dir")
    content_path: str = setting("ui_config.content_path", "/ui/", "Path of the web UI.", flag="ui-content-path")
    dashboard_url_templates: Mapping[str, str] = setting(
        "ui_config.dashboard_url_templates",
        None,
        "`service`: a URL that the page of each service links to, with `{{Service.Name}}` and `{{Datacenter}}` in it.",
    )

    @property
    def is_served(self) -> bool:
        return self.enabled or bool(self.dir)


def _authorization_setting(name: str, help: str = "") -> Any:  # noqa: A002
    return setting(f"auto_config.authorization.static.{name}", None, help)


class AutoConfigAuthorization(msgspec.Struct, frozen=True, kw_only=True):
    """``auto_config.authorization``: how servers validate the intro tokens (JWTs) of Consul's client agents."""

    enabled: bool = setting(
        "auto_config.authorization.enabled",
        False,
        "Servers tell agents of Consul that show a JWT how to run (`auto_config` there).",
    )
    jwt_validation_pub_keys: tuple[str, ...] = _authorization_setting(
        "jwt_validation_pub_keys", "Who signs: a key in PEM."
    )
    jwks_url: str = _authorization_setting("jwks_url", "Or where the keys are.")
    jwks_ca_cert: str = _authorization_setting("jwks_ca_cert", "Whom to trust there, in PEM.")
    oidc_discovery_url: str = _authorization_setting(
        "oidc_discovery_url", "Or an identity provider that tells its keys."
    )
    oidc_discovery_ca_cert: str = _authorization_setting("oidc_discovery_ca_cert", "Whom to trust there, in PEM.")
    jwt_supported_algs: tuple[str, ...] = _authorization_setting(
        "jwt_supported_algs", "Algorithm of signatures; RS256."
    )
    bound_issuer: str = _authorization_setting("bound_issuer", "Who has to have issued it.")
    bound_audiences: tuple[str, ...] = _authorization_setting("bound_audiences", "For whom it may be.")
    claim_mappings: Mapping[str, str] = _authorization_setting("claim_mappings", "Names of claims for assertions.")
    list_claim_mappings: Mapping[str, str] = _authorization_setting(
        "list_claim_mappings", "The same for claims that are lists."
    )
    claim_assertions: tuple[str, ...] = _authorization_setting(
        "claim_assertions", 'What has to hold, as `value.host == "${node}"`.'
    )
    expiration_leeway_seconds: float = _authorization_setting("expiration_leeway", "How long one without an end holds.")
    not_before_leeway_seconds: float = _authorization_setting("not_before_leeway", "How long before its end one began.")
    clock_skew_leeway_seconds: float = _authorization_setting("clock_skew_leeway", "How far clocks may differ.")


class ConnectConfig(msgspec.Struct, frozen=True, kw_only=True):
    """Certificates for services. The CA settings are used when a cluster starts for the first time."""

    enabled: bool = setting("connect.enabled", True, "Services get certificates of a built-in CA.")
    ca_provider: str = setting("connect.ca_provider", "consul", "Who signs; only the built-in CA is there.")
    ca_config: Mapping[str, Any] = setting(
        "connect.ca_config", None, "Lifetimes and keys, such as ``leaf_cert_ttl``; at the first start."
    )


class AclTokens(msgspec.Struct, frozen=True, kw_only=True):
    """Secrets of tokens; empty where none is set."""

    initial_management: str = setting(
        "acl.tokens.initial_management",
        None,
        "A UUID: the leader makes a token with it that may do everything, once: not again after it was deleted.",
    )
    default: str = setting("acl.tokens.default", None, "For requests that carry no token.")
    agent: str = setting("acl.tokens.agent", None, "For what the agent does itself; the default one if not set.")
    agent_recovery: str = setting(
        "acl.tokens.agent_recovery", None, "Lets its bearer manage this agent, even while no server answers."
    )
    replication: str = setting(
        "acl.tokens.replication", None, "With it, servers of a secondary datacenter ask those of the primary."
    )
    config_file_service_registration: str = setting(
        "acl.tokens.config_file_service_registration", None, "For services and checks of configuration files."
    )

    def __repr__(self) -> str:
        """Tracebacks and logs may show it, so it omits the secrets."""
        return "AclTokens(…)"


class AclConfig(msgspec.Struct, frozen=True, kw_only=True):
    """Access control."""

    enabled: bool = setting("acl.enabled", False, "Access control is on.")
    default_policy: str = setting("acl.default_policy", "allow", "What holds where no rule does: allow or deny.")
    down_policy: str = setting(
        "acl.down_policy",
        "extend-cache",
        "What holds on client agents while no server answers: allow, deny, extend-cache or async-cache.",
    )
    token_ttl_seconds: float = setting("acl.token_ttl", "30s", "How long client agents rely on what they know.")
    policy_ttl_seconds: float = setting("acl.policy_ttl", "30s", "Told by auto_config: how long agents cache policies.")
    role_ttl_seconds: float = setting("acl.role_ttl", "0s", "Told by auto_config: how long agents cache roles.")
    enable_key_list_policy: bool = setting(
        "acl.enable_key_list_policy", False, "Lists of keys need the list permission."
    )
    enable_token_replication: bool = setting(
        "acl.enable_token_replication",
        False,
        "Servers of a secondary datacenter keep a copy of the primary's tokens, and may have local ones.",
    )
    enable_token_persistence: bool = setting(
        "acl.enable_token_persistence",
        False,
        "Tokens set over HTTP are kept in the data directory, not only until the next reload.",
    )
    tokens: AclTokens

    @property
    def policy_in_force(self) -> str:
        """The effective default policy. Everything is allowed while access control is off."""
        return self.default_policy if self.enabled else "allow"


class TelemetryConfig(msgspec.Struct, frozen=True, kw_only=True):
    """How metrics are named, and who gets them."""

    metrics_prefix: str = setting("telemetry.metrics_prefix", "consul", "First part of all names.")
    disable_hostname: bool = setting("telemetry.disable_hostname", False, "Keep the host out of the names of gauges.")
    filter_default: bool = setting("telemetry.filter_default", True, "Whether others are kept.", live=True)
    prefix_filter: tuple[str, ...] = setting(
        "telemetry.prefix_filter", None, "``+prefix`` keeps metrics that begin so, ``-prefix`` drops them.", live=True
    )
    prometheus_retention_seconds: float = setting(
        "telemetry.prometheus_retention_time", "0s", "More than 0: Prometheus can ask; for so long it sees old labels."
    )
    statsd_address: str = setting("telemetry.statsd_address", None, "host:port of statsd, over UDP.")
    statsite_address: str = setting("telemetry.statsite_address", None, "host:port of statsite, over TCP.")
    dogstatsd_address: str = setting(
        "telemetry.dogstatsd_addr", None, "host:port of Datadog's agent, over UDP, or unix:///path of its socket."
    )
    dogstatsd_tags: tuple[str, ...] = setting("telemetry.dogstatsd_tags", None, "Tags of all metrics for it.")
