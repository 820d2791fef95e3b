"""Merging, building and checking the agent's configuration."""

import ipaddress
import json
import math
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest

from pyconsul.codec.go_flags import FlagError
from pyconsul.codec.hcl import parse_hcl
from pyconsul.codec.json_text import parse_json_object
from pyconsul.config.addresses import HostNetwork, ListenAddress
from pyconsul.config.build import load, read, validate_files
from pyconsul.config.checks import CHANGE_BYTES_MAX, check_protection, check_start
from pyconsul.config.flags import AGENT_FLAGS, key_of_flag
from pyconsul.config.interface_address import InterfaceAddress
from pyconsul.config.keys import CONFIG
from pyconsul.config.schema import IGNORED, NAMED, OBJECTS, Schema, decode, go_text, leaves
from pyconsul.config.sources import FILE_BYTES_MAX
from pyconsul.errors import ConfigError
from pyconsul.storage.segment import MAX_PAYLOAD_BYTES
from pyconsul_cli.certificates import create_ca
from tests.unit.config.harness import HOST, agent

DATA = Path(__file__).parent / "data"
KEY = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s="

Write = Callable[[str, str], str]


@pytest.fixture
def write(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Write:
    monkeypatch.chdir(tmp_path)

    def put(name: str, text: str) -> str:
        path = tmp_path / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
        return name

    return put


def refused(*argv: str, host: HostNetwork = HOST) -> str:
    with pytest.raises(ConfigError) as caught:
        agent(*argv, host=host)
    return str(caught.value)


def test_error_for_multiple_private_addresses_lists_them_and_suggests_bind() -> None:
    docker = InterfaceAddress("docker0", ipaddress.ip_address("172.17.0.1"), 16)
    host = HostNetwork(lambda: [docker, *HOST.interfaces()], HOST.default_routes, HOST.has_ipv6)
    assert refused(host=host).splitlines() == [
        "Multiple private IPv4 addresses found. Please configure one with 'bind' and/or 'advertise'.",
        "\t172.17.0.1 (docker0), 10.1.2.3 (eth0): choose one, for example -bind=10.1.2.3 (in a file: bind_addr)",
    ]


@pytest.mark.parametrize(
    ("given", "why"),
    [
        ("localhost", "localhost is no IP address"),
        ("127.0.23.300", "127.0.23.300 is no IP address"),
        ('{{ GetInterfaceIP "eth9" }}', '{{ GetInterfaceIP "eth9" }} finds no address on this host'),
    ],
)
def test_invalid_bind_address_is_refused_with_the_reason(given: str, why: str) -> None:
    assert refused(f"-bind={given}") == f"bind_addr cannot be empty\n\t{why}"


@pytest.mark.parametrize(
    ("given", "why"),
    [
        ('{{ range GetAllInterfaces }}{{ attr "address" . }}', "{{range}} without {{end}}"),
        ('{{ GetPrivateInterfaces | attr "adress" }}', 'unsupported attribute name "adress": choose from address,'),
        ("{{ GetPrivateIp }}", 'function "GetPrivateIp" not defined'),
    ],
)
def test_invalid_bind_template_is_reported_as_a_template_error_not_a_missing_address(given: str, why: str) -> None:
    told = refused(f"-bind={given}")
    assert told.startswith("bind_addr cannot be empty\n") and why in told and "finds no address" not in told


def plain(value: Any) -> Any:
    """A configuration as JSON values."""
    if isinstance(value, msgspec.Struct):
        return {name: plain(getattr(value, name)) for name in value.__struct_fields__}
    if isinstance(value, tuple | list):
        return [plain(item) for item in value]
    if isinstance(value, dict):
        return {name: plain(item) for name, item in value.items()}
    return value.hex() if isinstance(value, bytes) else value


# Everything -----------------------------------------------------------------------------------------------------------


def test_a_config_file_that_sets_every_key_builds_the_golden_configuration(monkeypatch: pytest.MonkeyPatch) -> None:
    """A file that sets every key gives exactly the golden configuration."""
    monkeypatch.chdir(DATA)
    found = plain(validate_files(["every_field.hcl"], network=HOST))
    assert found.pop("fixed_keys")["ports.http"] == found["ports"]["http"]
    assert found == json.loads((DATA / "every_field.json").read_text()), (
        "if that is intended, make the same change in tests/unit/config/data/every_field.json"
    )


def test_example_config_file_sets_every_applicable_key() -> None:
    def paths(schema: Schema, tree: dict[str, Any], at: str) -> list[str]:
        missing = []
        for key in schema.keys:
            value = tree.get(key.name)
            if value is None:
                missing.append(at + key.name)
            elif key.keys:
                inner = value[0] if key.kind == OBJECTS else next(iter(value.values())) if key.kind == NAMED else value
                missing += paths(schema.child(key.name), inner, f"{at}{key.name}.")
        return missing

    document = decode(CONFIG, parse_hcl((DATA / "every_field.hcl").read_text()))
    assert document.unknown == []
    assert sorted(paths(CONFIG, document.tree, "")) == [
        "advertise_reconnect_timeout",  # for clients only
        "tls.defaults.use_auto_cert",
        "tls.defaults.verify_server_hostname",
        "tls.grpc.verify_outgoing",
        "tls.grpc.verify_server_hostname",
        "tls.https.use_auto_cert",
        "tls.https.verify_server_hostname",
        "tls.internal_rpc.use_auto_cert",
    ], "set each new key in tests/unit/config/data/every_field.hcl"


def test_a_server_has_the_expected_defaults_and_no_warnings() -> None:
    config = agent("-server")
    assert config.node_name == "host1"
    assert config.datacenter == config.primary_datacenter == "dc1"
    assert (config.leave_on_terminate, config.skip_leave_on_interrupt) == (False, True)
    assert config.ports.http == 8500 and config.ports.https == -1 and config.ports.server == 8300
    assert config.addresses.bind == "0.0.0.0" and config.addresses.advertise == "10.1.2.3"
    assert config.addresses.tagged == dict.fromkeys(("lan", "lan_ipv4", "wan", "wan_ipv4"), "10.1.2.3")
    assert [str(address) for address in config.addresses.http] == ["127.0.0.1:8500"]
    assert config.addresses.https == ()
    assert config.raft.multiplier == 1
    assert config.session_ttl_min_seconds == 10
    assert config.limits.rpc_rate == math.inf
    assert config.encrypt_key == b""
    assert not config.ui.enabled
    assert config.warnings == ()


def test_client_agent_leaves_on_terminate_and_interrupt_by_default() -> None:
    config = agent("-hcl", 'advertise_reconnect_timeout = "1h"')
    assert (config.leave_on_terminate, config.skip_leave_on_interrupt) == (True, False)
    assert config.advertise_reconnect_timeout_seconds == 3600


def test_dev_mode_sets_defaults_that_files_and_flags_override(write: Write) -> None:
    config = load(["-dev"], network=HOST)
    assert config.dev and config.server and config.ui.enabled and config.enable_debug and config.disable_keyring_file
    assert config.data_dir == ""
    assert config.addresses.bind == "127.0.0.1" and config.ports.grpc == 8502 and config.log.level == "DEBUG"
    assert config.gossip_lan.probe_interval == 0.1 and config.gossip_wan.suspicion_mult == 3
    assert config.gossip_lan.gossip_nodes == 3
    write("a.hcl", 'ports { http = 1234 } log_level = "warn"')
    config = load(["-dev", "-config-file=a.hcl", "-bind=127.0.0.2", "-hcl", 'log_level = "err"'], network=HOST)
    assert config.ports.http == 1234 and config.ports.grpc == 8502
    assert config.addresses.bind == "127.0.0.2" and config.log.level == "err"


# Merging --------------------------------------------------------------------------------------------------------------


def test_config_files_flags_and_hcl_fragments_merge_in_order_of_precedence(write: Write) -> None:
    write("a.hcl", 'retry_join = ["a"] ports { http = 1 dns = 1 } node_meta { x = "a" y = "a" } node_name = "a"')
    write("b.json", '{"retry_join": ["b"], "ports": {"dns": 2}, "node_meta": {"y": "b"}, "recursors": ["8.8.8.8"]}')
    config = agent(
        "-retry-join=flag",
        "-hcl",
        'retry_join = ["hcl"] ports { https = 4 }',
        "-config-file=a.hcl",
        "-node-meta=z:flag",
        "-recursor=8.8.8.8",
        "-config-dir=b.json",
        "-recursor=9.9.9.9",
        "-http-port=3",
    )
    assert config.join.retry == ("flag", "a", "b", "hcl")
    assert (config.ports.http, config.ports.dns, config.ports.https) == (3, 2, 4)
    assert config.node_meta == {"x": "a", "y": "b", "z": "flag"}
    assert config.node_name == "a"
    assert config.files == ("a.hcl", "b.json")


def test_config_dir_is_read_in_name_order_skipping_files_that_are_not_hcl_or_json(write: Write, tmp_path: Path) -> None:
    write("d/20.json", '{"datacenter": "twenty"}')
    write("d/10.hcl", 'datacenter = "ten" node_name = "ten"')
    write("d/README", "no")
    (tmp_path / "d" / "sub").mkdir()
    write("elsewhere.hcl", 'domain = "linked."')
    (tmp_path / "d" / "15.hcl").symlink_to(tmp_path / "elsewhere.hcl")
    config = agent("-config-dir=d")
    assert (config.datacenter, config.node_name, config.domain) == ("twenty", "ten", "linked.")
    assert config.files == ("d/10.hcl", "d/15.hcl", "d/20.json")
    skipped = "skipping file d/README, extension must be .hcl or .json, or config format must be set"
    assert config.warnings == (skipped,)


def test_single_service_block_is_appended_after_the_services_list(write: Write) -> None:
    write("a.hcl", 'services = [{ name = "one" }] service { name = "two" } check { name = "c" ttl = "1s" }')
    write("b.hcl", 'service { name = "three" serviceid = "x" }'.replace(' serviceid = "x"', ""))
    config = agent("-config-file=a.hcl", "-config-file=b.hcl")
    assert [service["name"] for service in config.services] == ["one", "two", "three"]
    assert [dict(check) for check in config.checks] == [{"name": "c", "ttl": "1s"}]


def test_key_aliases_and_mixed_case_are_normalized_to_canonical_names() -> None:
    config = agent(
        "-hcl", 'CHECK { Name = "c" ScriptArgs = ["a"] serviceid = "s" TLSSkipVerify = true interval = "1s" }'
    )
    assert dict(config.checks[0]) == {
        "name": "c",
        "args": ["a"],
        "service_id": "s",
        "tls_skip_verify": True,
        "interval": "1s",
    }


def test_deprecated_keys_map_to_their_replacements_unless_those_are_set(write: Write) -> None:
    config = agent("-hcl", 'acl_datacenter = "dc9" acl_token = "t" acl_ttl = "5s" acl_default_policy = "deny"')
    assert config.primary_datacenter == "dc9" and config.acl.default_policy == "deny"
    newer = agent("-hcl", 'acl_default_policy = "old" acl { default_policy = "new" }')
    assert newer.acl.default_policy == "new"


def test_deprecated_join_tls_and_acl_keys_keep_their_effect() -> None:
    given = 'start_join = ["old"] retry_join = ["new"] verify_incoming = true ca_file = "x" acl_replication_token = "x"'
    config = read(["-data-dir=x", "-hcl", given], network=HOST)
    assert config.join.retry == ("new", "old")
    assert (config.tls.internal_rpc.verify_incoming, config.tls.https.verify_incoming) == (True, True)
    assert not config.tls.grpc.verify_incoming, "the old key never was about gRPC"
    assert config.acl.enable_token_replication


def test_tls_defaults_are_overridden_by_the_settings_of_a_protocol() -> None:
    given = 'tls { defaults { ca_file = "a" verify_outgoing = true } https { ca_file = "b" verify_outgoing = false } }'
    config = read(["-data-dir=x", "-hcl", given], network=HOST)
    assert (config.tls.internal_rpc.ca_file, config.tls.https.ca_file, config.tls.grpc.ca_file) == ("a", "b", "a")
    assert (config.tls.internal_rpc.verify_outgoing, config.tls.https.verify_outgoing) == (True, False)
    assert config.tls.https.tls_min_version == "TLSv1_2"


def test_bootstrap_expect_warning_is_omitted_once_raft_data_exists(tmp_path: Path) -> None:
    argv = ["-server", "-bootstrap-expect=2", f"-data-dir={tmp_path}"]
    assert "no failure tolerance" in agent(*argv).warnings[0]
    (tmp_path / "raft").mkdir()
    assert agent(*argv).warnings == ()


def test_an_unsupported_setting_causes_a_warning() -> None:
    given = 'telemetry { circonus_api_app = "a" } tls_min_version = "tls12" ports { https = 8501 grpc = 8502 }'
    assert agent("-hcl", given).without_effect == (
        "ports.grpc", "telemetry.circonus_api_app"
    )  # fmt: skip
    assert agent("-hcl", 'experiments = ["a"] license_path = "x" audit { enabled = true }').without_effect == (
        "audit.enabled", "experiments"
    )  # fmt: skip


def test_an_unsupported_security_setting_prevents_the_start() -> None:
    config = agent("-server", "-hcl", "auto_config { enabled = true }")
    with pytest.raises(ConfigError, match=r"^auto_config\.enabled: this version does not support this protection"):
        check_protection(config)


def test_disabled_and_development_settings_are_not_reported_as_unsupported() -> None:
    assert agent("-dev").without_effect == ()
    off = agent("-hcl", "acl { enabled = false } ports { dns = -1 https = 0 } recursors = [] verify_incoming = false")
    assert off.without_effect == () == off.unprotected
    assert agent("-dev", "-grpc-port=8503").without_effect == ("ports.grpc",)


@pytest.mark.parametrize(
    ("key", "moot", "other"),
    [
        ("rpc.enable_streaming", "true", "false"),
        ("telemetry.retry_failed_connection", "true", "false"),
        ("telemetry.disable_compat_1_9", "true", "false"),
        ("peering.enabled", "false", "true"),
        ("enable_central_service_config", "false", "true"),
        ("ports.expose_min_port", "0", "1000"),
    ],
)
def test_unsupported_key_is_not_reported_if_its_value_matches_actual_behavior(key: str, moot: str, other: str) -> None:
    group, _, name = key.rpartition(".")
    text = f"{group} {{ {name} = %s }}" if group else f"{name} = %s"
    assert agent("-hcl", text % moot).without_effect == ()
    assert agent("-hcl", text % other).without_effect == (key,)


def test_non_http_dashboard_url_is_ignored_with_a_warning() -> None:
    config = agent("-hcl", 'ui_config { dashboard_url_templates { service = "javascript:alert(1)" } }')
    assert config.ui.dashboard_url_templates == {}
    assert config.warnings == ("ui_config.dashboard_url_templates.service is ignored: it is no http or https URL",)


def test_invalid_auto_encrypt_sans_are_dropped_with_a_warning() -> None:
    config = agent("-hcl", 'auto_encrypt { dns_san = ["a", "ä", "localhost"] ip_san = ["10.0.0.1", "b", "[::1]"] }')
    assert list(map(str, config.tls.auto_encrypt_hosts)) == ["localhost", "a", "127.0.0.1", "::1", "10.0.0.1"]
    assert config.warnings == (
        'Cannot use name "ä" from AutoEncrypt.DNSSAN',
        'Cannot parse ip "b" from AutoEncrypt.IPSAN',
    )


def test_help_text_marks_exactly_the_ignored_flags_as_not_served() -> None:
    effects = {path: key.effect for path, key in leaves(CONFIG.keys)}
    for flag in AGENT_FLAGS:
        ignored = effects.get(key_of_flag(flag.name)) == IGNORED
        assert flag.help.startswith("Not served: ") == ignored, flag


def test_blank_or_comment_only_hcl_flag_is_accepted() -> None:
    assert agent("-hcl", " \n", "-hcl", "# only words").services == ()


# Types ----------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("ports = 5", "'ports' expected a map, got 'int'"),
        ("ports = []", "'ports' expected a map, got 'slice'"),
        ('node_meta = "x"', "'node_meta' expected a map, got 'string'"),
        ("node_meta { a = 1 }", "'node_meta[a]' expected type 'string', got unconvertible type 'int', value: '1'"),
        ("recursors = [1.5]", "'recursors[0]' expected type 'string', got unconvertible type 'float64', value: '1.5'"),
        (
            'checks { args = ["mysql", ["-pSECRET"]] }',
            "'checks[0].args[1]' expected type 'string', got unconvertible type '[]interface {}', value: 'hidden'",
        ),
        ("datacenter = true", "'datacenter' expected type 'string', got unconvertible type 'bool', value: 'true'"),
        (
            'domain = ["a", "b"]',
            "'domain' expected type 'string', got unconvertible type '[]interface {}', value: '[a b]'",
        ),
        (
            'server { a = "b" }',
            "'server' expected type 'bool', got unconvertible type 'map[string]interface {}', value: 'map[a:b]'",
        ),
        ('services = ["x"]', "'services[0]' expected a map, got 'string'"),
        (
            'services = [{ port = "x" }]',
            "'services[0].port' expected type 'int', got unconvertible type 'string', value: 'x'",
        ),
        (
            "check { header { a = 5 } }",
            "'check.header[a]': source data must be an array or slice, got int",
        ),
        ("watches = 1", "'watches': source data must be an array or slice, got int"),
    ],
)
def test_value_of_the_wrong_type_is_refused_with_a_decoding_error(text: str, error: str) -> None:
    assert refused("-hcl", text) == f"failed to parse flags-0.hcl: 1 error(s) decoding:\n\n* {error}"


