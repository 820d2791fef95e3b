"""For each reloadable key: two values, and a probe that finds the key's effect in the parts of a running agent."""

import ssl
from collections.abc import Callable
from contextlib import suppress
from operator import attrgetter
from typing import Any, NamedTuple

from cryptography import x509

from pyconsul.api.cache.agent_cache import CacheKey
from pyconsul.local.definitions import EMPTY_CHECK
from pyconsul.net.outbound.tls import ANY_HTTP
from tests.process.reloads.kit import READER, ROOT, Host, client_context, with_certificate

SERVER, CLIENT = "server", "client"


class Case(NamedTuple):
    """``probe`` takes the agent's ``Host``, and may be async. ``only`` is the kind of agent that uses the key."""

    first: Any
    second: Any
    probe: Callable[[Host], Any]
    only: str = ""


def part(path):
    return lambda host: attrgetter(path)(host.agent)


def switch(probe, only=""):
    return Case(False, True, probe, only)


def dns(field, first, second):
    return Case(first, second, part(f"dns._server.responder.settings.{field}"))


def token(name):
    return Case(READER, ROOT, part(f"http.api.tokens.now.{name}"))


def bucket(limit):
    return limit and (limit.per_second, limit._burst)


def request_limits(host):
    limits = host.agent.http.api.request_limits
    return limits._mode, {kind: bucket(each) for kind, each in limits._buckets.items()}


def fetch_limit(host):
    """The limit of a cache entry that has existed since the agent's start."""
    return bucket(host.agent.http.app.cache._entry(CacheKey(b"/v1/catalog/services", (), "")).rate)


def rpc_timeout(host):
    return (host.agent._router if host.is_server else host.agent.rpc).timeout_seconds


def connection_limits(host):
    http = host.agent.http
    return http._server._clients.maximum, http._addresses._tls.handshakes.maximum, http.app.settings


def definitions(host):
    state = host.agent.local.state
    return state.services, {check_id: each.definition for check_id, each in state.checks.items()}


async def meta_in_catalog(host):
    return (await host.ask("GET", f"/v1/catalog/node/{host.agent.config.node_name}"))["Node"]["Meta"]


def watch(key):
    return [{"type": "key", "key": key, "args": ["true"]}]


def subject(der):
    certificate = x509.load_der_x509_certificate(der)
    names = [each.value for each in certificate.extensions if isinstance(each.value, x509.SubjectAlternativeName)]
    return str(certificate.subject), str(certificate.issuer), str(names)


def presented(context):
    """The certificate that a context shows in a handshake, or None."""
    is_server = context.protocol == ssl.PROTOCOL_TLS_SERVER
    other = client_context("second") if is_server else ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    if not is_server:
        other.load_cert_chain("second.pem")
        other.load_verify_locations("ca+old/ca.pem")
        other.load_verify_locations("connect-ca.pem")
        other.verify_mode = ssl.CERT_OPTIONAL
    there, back = ssl.MemoryBIO(), ssl.MemoryBIO()
    own = context.wrap_bio(back, there, is_server, None if is_server else "server.dc1.consul")
    peer = other.wrap_bio(there, back, not is_server)
    with suppress(ssl.SSLError, ValueError):
        for side in (own, peer) * 4:
            with suppress(ssl.SSLWantReadError):
                side.do_handshake()
        return (der := peer.getpeercert(binary_form=True)) and subject(der)


def described(context):
    return context and {
        "CAs": sorted(map(hash, context.get_ca_certs(binary_form=True))),
        "certificate": presented(context),
        "verification": (context.verify_mode, context.check_hostname),
        "version": context.minimum_version,
        "ciphers": [each["name"] for each in context.get_ciphers()],
    }


def https(host):
    return described(host.agent.http._addresses._tls.context)


def of_checks(host):
    tls = host.agent.local.tls.of(EMPTY_CHECK, ANY_HTTP)
    return tls.server_name, described(tls.contexts.get((True, ANY_HTTP)))


