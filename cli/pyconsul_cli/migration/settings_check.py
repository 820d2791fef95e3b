"""Compares those settings of old and new servers on which agents or the protection of data depend. No IO."""

from __future__ import annotations

import json
import operator
from collections.abc import Callable, Mapping
from typing import Any

from pyconsul.codec.duration import parse_duration
from pyconsul.config.sections import CONSUL_HTTP_CONNS_PER_CLIENT, ENFORCING
from pyconsul_cli.migration.cluster import ClusterView
from pyconsul_cli.migration.settings import (
    AUTO_CONFIG,
    DEFAULTS,
    HTTP_CONNS,
    KEY_HISTORY,
    REQUEST_LIMITS,
    RPC_TLS,
    Values,
    is_default,
    is_hidden,
    is_in_force,
)
from pyconsul_cli.migration.verdict import Verdict

Rules = Mapping[str, Callable[[Any, Any], bool]]
"""By configuration key: takes the old and the new value, and tells whether the new one serves as well."""

OLD_SERVERS = "the old servers"


def _at_least(old: int, new: int) -> bool:
    """0 means no limit."""
    return new == 0 or 0 < old <= new


def _enough_connections(old: int, new: int) -> bool:
    """Like ``_at_least``, but a default, which ``-print-config`` leaves out, may be replaced by any other default."""
    return _at_least(CONSUL_HTTP_CONNS_PER_CLIENT if is_default(HTTP_CONNS, old) else old, new)


def _as_long(old: str, new: str) -> bool:
    return parse_duration(old) <= parse_duration(new)


def _as_short(old: str, new: str) -> bool:
    return _as_long(new, old)


def _covered(old: list[str], new: list[str]) -> bool:
    return all(prefix.startswith(tuple(new)) for prefix in old)


_same, _also = operator.eq, operator.le  # False <= True: the new servers may offer more

_BLOCKING: Rules = {
    "datacenter": _same,
    "domain": _same,
    "encrypt_verify_incoming": _same,
    "encrypt_verify_outgoing": _same,
    "acl.enabled": _same,
    "acl.default_policy": _same,
    "acl.down_policy": _same,
    "acl.enable_key_list_policy": _same,
    f"{RPC_TLS}verify_incoming": _same,
    f"{RPC_TLS}verify_outgoing": _same,
    f"{RPC_TLS}verify_server_hostname": _same,
    "auto_encrypt.allow_tls": _also,
    f"{AUTO_CONFIG}enabled": _also,
    "connect.enabled": _also,
}
"""If one of these fails, agents are cut off or ACLs are weakened."""
_NO_REQUEST_LIMITS = {key: value for key, value in DEFAULTS.items() if key.startswith(REQUEST_LIMITS)}
"""What holds for a version that does not show them."""
_COMPARED: Rules = {
    **_BLOCKING,
    "primary_datacenter": _same,
    "session_ttl_min": _as_short,
    "max_query_time": _as_long,
    f"{RPC_TLS}tls_min_version": _also,
    "tls.https.verify_incoming": _also,
    **{key: _same for key in DEFAULTS if key.startswith(f"{AUTO_CONFIG}static.")},
    "limits.kv_max_value_size": _at_least,
    "limits.txn_max_req_len": _at_least,
    "limits.rpc_max_conns_per_client": _at_least,
    HTTP_CONNS: _enough_connections,
    "limits.rpc_handshake_timeout": _as_long,
    "http_config.block_endpoints": _same,
    "http_config.allow_write_http_from": _same,
}


def _rules_for(*servers: Values) -> Rules:
    """Request limits matter only if one of the servers enforces them."""
    is_enforced = any(each.get(f"{REQUEST_LIMITS}mode") == ENFORCING for each in servers)
    return {**_COMPARED, **dict.fromkeys(_NO_REQUEST_LIMITS, _same)} if is_enforced else _COMPARED


def compared_values(values: Values) -> tuple[str, ...]:
    return tuple(json.dumps(values.get(key)) for key in _rules_for(values))


def compare_settings(old: Values, new: Values, name: str, old_name: str = OLD_SERVERS) -> Verdict:
    """``name``: of the new server."""
    return _compare(_rules_for(old, new), _NO_REQUEST_LIMITS | old, _NO_REQUEST_LIMITS | new, name, old_name)


def compare_key_history(old: ClusterView, new: ClusterView) -> Verdict:
    """Between two servers of pyconsul: where the new one protects former values of keys less."""
    if not all(each.is_server and each.itself.is_ours and each.debug_config for each in (old, new)):
        return Verdict()
    enabled, excluded, writers = (KEY_HISTORY + each for each in ("enabled", "exclude_prefixes", "require_write"))
    lacking = {key: DEFAULTS[key] for key in (excluded, writers)}  # the versions that do not show them have neither
    rules: Rules = {writers: _also}  # it also guards the past events of streams
    if new.settings.get(enabled, True):
        rules = {**rules, enabled: _same, excluded: _covered, f"{KEY_HISTORY}max_age": _as_short}
    return _compare(rules, lacking | old.settings, lacking | new.settings, new.name, OLD_SERVERS)


def _compare(rules: Rules, old: Values, new: Values, name: str, old_name: str) -> Verdict:
    verdict = Verdict()
    for key, suffices in rules.items():
        if not (is_in_force(key, old) and is_in_force(key, new)):
            continue
        if key not in old or key not in new or is_hidden(old[key]) or is_hidden(new[key]):
            verdict.losses.append(f"{key} cannot be compared, because a server does not show it: see that it is equal")
        elif not suffices(old[key], new[key]):
            line = f"{key} is {json.dumps(old[key])} at {old_name}, and {json.dumps(new[key])} at {name}"
            (verdict.blockers if key in _BLOCKING else verdict.losses).append(line)
    return verdict