def test_single_element_list_is_accepted_in_place_of_its_element() -> None:
    config = agent("-hcl", 'ports = [{ http = 5 }] server = [true] datacenter = ["x"]')
    assert (config.ports.http, config.server, config.datacenter) == (5, True, "x")


def test_unknown_keys_are_refused_at_any_depth() -> None:
    text = refused("-hcl", 'b = 1 a = 2 services = [{ name = "x" check { nosuch = 1 } }]')
    assert text == (
        "failed to parse flags-0.hcl: 3 errors occurred:\n"
        "\t* invalid config key services[0].check.nosuch\n\t* invalid config key a\n\t* invalid config key b\n\n"
    )


@pytest.mark.parametrize("text", ['default_intention_policy = "deny"', 'service { name = "a" ports = [{ port = 1 }] }'])
def test_a_refused_key_of_a_later_consul_says_so(text: str) -> None:
    assert "is from a Consul later than 1.16.1" in refused("-hcl", text)


def test_verify_server_hostname_in_the_tls_defaults_holds_for_rpc_unless_that_has_its_own(tmp_path: Path) -> None:
    (ca := tmp_path / "ca.pem").write_bytes(create_ca(1, "consul", "", "", []).certificate_pem)

    def verifies(more: str) -> bool:
        text = f'tls {{ defaults {{ ca_file = "{ca}" verify_server_hostname = true }} {more} }}'
        return agent("-hcl", text).tls.verify_server_hostname

    assert verifies("") and not verifies("internal_rpc { verify_server_hostname = false }")


