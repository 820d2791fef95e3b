"""The settings that new servers take over from the old ones, as ``/v1/agent/self`` of any version shows them. No IO."""

from __future__ import annotations

import json
import operator
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from pyconsul.codec.duration import parse_duration
from pyconsul.codec.fields import snake_case
from pyconsul.codec.redact import HIDDEN
from pyconsul_cli.migration.verdict import Verdict

Values = dict[str, Any]
"""By configuration key. A setting that a server does not show is missing."""

OLD_SERVERS = "the old servers"
RPC_TLS = "tls.internal_rpc."
AUTO_CONFIG = "auto_config.authorization."
_FIELDS_OF_AUTO_CONFIG = (
    "BoundAudiences BoundIssuer ClaimMappings ListClaimMappings JWTSupportedAlgs JWTValidationPubKeys"
)


class Setting(NamedTuple):
    """``paths``: its places in ``DebugConfig``, one for each layout. ``default``: of Consul 1.16 and pyconsul.

    ``suffices(old, new)``: whether the new servers' value serves the agents as well; None: it is not compared.
    ``blocks``: if not, agents are cut off or ACLs are weakened.
    """

    key: str
    paths: str
    default: Any
    suffices: Callable[[Any, Any], bool] | None = None
    blocks: bool = False


def _at_least(old: int, new: int) -> bool:
    """0 means no limit."""
    return new == 0 or 0 < old <= new


def _as_long(old: str, new: str) -> bool:
    return parse_duration(old) <= parse_duration(new)


def _as_short(old: str, new: str) -> bool:
    return _as_long(new, old)


_same, _also = operator.eq, operator.le  # False <= True: the new servers may offer more
_JWT = "AutoConfig.Authorizer.AuthMethod.Config."

SETTINGS = (
    Setting("datacenter", "Datacenter", "", _same, True),
    Setting("primary_datacenter", "PrimaryDatacenter", "", _same),
    Setting("domain", "DNSDomain", "consul.", _same, True),
    Setting("alt_domain", "DNSAltDomain", ""),
    Setting("recursors", "DNSRecursors", []),
    Setting("translate_wan_addrs", "TranslateWANAddrs", False),
    Setting("session_ttl_min", "SessionTTLMin", "10s", _as_short),
    Setting("max_query_time", "MaxQueryTime", "10m0s", _as_long),
    Setting("default_query_time", "DefaultQueryTime", "5m0s"),
    *(
        Setting(snake_case(name), f"StaticRuntimeConfig.{name} {name}", True, _same, True)
        for name in ("EncryptVerifyIncoming", "EncryptVerifyOutgoing")
    ),
    Setting("serf_lan_allowed_cidrs", "SerfAllowedCIDRsLAN", []),
    Setting("serf_wan_allowed_cidrs", "SerfAllowedCIDRsWAN", []),
    Setting("ports.server", "ServerPort", 8300),
    Setting("ports.serf_lan", "SerfPortLAN", 8301),
    Setting("ports.serf_wan", "SerfPortWAN", 8302),
    Setting("ports.http", "HTTPPort", 8500),
    Setting("ports.https", "HTTPSPort", -1),
    Setting("ports.dns", "DNSPort", 8600),
    Setting("acl.enabled", "ACLsEnabled", False, _same, True),
    Setting("acl.default_policy", "ACLResolverSettings.ACLDefaultPolicy ACLDefaultPolicy", "allow", _same, True),
    Setting("acl.down_policy", "ACLResolverSettings.ACLDownPolicy ACLDownPolicy", "extend-cache", _same, True),
    Setting("acl.enable_key_list_policy", "ACLEnableKeyListPolicy", False, _same, True),
    Setting("acl.enable_token_persistence", "ACLTokens.EnablePersistence ACLEnableTokenPersistence", False),
    Setting("acl.enable_token_replication", "ACLTokenReplication", False),
    Setting("acl.token_ttl", "ACLResolverSettings.ACLTokenTTL ACLTokenTTL", "30s"),
    Setting("acl.policy_ttl", "ACLResolverSettings.ACLPolicyTTL ACLPolicyTTL", "30s"),
    Setting("acl.role_ttl", "ACLResolverSettings.ACLRoleTTL ACLRoleTTL", "0s"),
    *(
        Setting(f"tls.{part}.{snake_case(name)}", f"TLS.{theirs}.{name} {name}", "")
        for part, theirs in (("internal_rpc", "InternalRPC"), ("https", "HTTPS"))
        for name in ("CAFile", "CAPath", "CertFile")
    ),
    Setting(f"{RPC_TLS}verify_incoming", "TLS.InternalRPC.VerifyIncoming VerifyIncomingRPC", False, _same, True),
    *(
        Setting(RPC_TLS + snake_case(name), f"TLS.InternalRPC.{name} {name}", False, _same, True)
        for name in ("VerifyOutgoing", "VerifyServerHostname")
    ),
    Setting(f"{RPC_TLS}tls_min_version", "TLS.InternalRPC.TLSMinVersion TLSMinVersion", "TLSv1_2", _also),
    Setting("tls.https.verify_incoming", "TLS.HTTPS.VerifyIncoming VerifyIncomingHTTPS", False, _also),
    Setting("auto_encrypt.allow_tls", "AutoEncryptAllowTLS", False, _also, True),
    Setting(f"{AUTO_CONFIG}enabled", "AutoConfig.Authorizer.Enabled", False, _also, True),
    Setting(f"{AUTO_CONFIG}static.claim_assertions", "AutoConfig.Authorizer.ClaimAssertions", [], _same),
    *(
        Setting(f"{AUTO_CONFIG}static.{key}", _JWT + name, None, _same)
        for key, name in (
            *((snake_case(name), name) for name in _FIELDS_OF_AUTO_CONFIG.split()),
            ("jwks_url", "JWKSURL"),
            ("jwks_ca_cert", "JWKSCACert"),
            ("oidc_discovery_url", "OIDCDiscoveryURL"),
            ("oidc_discovery_ca_cert", "OIDCDiscoveryCACert"),
        )
    ),
    Setting("connect.enabled", "ConnectEnabled", None, _also, True),  # its default has changed
    Setting("limits.kv_max_value_size", "KVMaxValueSize", 524288, _at_least),
    Setting("limits.txn_max_req_len", "TxnMaxReqLen", 524288, _at_least),
    Setting("limits.rpc_max_conns_per_client", "RPCMaxConnsPerClient", 100, _at_least),
    Setting("limits.http_max_conns_per_client", "HTTPMaxConnsPerClient", 200, _at_least),
    Setting("limits.rpc_handshake_timeout", "RPCHandshakeTimeout", "5s", _as_long),
    Setting("performance.rpc_hold_timeout", "RPCHoldTimeout", "7s"),
    Setting("performance.leave_drain_time", "LeaveDrainTime", "5s"),
    Setting("http_config.block_endpoints", "HTTPBlockEndpoints", [], _same),
    Setting("http_config.allow_write_http_from", "AllowWriteHTTPFrom", [], _same),
    Setting("dns_config.allow_stale", "DNSAllowStale", True),
    Setting("dns_config.only_passing", "DNSOnlyPassing", False),
    Setting("dns_config.enable_truncate", "DNSEnableTruncate", False),
    Setting("dns_config.node_ttl", "DNSNodeTTL", "0s"),
    Setting("dns_config.service_ttl", "DNSServiceTTL", {}),
    Setting("gossip_lan.gossip_interval", "GossipLANGossipInterval", "200ms"),
    Setting("gossip_lan.gossip_nodes", "GossipLANGossipNodes", 3),
    Setting("gossip_lan.probe_interval", "GossipLANProbeInterval", "1s"),
    Setting("gossip_lan.probe_timeout", "GossipLANProbeTimeout", "500ms"),
    Setting("gossip_lan.retransmit_mult", "GossipLANRetransmitMult", 4),
    Setting("gossip_lan.suspicion_mult", "GossipLANSuspicionMult", 4),
)
_SECTIONS = ("acl.", AUTO_CONFIG)
"""Their settings count only if ``enabled`` is set."""