def rpc(host):
    if not host.is_server:
        return described(host.agent.rpc.dialer.context), host.agent.rpc.dialer.server_name
    dialer, port = attrgetter("dialer", "listener")(host.agent._server.connections)
    incoming = port.tls and described(port.tls.context), port.only_tls, port.server_name, port.agents_roots
    return described(dialer.context), dialer.server_name, incoming, host.agent._port._certificates.is_allowed


def all_tls(host):
    return rpc(host), https(host), of_checks(host)


GENERAL = {
    "acl.tokens.agent": token("agent"),
    "acl.tokens.agent_recovery": Case("first", "second", part("http.api.tokens.now.agent_recovery")),
    "acl.tokens.config_file_service_registration": token("config_file_service_registration"),
    "acl.tokens.default": token("default"),
    "acl.tokens.dns": token("dns"),
    "acl.tokens.replication": token("replication"),
    "cache.entry_fetch_max_burst": Case(3, 4, fetch_limit),
    "cache.entry_fetch_rate": Case(5, 6, fetch_limit),
    "check": Case({"id": "a", "name": "a", "ttl": "1h"}, {"id": "a", "name": "a", "ttl": "2h"}, definitions),
    "checks": Case([{"name": "b", "ttl": "1h"}], [{"name": "c", "ttl": "1h"}], definitions),
    "discard_check_output": switch(part("local.state.discards_output")),
    "dns_config.a_record_limit": dns("a_record_limit", 1, 2),
    "dns_config.allow_stale": dns("allow_stale", True, False),
    "dns_config.cache_max_age": dns("cache_max_age", "1s", "2s"),
    "dns_config.disable_compression": dns("disable_compression", False, True),
    "dns_config.enable_additional_node_meta_txt": dns("enable_additional_node_meta_txt", True, False),
    "dns_config.enable_truncate": dns("enable_truncate", False, True),
    "dns_config.max_stale": dns("max_stale", "1s", "2s"),
    "dns_config.node_ttl": dns("node_ttl", "1s", "2s"),
    "dns_config.only_passing": dns("only_passing", False, True),
    "dns_config.recursor_strategy": dns("random_recursor", "sequential", "random"),
    "dns_config.recursor_timeout": dns("recursor_timeout", "1s", "3s"),
    "dns_config.service_ttl": dns("service_ttl", {"a": "1s"}, {"b": "2s"}),
    "dns_config.soa.expire": dns("soa_expire", 1, 2),
    "dns_config.soa.min_ttl": dns("soa_min_ttl", 1, 2),
    "dns_config.soa.refresh": dns("soa_refresh", 1, 2),
    "dns_config.soa.retry": dns("soa_retry", 1, 2),
    "dns_config.udp_answer_limit": dns("udp_answer_limit", 1, 2),
    "dns_config.use_cache": dns("use_cache", False, True),
    "enable_agent_tls_for_checks": switch(of_checks),
    "http_config.allow_pages_from": Case(["a.example"], ["b.example"], part("http.app._cross_site._names")),
    "limits.http_max_conns_per_client": Case(50, 60, connection_limits),
    "limits.https_handshake_timeout": Case("20s", "30s", part("http._addresses._tls.handshake_seconds")),
    "limits.quota_bytes": Case(1 << 28, 1 << 29, part("_server._quota.quota_bytes"), SERVER),
    "limits.request_limits.mode": Case("permissive", "enforcing", request_limits),
    "limits.request_limits.read_rate": Case(9000, 8000, request_limits),
    "limits.request_limits.write_rate": Case(7000, 6000, request_limits),
    "limits.rpc_client_timeout": Case("70s", "80s", rpc_timeout),
    "limits.rpc_max_burst": Case(5000, 4000, lambda host: bucket(host.agent.http.app._rate)),
    "limits.rpc_max_conns_per_client": Case(50, 60, part("_server.connections.listener.clients.maximum"), SERVER),
    "limits.rpc_rate": Case(3000, 2000, lambda host: bucket(host.agent.http.app._rate)),
    "log_level": Case("warn", "debug", lambda host: host.logs.set_level.call_args),
    "node_meta": Case({"a": "1"}, {"b": "2"}, meta_in_catalog),
    "raft_snapshot_interval": Case("1m", "2m", part("_server.snapshots.timing.snapshot_interval_seconds"), SERVER),
    "raft_snapshot_threshold": Case(100, 200, part("_server.snapshots.timing.snapshot_threshold"), SERVER),
    "raft_trailing_logs": Case(100, 200, part("_server.raft.core.config.trailing_entries"), SERVER),
    "raft_verification.interval": Case("1h", "2h", part("_server.verifier.settings.interval_seconds"), SERVER),
    "raft_verification.repair": Case(True, False, part("_server.verifier.settings.repair"), SERVER),
    "recursors": dns("recursors", ["127.0.0.1:1"], ["127.0.0.1:2"]),
    "server_name": Case("first", "second", lambda host: of_checks(host)[0]),
    "service": Case({"name": "a", "port": 1}, {"name": "a", "port": 2}, definitions),
    "services": Case([{"name": "b"}], [{"name": "c"}], definitions),
    "telemetry.filter_default": Case(True, False, part("telemetry.metrics.naming._keep")),
    "telemetry.prefix_filter": Case(["+a"], ["-b"], part("telemetry.metrics.naming._rules")),
    "translate_wan_addrs": switch(part("http.app.caller.settings.translate_wan_addrs")),
    "watches": Case(watch("a"), watch("b"), lambda host: [each.plan for each in host.agent._watches._running]),
}