def test_whole_numbers_in_free_form_values_are_integers() -> None:
    text = '{"snapshot_agent": {"port": 9191, "share": 0.5, "large": 1e300}}'
    for parse in (parse_hcl, parse_json_object):
        assert json.dumps(decode(CONFIG, parse(text)).tree["snapshot_agent"]) == (
            '{"port": 9191, "share": 0.5, "large": 1e+300}'
        )


def test_hcl_blocks_in_free_form_proxy_config_become_plain_maps() -> None:
    config = agent("-hcl", 'service { name = "a" proxy { config { x { y = 1 } z = [{ a = 1 }] } } }')
    assert config.services[0]["proxy"] == {"config": {"x": {"y": 1}, "z": [{"a": 1}]}}


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (None, "<nil>"),
        (5.0, "5"),
        (1e21, "1e+21"),
        (0.5, "0.5"),
        ({"b": [1, True], "a": {}}, "map[a:map[] b:[1 true]]"),
    ],
)
def test_values_are_formatted_as_go_prints_them(value: object, text: str) -> None:
    assert go_text(value) == text


# Messages that no recording has ---------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("argv", "text"),
    [
        (["-hcl", "ports { serf_wan = 8301 }", "-bind=127.0.0.1"],
         "Serf Advertise WAN address 127.0.0.1:8301 already configured for Serf Advertise LAN"),
        (["-hcl", 'addresses { dns = "::1 ::1" }'], "DNS address [::1]:8600 already configured for DNS"),
        (["-hcl", 'addresses { http = "x" }'], "1 error occurred:\n\t* addresses.http: invalid ip address: x\n\n"),
        (["-client=unix:///x"], "1 error occurred:\n\t* client_addr cannot be a unix socket\n\n"),
        (["-advertise=1.1.1.1 2.2.2.2"],
         "2 errors occurred:" + 2 * "\n\t* advertise_addr: multiple addresses found: [1.1.1.1 2.2.2.2]" + "\n\n"),
        (["-advertise=::"], "Advertise address cannot be 0.0.0.0, :: or [::]"),
        (["-bind=[::]"], "No public IPv6 address found"),
        (["-ui-content-path=/v1/"], "ui-content-path cannot have 'v[0-9]'. received: \"/v1/\""),
        (["-node-meta=:x"], "node_meta invalid: Couldn't load metadata pair ('', 'x'): Key cannot be blank"),
        (["-node-meta", f"{'k' * 129}:x"],
         (f"node_meta invalid: Couldn't load metadata pair ('{'k' * 129}', 'x'): "
          "Key is too long (limit: 128 characters)")),
        ([f"-node-meta=k{number}:" for number in range(65)],
         "node_meta invalid: Node metadata cannot contain more than 64 key/value pairs"),
        (["-hcl", "verify_incoming = true ca_file = \"x\""],
         "VerifyIncoming requires either a Cert and Key pair in the configuration file, or auto_encrypt"),
        (["-hcl", 'check { name = "x" ttl = "1" timeout = "x" }'],
         ('2 errors occurred:\n\t* check[].timeout: invalid duration: "x": time: invalid duration "x"\n'
          '\t* check[].ttl: invalid duration: "1": time: missing unit in duration "1"\n\n')),
        (["-hcl", 'dns_config { service_ttl { web = "x" } }'],
         '1 error occurred:\n\t* dns_config.service_ttl["web"]: invalid duration: "x": time: invalid duration "x"\n\n'),
        (["-serf-wan-allowed-cidrs=10.0.0.0"],
         "serf_wan_allowed_cidrs: 1 error occurred:\n\t* invalid cidr: 10.0.0.0\n\n"),
        (["-hcl", "tls { grpc { verify_outgoing = true } }"], "verify_outgoing is not valid in the tls.grpc stanza"),
        (["-hcl", "tls { https { use_auto_cert = true } }"], "use_auto_cert is only valid in the tls.grpc stanza"),
        (["-hcl", "dns_config { recursor_strategy = \"all\" }"],
         '1 error occurred:\n\t* dns_config.recursor_strategy: invalid strategy: "all"\n\n'),
        (["-encrypt=a!"], "encrypt has invalid key: illegal base64 data at input byte 1"),
    ],
)  # fmt: skip
def test_an_invalid_configuration_is_refused_with_the_exact_message(argv: list[str], text: str) -> None:
    assert refused(*argv) == text