def read_settings(debug_config: Mapping[str, Any]) -> Values:
    values: Values = {f"{AUTO_CONFIG}enabled": False}  # Consul has it since 1.8
    for setting in SETTINGS:
        for path in setting.paths.split():
            *sections, name = path.split(".")
            section: Any = debug_config
            for each in sections:
                section = section.get(each) if isinstance(section, dict) else None
            if isinstance(section, dict) and name in section:
                values[setting.key] = setting.default if section[name] in (None, "") else section[name]
                break
    if debug_config.get("VerifyIncoming"):  # before 1.12, for both ports
        values[f"{RPC_TLS}verify_incoming"] = values["tls.https.verify_incoming"] = True
    if str(version := values.get(f"{RPC_TLS}tls_min_version")).startswith("tls1"):
        values[f"{RPC_TLS}tls_min_version"] = f"TLSv1_{str(version)[-1]}"
    if values.get("session_ttl_min") == "0s":
        values["session_ttl_min"] = "10s"
    if "datacenter" in values and not values.get("primary_datacenter"):
        values["primary_datacenter"] = values["datacenter"]
    return values


def is_in_force(key: str, values: Values) -> bool:
    return all(values.get(f"{each}enabled") or key == f"{each}enabled" for each in _SECTIONS if key.startswith(each))


def is_hidden(value: Any) -> bool:
    return value == HIDDEN or (isinstance(value, list) and HIDDEN in value)


def compared_values(values: Values) -> tuple[str, ...]:
    return tuple(json.dumps(values.get(setting.key)) for setting in SETTINGS if setting.suffices)


def compare_settings(old: Values, new: Values, name: str, old_name: str = OLD_SERVERS) -> Verdict:
    """``name``: of the new server."""
    verdict = Verdict()
    for key, _, _, suffices, blocks in SETTINGS:
        if suffices is None or not (is_in_force(key, old) and is_in_force(key, new)):
            continue
        if key not in old or key not in new or is_hidden(old[key]) or is_hidden(new[key]):
            verdict.losses.append(f"{key} cannot be compared, because a server does not show it: see that it is equal")
        elif not suffices(old[key], new[key]):
            line = f"{key} is {json.dumps(old[key])} at {old_name}, and {json.dumps(new[key])} at {name}"
            (verdict.blockers if blocks else verdict.losses).append(line)
    return verdict
