"""Extracts the settings that new servers inherit from an old server's ``/v1/agent/self``, for any version. No IO.

Every declared configuration key is inherited, unless ``_NOT_TAKEN_OVER`` matches it. A key is looked up in
``DebugConfig`` by its own name, ignoring case, dots and underscores, unless ``_SHOWN_AS`` gives another name.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any

from pyconsul.agent.info.debug_unsupported import UNLIMITED
from pyconsul.codec.duration import format_duration, parse_duration
from pyconsul.codec.redact import HIDDEN
from pyconsul.config.deprecated import TLS_VERSIONS
from pyconsul.config.keys import CONFIG, keys_with_effect
from pyconsul.config.schema import BOOL, DURATION, DURATIONS, MAP, STRING, STRINGS, Key
from pyconsul.config.sections import CONSUL_HTTP_CONNS_PER_CLIENT, REQUEST_LIMITS_MODES

Values = dict[str, Any]
"""A server's settings by configuration key. Settings that the server does not report are absent."""

RPC_TLS = "tls.internal_rpc."
AUTO_CONFIG = "auto_config.authorization."
KEY_HISTORY = "key_history."
REQUEST_LIMITS = "limits.request_limits."
HTTP_CONNS = "limits.http_max_conns_per_client"
HTTP_CONNS_IS_SET = f"{HTTP_CONNS} is set"
"""The entry of ``Values`` that says whether the server's operator has set ``HTTP_CONNS``.

The limit's value cannot tell, because pyconsul derives its default from the limit of open files.
"""

ONLY_IN_PYCONSUL = (
    KEY_HISTORY, "raft_verification.", "limits.quota_bytes", "format_upgrade_delay", "http_config.allow_pages_from",
)  # fmt: skip
"""The prefixes of the configuration keys that only pyconsul has. Consul refuses to start with them."""

_NOT_TAKEN_OVER = re.compile(
    r"""
    # of one host
    node_(name|id|meta) | locality\..* | server_name | (bind|client)_addr | advertise_addr.* | addresses\..*
    | tagged_addresses | serf_[lw]an | unix_sockets\..* | data_dir | (pid|log)_file | enable_syslog | ui_config\.dir
    | services? | checks? | watches | disable_host_node_id
    # of the old cluster's members and data
    | server | bootstrap(_expect)? | retry_join(_wan)? | (raft_)?protocol | raft_skip_entries
    | primary_datacenter_confirmed
    # of client agents
    | advertise_reconnect_timeout | auto_encrypt\.(tls|dns_san|ip_san)
    # shown as the settings of each protocol
    | tls\.defaults\..*
    # secrets for which the printed configuration has lines of its own
    | encrypt | tls\..*\.key_file | acl\.tokens\.(initial_management|agent|default|dns)
    """,
    re.VERBOSE,
)

_SHOWN_AS = {
    "acl.": "ACLResolverSettings.ACL* ACL*",
    "acl.enabled": "ACLsEnabled",
    "acl.enable_token_persistence": "ACLTokens.EnablePersistence ACLEnableTokenPersistence",
    "acl.enable_token_replication": "ACLTokenReplication",
    "alt_domain": "DNSAltDomain",
    AUTO_CONFIG: "AutoConfig.Authorizer.*",
    f"{AUTO_CONFIG}static.": "AutoConfig.Authorizer.AuthMethod.Config.* AutoConfig.Authorizer.*",
    "connect.ca_": "",  # Not read: DebugConfig adds the CA provider's defaults, and hides its secrets.
    "dns_config.": "DNS*",
    "dns_config.enable_additional_node_meta_txt": "DNSNodeMetaTXT",
    "domain": "DNSDomain",
    "enable_script_checks": "EnableRemoteScriptChecks",
    "encrypt_": "StaticRuntimeConfig.Encrypt* Encrypt*",
    "http_config.": "HTTP* *",
    "leave_on_terminate": "LeaveOnTerm",
    "limits.": "*",
    "limits.rpc_rate": "RPCRateLimit",
    "log_": "Logging.Log* Log*",
    "performance.": "*",
    "ports.": "*Port",
    "ports.serf_": "SerfPort*",
    "ports.sidecar_": "ConnectSidecar*",
    "reconnect_timeout": "ReconnectTimeout* ReconnectTimeout*LAN",
    "recursors": "DNSRecursors",
    "retry_interval": "RetryJoinInterval* RetryJoinInterval*LAN",
    "retry_max": "RetryJoinMaxAttempts* RetryJoinMaxAttempts*LAN",
    "serf_lan_allowed_cidrs": "SerfAllowedCIDRsLAN",
    "serf_wan_allowed_cidrs": "SerfAllowedCIDRsWAN",
    "skip_leave_on_interrupt": "SkipLeaveOnInt",
    "syslog_facility": "Logging.SyslogFacility SyslogFacility",
    "telemetry.prometheus_retention_time": "Telemetry.PrometheusOpts.Expiration Telemetry.PrometheusRetentionTime",
    "telemetry.statsd_address": "Telemetry.StatsdAddr",
    "telemetry.statsite_address": "Telemetry.StatsiteAddr",
    "tls.https.": "TLS.HTTPS.* *",
    "tls.https.verify_incoming": "TLS.HTTPS.VerifyIncoming VerifyIncomingHTTPS",
    "tls.https.tls_cipher_suites": "",  # Not read: Consul before 1.12 shows the suites as numbers.
    RPC_TLS: "TLS.InternalRPC.* *",
    f"{RPC_TLS}verify_incoming": "TLS.InternalRPC.VerifyIncoming VerifyIncomingRPC",
    f"{RPC_TLS}tls_cipher_suites": "",
    "ui_config.": "UIConfig.* UI*",
    "ui_config.enabled": "UIConfig.Enabled EnableUI",
}
"""The ``DebugConfig`` paths of configuration keys, by key prefix. The longest matching prefix wins.

Alternative paths are separated by spaces, with the newest version's first. ``*`` stands for the rest of the key.
"""