def test_a_gossip_key_of_32_bytes_is_accepted() -> None:
    assert len(agent("-encrypt", KEY).encrypt_key) == 32


def test_an_oversized_file_is_refused(write: Write) -> None:
    write("big.hcl", "#" * (FILE_BYTES_MAX + 1))
    assert refused("-config-file=big.hcl") == f"failed to parse big.hcl: larger than {FILE_BYTES_MAX} bytes"


def test_invalid_client_addr_template_is_refused_instead_of_counting_as_empty() -> None:
    text = refused("-client={{ Nope }}")
    assert text.startswith('1 error occurred:\n\t* client_addr: error parsing "{{ Nope }}": template: function "Nope"')


def test_kv_max_value_size_is_capped_at_the_raft_entry_limit_with_a_warning() -> None:
    config = agent("-hcl", "limits { kv_max_value_size = 100000000 }")
    assert config.limits.kv_max_value_size == CHANGE_BYTES_MAX < MAX_PAYLOAD_BYTES
    assert "limits.kv_max_value_size = 100000000" in config.warnings[0]


def test_empty_client_addr_causes_a_warning() -> None:
    config = agent('-client={{ GetInterfaceIP "nosuch" }}')
    assert config.addresses.client == () and config.addresses.http == ()
    assert "client_addr is empty" in config.warnings[0]


