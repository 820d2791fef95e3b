"""Builds the agent's configuration from the command line and the configuration files.

``load`` reads, merges and validates all sources. The ``values`` module fills the fields that correspond to a single
key. This module computes the fields that depend on several keys or on the host.
"""

import ipaddress
import math
import socket
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress

import msgspec

from pyconsul.codec.dns_label import dns_label_warning
from pyconsul.codec.quote import quote
from pyconsul.codec.redact import redact, redacted_errors
from pyconsul.config import checks as checks
from pyconsul.config.addresses import UNIX_PREFIX, HostNetwork, ListenAddress, is_any
from pyconsul.config.ca import check_config
from pyconsul.config.certificate_purposes import purpose_warnings
from pyconsul.config.interfaces import lacks_ipv4, private_ipv4, public_ipv6
from pyconsul.config.keys import CONFIG, keys_with_effect
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.config.schema import IGNORED, REFUSED, SERVED, Tree, leaves, look_up
from pyconsul.config.sections import (
    CONSUL_HTTP_CONNS_PER_CLIENT,
    DISABLED,
    HTTP_CONNS_PER_CLIENT,
    REQUEST_LIMITS_MODES,
    SIZE_LIMITS,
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
    UiConfig,
    UnixSockets,
)
from pyconsul.config.setting import default
from pyconsul.config.sources import DEV, Sources, error_list, from_command_line, from_files
from pyconsul.config.tls import build_tls, key_permission_warnings
from pyconsul.config.values import Values
from pyconsul.errors import CallerError, ConfigError, StorageError
from pyconsul.gossip.timings import LAN, WAN, Timings
from pyconsul.model.catalog import CRITICAL, PASSING, WARNING
from pyconsul.model.config_fields import without_unit
from pyconsul.storage.skipped_entries import ENTRY_ID
from pyconsul.system.descriptors import unreserved

SESSION_TTL_MIN_SECONDS = 10.0
"""The shortest session TTL when ``session_ttl_min`` is not set."""
RETRY_INTERVAL_MIN_SECONDS = 0.1

STATUSES = (PASSING, WARNING, CRITICAL)
_CHECK_DURATIONS = ("interval", "timeout", "ttl", "deregister_critical_service_after")


def load(
    argv: Sequence[str], *, network: HostNetwork | None = None, hostname: Callable[[], str] = socket.gethostname
) -> RuntimeConfig:
    """Loads the configuration for ``pyconsul agent ARGV``, with all validation that precedes the startup banner.

    Environment variables have no effect. Raises FlagError for an invalid command line and ConfigError for any other
    problem. The error's message is meant to be printed after the prefix ``==> ``.
    """
    config = read(argv, network=network, hostname=hostname)
    checks.check_setup(config)
    return config


def read(
    argv: Sequence[str], *, network: HostNetwork | None = None, hostname: Callable[[], str] = socket.gethostname
) -> RuntimeConfig:
    """Reads the configuration like ``load``, but skips ``check_setup``.

    That step validates the log level, the TLS files, auto-config and the data directory's contents. This function is
    for callers that only inspect an agent's settings. The agent itself uses ``load``, also for a reload.
    """
    return _Builder(from_command_line(argv), network or HostNetwork(), hostname).build()


def validate_files(
    paths: Sequence[str],
    config_format: str = "",
    *,
    network: HostNetwork | None = None,
    hostname: Callable[[], str] = socket.gethostname,
) -> RuntimeConfig:
    """Builds a configuration from these files and directories alone. Raises ConfigError if it is invalid.

    Like ``read``, it skips ``check_setup``.
    """
    return _Builder(from_files(paths, config_format), network or HostNetwork(), hostname).build()