_ZERO_IS_DEFAULT = ("raft_snapshot_", "raft_trailing_logs", "reconnect_timeout", "log_rotate_duration", "session_ttl_")
_COMPUTED_DEFAULTS = {"session_ttl_min": "10s", "skip_leave_on_interrupt": True}
"""The effective defaults of a server, where they differ from the defaults that the configuration schema declares."""
_EMPTY: Values = {BOOL: False, DURATION: "0s", DURATIONS: {}, MAP: {}, STRING: "", STRINGS: []}
_SECTIONS = ("acl.", AUTO_CONFIG)
"""The configuration blocks whose settings take effect only if the block's ``enabled`` is true."""
_REDACTED = re.compile(rf"(?:^|[=:] *|://){HIDDEN}(?![\w/.-])")


def _default(key: Key) -> Any:
    declared = CONFIG.default(re.sub(r"^tls\.\w+", "tls.defaults", key.name))
    value = _COMPUTED_DEFAULTS.get(key.name, _EMPTY.get(key.kind) if declared is None else declared)
    return format_duration(parse_duration(str(value))) if key.kind == DURATION else value


_KEYS = [key for key in keys_with_effect() if not _NOT_TAKEN_OVER.fullmatch(key.name)]
DEFAULTS: Values = {key.name: _default(key) for key in _KEYS}
"""The default of each setting that new servers inherit, in the form that ``read_settings`` returns."""


def is_default(key: str, values: Values) -> bool:
    """Returns whether a server with these settings has the default of the configuration key, or does not report it."""
    if key == HTTP_CONNS:
        return not values.get(HTTP_CONNS_IS_SET)
    return bool(values.get(key, DEFAULTS[key]) == DEFAULTS[key])


def paths_of(key: str) -> list[str]:
    """Returns the paths at which ``DebugConfig`` may show a configuration key, in lower case and without separators."""
    beginning = max(filter(key.startswith, _SHOWN_AS), key=len, default="")
    return [_folded(path.replace("*", key.removeprefix(beginning))) for path in _SHOWN_AS.get(beginning, "*").split()]


def _folded(path: str) -> str:
    return path.lower().replace(".", "").replace("_", "")


def _flattened(section: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, Any]]:
    for name, value in section.items():
        yield _folded(prefix + name), value
        if isinstance(value, dict):
            yield from _flattened(value, prefix + name)


def _as_configured(key: Key, shown: Any) -> Any:
    if shown in (None, "", UNLIMITED) or (shown in (0, "0s") and key.name.startswith(_ZERO_IS_DEFAULT)):
        return DEFAULTS[key.name]
    if key.name == f"{REQUEST_LIMITS}mode" and shown in range(len(REQUEST_LIMITS_MODES)):
        return REQUEST_LIMITS_MODES[shown]
    if key.kind == DURATION and isinstance(shown, int):
        return format_duration(shown)
    return TLS_VERSIONS.get(shown, shown) if key.name.endswith("tls_min_version") else shown


def read_settings(debug_config: Mapping[str, Any]) -> Values:
    shown = dict(_flattened(debug_config))
    values: Values = {f"{AUTO_CONFIG}enabled": False}  # Consul before 1.8 has no auto_config.
    for key in _KEYS:
        if path := next(filter(shown.__contains__, paths_of(key.name)), ""):
            values[key.name] = _as_configured(key, shown[path])
    # Consul does not say whether the limit is set, but its default is always the same.
    differs = values.get(HTTP_CONNS, CONSUL_HTTP_CONNS_PER_CLIENT) != CONSUL_HTTP_CONNS_PER_CLIENT
    values[HTTP_CONNS_IS_SET] = debug_config.get("HTTPMaxConnsPerClientIsSet", differs)
    if debug_config.get("VerifyIncoming"):  # Before Consul 1.12, this one field covers both RPC and HTTPS.
        values[f"{RPC_TLS}verify_incoming"] = values["tls.https.verify_incoming"] = True
    if "datacenter" in values and not values.get("primary_datacenter"):
        values["primary_datacenter"] = values["datacenter"]
    return values


def is_in_force(key: str, values: Values) -> bool:
    return all(values.get(f"{each}enabled") or key == f"{each}enabled" for each in _SECTIONS if key.startswith(each))


def is_hidden(value: Any) -> bool:
    """Whether the server has redacted the value, or a part of it."""
    if isinstance(value, dict | list):
        return any(map(is_hidden, value.values() if isinstance(value, dict) else value))
    return isinstance(value, str) and _REDACTED.search(value) is not None