def test_invalid_prefix_filters_cause_warnings() -> None:
    config = agent("-hcl", 'telemetry { prefix_filter = ["+a", "-b", "c", ""] }')
    assert config.warnings == (
        "Filter rule must begin with either '+' or '-': \"c\"",
        "Cannot have empty filter rule in prefix_filter",
    )


@pytest.mark.parametrize(("protocol", "word"), [("1", "low"), ("4", "high")])
def test_a_protocol_version_out_of_range_is_refused(protocol: str, word: str) -> None:
    with pytest.raises(ConfigError, match=f"Protocol version '{protocol}' too {word}. Must be in range"):
        check_start(agent("-server", f"-protocol={protocol}"))
    check_start(agent(f"-protocol={protocol}"))


# Addresses ------------------------------------------------------------------------------------------------------------


def test_an_ipv6_bind_address_sets_the_tagged_addresses() -> None:
    config = agent("-bind=[fd00::1]", "-client=::1 127.0.0.1")
    assert config.addresses.bind == "fd00::1"
    assert [str(address) for address in config.addresses.http] == ["[::1]:8500", "127.0.0.1:8500"]
    assert config.addresses.tagged == dict.fromkeys(("lan", "lan_ipv6", "wan", "wan_ipv6"), "fd00::1")


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ("::", [":::8500", "0.0.0.0:8500"]),
        (":: 0.0.0.0", [":::8500", "0.0.0.0:8500"]),
        (":: 127.0.0.1", [":::8500", "127.0.0.1:8500"]),
        ("0.0.0.0", ["0.0.0.0:8500"]),
    ],
)
def test_ipv6_wildcard_client_address_also_listens_on_ipv4(given: str, expected: list[str]) -> None:
    found = agent(f"-client={given}", "-hcl", 'addresses { https = "unix:///a.sock ::" }', "-https-port=1").addresses
    assert [f"{each.host}:{each.port}" for each in found.http] == expected
    assert found.dns == tuple(ListenAddress(each.host, 8600) for each in found.http)
    assert [each.host for each in found.https] == ["/a.sock", "::", "0.0.0.0"]