class _Builder:
    """A builder that turns the merged sources into a validated ``RuntimeConfig``, and collects warnings."""

    def __init__(self, sources: Sources, network: HostNetwork, hostname: Callable[[], str]) -> None:
        self._sources = sources
        self._hostname = hostname
        self._network = network
        self._warnings = list(sources.warnings)
        self._values = Values(sources.tree, network)

    @redacted_errors()
    def build(self) -> RuntimeConfig:
        values, dev = self._values, self._sources.dev
        ports = self._ports()
        multiplier = values.integer("performance.raft_multiplier")
        if not 1 <= multiplier <= 10:
            raise ConfigError(f"performance.raft_multiplier cannot be {multiplier}. Must be between 1 and 10")
        server = values.boolean("server")
        bootstrap, expect = values.boolean("bootstrap"), values.integer("bootstrap_expect")
        if expect == 1:
            bootstrap, expect = True, 0
            self._warnings.append("BootstrapExpect is set to 1; this is the same as Bootstrap mode.")
        addresses = self._addresses(ports)
        if server and values.seconds("advertise_reconnect_timeout"):
            raise ConfigError("advertise_reconnect_timeout can only be used on a client")
        datacenter = values.text("datacenter").lower()
        services, own_checks = values.objects("services"), values.objects("checks")
        self._check_definitions(services, own_checks)
        values.check_durations()
        ignored, refused = _unserved(values.tree, dev)
        config = values.build(
            RuntimeConfig,
            node_name=self._node_name(),
            node_id=values.text("node_id").lower(),
            datacenter=datacenter,
            primary_datacenter=values.text("primary_datacenter").lower() or datacenter,
            dev=dev,
            server=server,
            bootstrap=bootstrap,
            bootstrap_expect=expect,
            leave_on_terminate=self._by_role("leave_on_terminate", not server),
            skip_leave_on_interrupt=self._by_role("skip_leave_on_interrupt", server),
            addresses=addresses,
            ports=ports,
            join=self._join(),
            gossip_lan=_gossip(values, "gossip_lan", LAN),
            gossip_wan=_gossip(values, "gossip_wan", WAN),
            serf_lan_allowed_cidrs=self._cidrs("serf_lan_allowed_cidrs"),
            serf_wan_allowed_cidrs=self._cidrs("serf_wan_allowed_cidrs"),
            encrypt_key=b"",
            raft=values.build(RaftTiming),
            raft_verification=self._raft_verification(),
            raft_skip_entries=self._raft_skip_entries(),
            autopilot=values.build(AutopilotDefaults),
            session_ttl_min_seconds=values.seconds("session_ttl_min") or SESSION_TTL_MIN_SECONDS,
            limits=self._limits(),
            key_history=self._key_history(),
            http=self._http(addresses),
            unix_sockets=values.build(UnixSockets),
            tls=build_tls(values, self._warnings),
            log=values.build(LogConfig),
            dns=values.build(DnsConfig, recursors=values.hosts("recursors", split=True)),
            ui=self._ui(),
            connect=self._connect(),
            introductions=values.build(AutoConfigAuthorization),
            acl=values.build(AclConfig, tokens=values.build(AclTokens)),
            cache_entry_fetch_rate=max(values.number("cache.entry_fetch_rate"), 0.0),
            cache_entry_fetch_max_burst=max(values.integer("cache.entry_fetch_max_burst"), 1),
            telemetry=values.build(TelemetryConfig),
            enable_local_script_checks=values.boolean("enable_local_script_checks")
            or values.boolean("enable_script_checks"),
            services=services,
            checks=own_checks,
            watches=values.objects("watches"),
            config_entries=values.objects("config_entries.bootstrap"),
            fixed_keys=_fixed_keys(values),
            files=tuple(self._sources.files),
            warnings=(),
            without_effect=ignored,
            unprotected=refused,
        )
        if config.format_upgrade_delay_seconds < 0:
            values.errors.append("format_upgrade_delay cannot be negative: remove it, or say how long to wait")
        self._check_others()
        values.raise_errors()
        return self._check(config)

    def _check(self, config: RuntimeConfig) -> RuntimeConfig:
        """Checks the configuration as a whole. The order decides which of several errors is reported first."""
        checks.check_names(config, self._values.integer("raft_protocol"))
        self._warnings += filter(None, [dns_label_warning("Node name", config.node_name)])
        checks.check_advertised(config.addresses.advertise, config.addresses.advertise_wan)
        self._warnings += checks.check_bootstrap(config)
        for at, entry in enumerate(config.config_entries):
            self._warnings += (f"config_entries.bootstrap[{at}]: {each}" for each in without_unit(dict(entry)))
        # Consul rejects this setting on a client agent. Here it is only a warning, since it does no harm.
        if config.introductions.enabled and not config.server:
            self._warnings.append("auto_config.authorization.enabled has no effect on a client agent")
            off = msgspec.structs.replace(config.introductions, enabled=False)
            config = msgspec.structs.replace(config, introductions=off)
        checks.check_ui(config)
        if self._values.text("segment"):
            raise ConfigError("Network segments are not supported in this version of Consul")
        checks.check_node_meta(config.node_meta)
        encrypt = self._values.text("encrypt")
        key = checks.decode_encrypt_key(encrypt) if encrypt else b""
        where = config.addresses
        wan = [where.serf_wan_advertise] if where.serf_wan_advertise is not None else []
        checks.check_unique(
            (
                ("DNS", where.dns),
                ("HTTP", where.http),
                ("HTTPS", where.https),
                ("RPC Advertise", [where.rpc_advertise]),
                ("Serf Advertise LAN", [where.serf_lan_advertise]),
                ("Serf Advertise WAN", wan),
            )
        )
        self._warnings += dict.fromkeys(self._values.warnings)
        self._warn_without_ipv4(where)
        self._warnings += key_permission_warnings(config.tls)
        self._warnings += purpose_warnings(config.tls, is_server=config.server, has_https=bool(where.https))
        if checks.has_consuls_state(config) and checks.has_own_state(config):
            self._warnings.append(f"{config.data_dir} also holds the data of a Consul server, which is not used")
        if self._values.is_set("limits.http_max_conns_per_client"):
            checks.check_descriptors(config.limits.http_max_conns_per_client)
        open_to_all = not config.acl.enabled and not config.http.allow_write_http_from
        if config.enable_script_checks and open_to_all:
            self._warnings.append(
                "using enable-script-checks without ACLs and without allow_write_http_from is DANGEROUS, "
                "use enable-local-script-checks instead, see https://www.hashicorp.com/blog/"
                "protecting-consul-from-rce-risk-in-specific-configurations/"
            )
        limits, warnings = checks.clamp_limits(config.limits)
        self._warnings += warnings
        redacted = tuple(map(redact, self._warnings))
        return msgspec.structs.replace(config, limits=limits, encrypt_key=key, warnings=redacted)

    def _node_name(self) -> str:
        return (self._values.text("node_name") or self._hostname()).strip()

    def _by_role(self, name: str, usual: bool) -> bool:
        return self._values.boolean(name) if self._values.is_set(name) else usual

    def _ports(self) -> Ports:
        port = self._values.port
        ports = Ports(**{name: port(name) for name in Ports.__struct_fields__})
        checks.check_ports(ports)
        # Consul rejects an inverted range. Here it is only a warning, since the defaults work.
        if ports.sidecar_max_port < ports.sidecar_min_port:
            self._warnings.append(
                "sidecar_min_port must be less than sidecar_max_port. To disable, set both to zero. The defaults apply."
            )
            usual = default(Ports)
            return msgspec.structs.replace(
                ports, sidecar_min_port=usual.sidecar_min_port, sidecar_max_port=usual.sidecar_max_port
            )
        return ports

    def _join(self) -> JoinConfig:
        hosts = self._values.hosts
        return self._values.build(
            JoinConfig,
            retry=hosts("retry_join"),
            retry_wan=hosts("retry_join_wan"),
            retry_interval_seconds=self._retry_interval("retry_interval"),
            retry_interval_wan_seconds=self._retry_interval("retry_interval_wan"),
        )

    def _retry_interval(self, key: str) -> float:
        seconds = self._values.seconds(key)
        if seconds < RETRY_INTERVAL_MIN_SECONDS:
            self._warnings.append(
                f"{key} = {quote(self._values.text(key))} would retry joins in a busy loop: "
                f"{RETRY_INTERVAL_MIN_SECONDS:g}s applies instead"
            )
        return max(seconds, RETRY_INTERVAL_MIN_SECONDS)

    def _limits(self) -> Limits:
        def rate(key: str) -> float:
            given = self._values.number(f"limits.{key}")
            return given if given >= 0 else math.inf

        explicit = tuple(name for name in SIZE_LIMITS if self._values.is_set(f"limits.{name}"))
        has_conns_limit = self._values.is_set("limits.http_max_conns_per_client")
        return self._values.build(
            Limits,
            http_max_conns_per_client=self._http_max_conns_per_client(),
            http_roomy_conns_per_client=0 if has_conns_limit else CONSUL_HTTP_CONNS_PER_CLIENT,
            rpc_rate=rate("rpc_rate"),
            request_mode=self._values.text("limits.request_limits.mode") or DISABLED,
            read_rate=rate("request_limits.read_rate"),
            write_rate=rate("request_limits.write_rate"),
            explicit_sizes=explicit,
        )

    def _http_max_conns_per_client(self) -> int:
        """Returns the limit on HTTP connections per client address, as configured or derived from the descriptor limit.

        The default is capped at a quarter of the file descriptors that are available to clients, but is never below
        Consul's default. The cap leaves room for other clients even if three addresses leak connections.
        """
        key = "limits.http_max_conns_per_client"
        if self._values.is_set(key):
            return self._values.integer(key)
        return max(CONSUL_HTTP_CONNS_PER_CLIENT, min(HTTP_CONNS_PER_CLIENT, unreserved(from_agent=False) // 4))

    def _raft_verification(self) -> RaftVerification:
        settings = self._values.build(RaftVerification)
        if settings.interval_seconds < 0:
            self._values.errors.append("raft_verification.interval cannot be negative: 0 turns it off")
        return settings

    def _raft_skip_entries(self) -> tuple[str, ...]:
        entries = self._values.strings("raft_skip_entries")
        self._values.errors.extend(
            f'raft_skip_entries: {quote(each)} names no entry: copy the name, such as "1207-4-96", from the message '
            "with which the server stops"
            for each in entries
            if not ENTRY_ID.fullmatch(each)
        )
        return tuple(entries)

    def _key_history(self) -> KeyHistory:
        name = "key_history.exclude_prefixes"
        prefixes = self._values.strings(name)
        for prefix in prefixes:
            if not prefix.strip("/"):
                self._values.errors.append(f"{name}: {quote(prefix)} names all keys: set key_history.enabled = false")
            elif "*" in prefix or prefix != prefix.strip():
                self._values.errors.append(
                    f'{name}: {quote(prefix)} must be the plain beginning of keys, such as "secret/": without '
                    "wildcards, and without blanks around it"
                )
        # CLI commands strip a key's leading slash, but transactions keep it. So a prefix that is configured with a
        # leading slash is also excluded without the slash.
        both = (form for prefix in prefixes for form in (prefix, prefix.lstrip("/")))
        return self._values.build(KeyHistory, exclude_prefixes=tuple(dict.fromkeys(both)))

    def _http(self, addresses: Addresses) -> HttpConfig:
        values = self._values
        http = values.build(HttpConfig)
        allowed = http.allow_write_http_from
        if bad := values.cidrs("allow_write_http_from", allowed):
            values.errors.extend(bad)
            return http
        # Clients of "localhost" prefer ::1 if the agent listens there, so allowing writes from 127.0.0.1 allows ::1
        # too.
        has_loopback = addresses.ipv6_loopback(addresses.http) or addresses.ipv6_loopback(addresses.https)
        if has_loopback and _contains(allowed, "127.0.0.1") and not _contains(allowed, "::1"):
            return msgspec.structs.replace(http, allow_write_http_from=(*allowed, "::1/128"))
        return http

    def _warn_without_ipv4(self, where: Addresses) -> None:
        every = (where.http, where.https, where.dns)
        if not any({each.host for each in listeners} & {"0.0.0.0", "::"} == {"0.0.0.0"} for listeners in every):
            return
        with suppress(StorageError):  # a sandbox may hide the interfaces, and the agent does not need them
            if lacks_ipv4(self._network.interfaces()):
                self._warnings.append(
                    "This host has no IPv4 address, and 0.0.0.0 serves no IPv6 address but ::1. For clients on other "
                    'hosts, "::" is needed in client_addr or addresses'
                )

    def _addresses(self, ports: Ports) -> Addresses:
        values = self._values
        given = values.text("bind_addr")
        earlier = len(values.errors)
        found = values.addresses("bind_addr", given)
        if not found and "{{" in given and values.errors[earlier:]:
            raise ConfigError(f"bind_addr cannot be empty\n\t{values.errors[earlier]}")
        if not found:
            why = "finds no address on this host" if "{{" in given else "is no IP address"
            raise ConfigError("bind_addr cannot be empty" + (f"\n\t{given} {why}" if given.strip() else ""))
        if len(found) > 1:
            raise ConfigError("bind_addr cannot contain multiple addresses. Use 'addresses.{dns,http,https}' instead.")
        bind = found[0]
        if bind.startswith(UNIX_PREFIX):
            raise ConfigError("bind_addr cannot be a unix socket")
        checks.check_advertised(values.text("advertise_addr"), values.text("advertise_addr_wan"))
        advertise_given = values.text("advertise_addr")
        chosen = values.one_ip("advertise_addr", advertise_given) or bind
        if is_any(chosen):
            chosen = self._detect(chosen)
        advertise = values.one_ip("advertise_addr", advertise_given) or chosen
        advertise_wan = values.one_ip("advertise_addr_wan", values.text("advertise_addr_wan")) or advertise
        client = values.ips("client_addr", values.text("client_addr"))
        if not client:
            self._warnings.append(
                "client_addr is empty, client services (DNS, HTTP, HTTPS, GRPC) will not be listening for connections"
            )
        bind = self._dual_stack(bind, advertise, advertise_wan)
        lan_bind = self._dual_stack(values.one_ip("serf_lan", values.text("serf_lan")) or bind, advertise)
        wan_bind = self._dual_stack(values.one_ip("serf_wan", values.text("serf_wan")) or bind, advertise_wan)
        wan_on = ports.serf_wan > 0
        return Addresses(
            bind=bind,
            advertise=advertise,
            advertise_wan=advertise_wan,
            client=tuple(client),
            dns=values.listeners("dns", client, ports.dns),
            http=values.listeners("http", client, ports.http),
            https=values.listeners("https", client, ports.https),
            rpc_bind=ListenAddress(bind, ports.server),
            rpc_advertise=ListenAddress(advertise, ports.server),
            serf_lan_bind=ListenAddress(lan_bind, ports.serf_lan),
            serf_lan_advertise=ListenAddress(advertise, ports.serf_lan),
            serf_wan_bind=ListenAddress(wan_bind, ports.serf_wan) if wan_on else None,
            serf_wan_advertise=ListenAddress(advertise_wan, ports.serf_wan) if wan_on else None,
            tagged=self._tagged(advertise, advertise_wan),
        )

    def _dual_stack(self, bind: str, *advertised: str) -> str:
        """Returns the address to bind. A wildcard becomes the dual-stack "::" if an IPv6 address is advertised."""
        by_ipv6 = is_any(bind) and any(":" in address for address in advertised)
        return "::" if by_ipv6 and self._network.has_ipv6() else bind

    def _detect(self, bind: str) -> str:
        """Finds the address to advertise if the agent binds all addresses."""
        kind, find = ("public IPv6", public_ipv6) if ":" in bind else ("private IPv4", private_ipv4)
        candidates = find(self._network.interfaces())
        if not candidates:
            raise ConfigError(f"No {kind} address found")
        if len(candidates) > 1:
            listed = ", ".join(f"{each.ip} ({each.name})" for each in candidates)
            routed = {route.interface for route in self._network.default_routes()}
            likely = next((each for each in candidates if each.name in routed), candidates[0])
            raise ConfigError(
                f"Multiple {kind} addresses found. Please configure one with 'bind' and/or 'advertise'.\n"
                f"\t{listed}: choose one, for example -bind={likely.ip} (in a file: bind_addr)"
            )
        return str(candidates[0].ip)

    def _tagged(self, advertise: str, advertise_wan: str) -> Mapping[str, str]:
        values = self._values
        tagged = {"lan": advertise, "wan": advertise_wan}
        for tag, address, given in (("lan", advertise, "advertise_addr"), ("wan", advertise_wan, "advertise_addr_wan")):
            family = "ipv6" if ":" in address else "ipv4"
            tagged[f"{tag}_{family}"] = address
            for other in ("ipv4", "ipv6"):
                own = values.one_ip(f"{given}_{other}", values.text(f"{given}_{other}"))
                if own:
                    tagged[f"{tag}_{other}"] = own
        return {**tagged, **values.mapping("tagged_addresses")}

    def _cidrs(self, name: str) -> tuple[str, ...]:
        texts = self._values.strings(name)
        bad = self._values.cidrs("", texts)
        if bad:
            raise ConfigError(f"{name}: {error_list(bad)}")
        return texts

    def _ui(self) -> UiConfig:
        values = self._values
        # Normalize the slashes, so that "ui" and "/ui/" give the same path.
        content_path = f"/{(values.text('ui_config.content_path') or 'ui').strip('/')}/".replace("//", "/")
        dashboards = {}
        for name, url in values.mapping("ui_config.dashboard_url_templates").items():
            if url.lower().startswith(("http://", "https://")):
                dashboards[name] = url
            else:  # Consul rejects such a URL. Here it is only a warning, since the agent works without the link.
                self._warnings.append(
                    f"ui_config.dashboard_url_templates.{name} is ignored: it is no http or https URL"
                )
        return values.build(UiConfig, content_path=content_path, dashboard_url_templates=dashboards)

    def _connect(self) -> ConnectConfig:
        found = self._values.build(ConnectConfig)
        try:
            check_config(found.ca_provider, found.ca_config)
        except CallerError as error:
            self._values.errors.append(f"connect.ca_config: {error}")
        return found

    def _check_others(self) -> None:
        """Validates DNS recursors, request limits and metric filters, with Consul's errors and warnings."""
        values = self._values
        if any(is_any(recursor) for recursor in values.hosts("recursors", split=True)):
            raise ConfigError(f"DNS recursor address cannot be {checks.ANY_ADDRESS}")
        mode, strategy = values.text("limits.request_limits.mode"), values.text("dns_config.recursor_strategy")
        if mode and mode not in REQUEST_LIMITS_MODES:
            values.errors.append(f"limits.request_limits.mode: invalid mode: {quote(mode)}")
        if strategy not in ("", "sequential", "random"):
            values.errors.append(f"dns_config.recursor_strategy: invalid strategy: {quote(strategy)}")
        for rule in values.strings("telemetry.prefix_filter"):
            if not rule:
                self._warnings.append("Cannot have empty filter rule in prefix_filter")
            elif rule[0] not in "+-":
                self._warnings.append(f"Filter rule must begin with either '+' or '-': \"{rule}\"")

    def _check_definitions(
        self, services: Sequence[dict[str, object]], own_checks: Sequence[dict[str, object]]
    ) -> None:
        """Validates the durations and statuses of configured health checks. Registration validates the other fields."""
        definitions = list(own_checks)
        for service in services:
            one, several = service.get("check"), service.get("checks")
            definitions += [one] if isinstance(one, dict) else []
            definitions += [check for check in several if isinstance(check, dict)] if isinstance(several, list) else []
        for check in definitions:
            self._check_status(check)
            for name in _CHECK_DURATIONS:
                text = check.get(name)
                if isinstance(text, str):
                    self._values.check_duration(f"check[].{name}", text)

    def _check_status(self, check: dict[str, object]) -> None:
        """Normalizes a check's initial status. Consul accepts any string; here an unknown one becomes critical."""
        given = check.get("status")
        if not isinstance(given, str) or not given:
            return
        check["status"] = given.lower()
        if given.lower() not in STATUSES:
            check["status"] = CRITICAL
            name, known = quote(str(check.get("name") or check.get("id") or "")), ", ".join(STATUSES)
            self._warnings.append(f"check {name} begins as {CRITICAL}: status {quote(given)} is none of {known}")


def _contains(networks: Sequence[str], ip: str) -> bool:
    return any(ipaddress.ip_address(ip) in ipaddress.ip_network(each, strict=False) for each in networks)


def _gossip(values: Values, pool: str, base: Timings) -> Timings:
    """Reads the timings of the LAN or WAN gossip pool. Timings without a configuration key come from ``base``."""
    return msgspec.structs.replace(
        base,
        gossip_interval=values.seconds(f"{pool}.gossip_interval"),
        gossip_nodes=values.integer(f"{pool}.gossip_nodes"),
        probe_interval=values.seconds(f"{pool}.probe_interval"),
        probe_timeout=values.seconds(f"{pool}.probe_timeout"),
        suspicion_mult=values.integer(f"{pool}.suspicion_mult"),
        retransmit_mult=values.integer(f"{pool}.retransmit_mult"),
    )


def _fixed_keys(values: Values) -> dict[str, object]:
    return {key.name: values.get(key.name) for key in keys_with_effect() if not key.live and values.is_set(key.name)}


def _unserved(tree: Tree, dev: bool) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Returns the unsupported keys that are set: first the ignored ones, then those that prevent a start.

    A key is not reported if its value asks for what pyconsul does anyway, or if only ``-dev`` sets it.
    """
    found: dict[str, list[str]] = {IGNORED: [], REFUSED: []}
    for path, key in sorted(leaves(CONFIG.keys)):
        value = look_up(tree, path)
        # pyconsul does not use these TTLs itself. It only passes them to Consul's agents in auto-config responses.
        if path in ("acl.policy_ttl", "acl.role_ttl"):
            is_used = look_up(tree, "auto_config.authorization.enabled") or value in (None, key.default)
            found[IGNORED] += () if is_used else (path,)
        elif key.effect != SERVED and key.asks_for_more(value) and not (dev and look_up(DEV, path) == value):
            found[key.effect].append(path)
    return tuple(found[IGNORED]), tuple(found[REFUSED])
