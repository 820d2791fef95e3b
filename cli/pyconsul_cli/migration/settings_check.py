"""Compares those settings of old and new servers on which agents or the protection of data depend. No IO."""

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
"""For each configuration key, a function of the old and the new value that says whether the new value suffices."""

OLD_SERVERS = "the old servers"


def _at_least(old: int, new: int) -> bool:
    """Returns whether the new limit is at least as high as the old one, where 0 means unlimited."""
    return new == 0 or 0 < old <= new


def _as_long(old: str, new: str) -> bool:
    return parse_duration(old) <= parse_duration(new)


def _as_short(old: str, new: str) -> bool:
    return _as_long(new, old)


def _covered(old: list[str], new: list[str]) -> bool:
    return all(prefix.startswith(tuple(new)) for prefix in old)


# `_also` requires the new value to be at least the old one. Since False <= True, new servers may enable more.
_same, _also = operator.eq, operator.le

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
"""The rules whose violation blocks ``migrate -agents``, because agents would be cut off or ACLs weakened."""
_NO_REQUEST_LIMITS = {key: value for key, value in DEFAULTS.items() if key.startswith(REQUEST_LIMITS)}
"""The request limit settings to assume for a server whose version does not report them."""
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
    HTTP_CONNS: _at_least,
    "limits.rpc_handshake_timeout": _as_long,
    "http_config.block_endpoints": _same,
    "http_config.allow_write_http_from": _same,
}


def _rules_for(*servers: Values) -> Rules:
    """Returns the rules for comparing settings. They include the request limits only if a server enforces them."""
    is_enforced = any(each.get(f"{REQUEST_LIMITS}mode") == ENFORCING for each in servers)
    return {**_COMPARED, **dict.fromkeys(_NO_REQUEST_LIMITS, _same)} if is_enforced else _COMPARED


def compared_values(values: Values) -> tuple[str, ...]:
    return tuple(json.dumps(values.get(key)) for key in _rules_for(values))


def compare_settings(old: Values, new: Values, name: str, old_name: str = OLD_SERVERS) -> Verdict:
    """Compares an old and a new server's settings, and returns the differences that block a migration or cause a loss.

    In the messages, ``name`` stands for the new server and ``old_name`` for the old one.
    """
    rules = dict(_rules_for(old, new))
    if is_default(HTTP_CONNS, old):  # ``-print-config`` leaves a default out, so any other default may replace it.
        rules[HTTP_CONNS] = lambda _, limit: _at_least(CONSUL_HTTP_CONNS_PER_CLIENT, limit)
    return _compare(rules, _NO_REQUEST_LIMITS | old, _NO_REQUEST_LIMITS | new, name, old_name)


def compare_key_history(old: ClusterView, new: ClusterView) -> Verdict:
    """Reports the settings by which the new server protects the KV history less than the old one.

    Nothing is compared unless both are pyconsul servers that show their ``DebugConfig``.
    """
    if not all(each.is_server and each.itself.is_ours and each.debug_config for each in (old, new)):
        return Verdict()
    enabled, excluded, writers = (KEY_HISTORY + each for each in ("enabled", "exclude_prefixes", "require_write"))
    # A version that does not report these two settings does not support them, and so behaves like their defaults.
    lacking = {key: DEFAULTS[key] for key in (excluded, writers)}
    # require_write matters even if the history is disabled, because it also guards the past events of streams.
    rules: Rules = {writers: _also}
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