def test_advertising_an_ipv6_address_turns_wildcard_binds_into_ipv6() -> None:
    found = agent("-advertise=fd00::1", "-hcl", 'serf_lan = "0.0.0.0"').addresses
    assert {each.host for each in (found.rpc_bind, found.serf_lan_bind, found.serf_wan_bind) if each} == {"::"}
    found = agent("-advertise=10.1.2.3", "-advertise-wan=fd00::1", "-serf-lan-bind=127.0.0.1").addresses
    assert (found.bind, found.serf_lan_bind.host) == ("::", "127.0.0.1")


def test_wildcard_addresses_fall_back_to_ipv4_on_a_host_without_ipv6() -> None:
    network = HostNetwork(HOST.interfaces, HOST.default_routes, lambda: False)
    found = agent("-bind=::", "-client=0.0.0.0 ::", host=network).addresses
    assert (found.bind, found.advertise) == ("0.0.0.0", "10.1.2.3")
    assert [each.host for each in found.http] == ["0.0.0.0"]
    assert agent("-advertise=fd00::1", host=network).addresses.bind == "0.0.0.0"


def test_join_addresses_may_be_names_and_templates() -> None:
    config = agent("-join=a.example:8301", "-retry-join={{ GetPrivateIP }}", "-retry-join=provider=x a=b")
    assert config.join.retry == ("a.example:8301", "10.1.2.3", "provider=x a=b")
    assert config.warnings == ("The flag '-join' is deprecated. Use the '-retry-join' flag instead.",)