def tls_block(block, ca_key, probe):
    """The second values trust another CA in place of the one that has signed the certificate ``of-old``."""
    file = "/ca.pem" if ca_key == "ca_file" else ""
    suites = [f"TLS_ECDHE_ECDSA_WITH_AES_{each}" for each in ("128_GCM_SHA256", "256_GCM_SHA384")]
    values = {
        ca_key: (f"ca+old{file}", f"ca+new{file}"),
        "cert_file": ("first.pem", "second.pem"),
        "key_file": ("first.pem", "second.pem"),
        "tls_cipher_suites": suites,
        "tls_min_version": ("TLSv1_2", "TLSv1_3"),
        "verify_incoming": (True, True),
    }
    if block != "https":
        values["verify_outgoing"] = True, True
    if block == "internal_rpc":
        values["verify_server_hostname"] = False, True
    return {f"tls.{block}.{name}": Case(*pair, probe) for name, pair in values.items()}


AUTO_ENCRYPT = {
    "auto_encrypt.allow_tls": switch(all_tls, SERVER),
    "auto_encrypt.dns_san": Case(["a.example"], ["b.example"], all_tls, CLIENT),
    "auto_encrypt.ip_san": Case(["192.0.2.1"], ["192.0.2.2"], all_tls, CLIENT),
    "auto_encrypt.tls": Case(True, True, all_tls, CLIENT),
}
FOR_CHECKS = {"enable_agent_tls_for_checks": True}
VERIFYING = {"tls.internal_rpc.verify_incoming": True, "tls.internal_rpc.verify_outgoing": True}

GROUPS = {
    "general": (GENERAL, with_certificate("first")),
    "auto_encrypt": (AUTO_ENCRYPT, with_certificate("first", block="tls.internal_rpc") | VERIFYING | FOR_CHECKS),
    **{f"tls.defaults with {key}": (tls_block("defaults", key, all_tls), FOR_CHECKS) for key in ("ca_file", "ca_path")},
    **{
        f"tls of each protocol with {key}": (tls_block("internal_rpc", key, rpc) | tls_block("https", key, https), {})
        for key in ("ca_file", "ca_path")
    },
}
"""The cases that are tried together, and the settings that they need. Keys that override each other are apart."""