def test_empty_flag_value_counts_as_unset() -> None:
    config = agent("-node=", "-retry-join=", "-recursor=1.2.3.4 5.6.7.8", "-ui-content-path=")
    assert (config.node_name, config.join.retry, config.ui.content_path) == ("host1", (), "/ui/")
    assert config.dns.recursors == ("1.2.3.4", "5.6.7.8")


# Flags ----------------------------------------------------------------------------------------------------------------


def test_every_flag_has_a_help_sentence_and_maps_to_no_unknown_config_key() -> None:
    for flag in AGENT_FLAGS:
        path = key_of_flag(flag.name)
        if path:
            CONFIG.default(path)
        assert flag.help.endswith("."), flag.name
    assert key_of_flag("non-voting-server") == "read_replica" and key_of_flag("dev") == ""


def test_hexadecimal_port_flag_is_refused_during_flag_parsing() -> None:
    with pytest.raises(FlagError, match=r'^invalid value "0x10" for flag -dns-port: strconv\.Atoi'):
        agent("-dns-port=0x10")


@pytest.mark.parametrize("way", ["-retry-interval{flag}={value}", '-hcl=retry_interval{key} = "{value}"'])
@pytest.mark.parametrize("value", ["0", "0s", "-1s", "1ms"])
def test_retry_interval_below_100_ms_is_raised_to_100_ms_with_a_warning(way: str, value: str) -> None:
    config = agent(way.format(flag="", key="", value=value), way.format(flag="-wan", key="_wan", value=value))
    assert (config.join.retry_interval_seconds, config.join.retry_interval_wan_seconds) == (0.1, 0.1)
    assert [warning.partition(" ")[0] for warning in config.warnings] == ["retry_interval", "retry_interval_wan"]


def test_the_shortest_retry_interval_causes_no_warning() -> None:
    config = agent("-retry-interval=100ms")
    assert (config.join.retry_interval_seconds, config.join.retry_interval_wan_seconds) == (0.1, 30)
    assert config.warnings == ()
