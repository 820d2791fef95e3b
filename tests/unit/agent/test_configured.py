"""Services of configuration files, with their sidecars."""

import pytest

from pyconsul.agent.definitions import configured_checks, configured_secrets, configured_services
from pyconsul.config.build import load
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import ConfigError


def config(text: str) -> RuntimeConfig:
    return load(["-data-dir=nowhere", "-bind=127.0.0.1", "-node=here", "-hcl", text])


TWO = """
services {
  name = "web"
  port = 80
  tags = ["blue"]
  connect {
    sidecar_service {
      tagged_addresses { lan { address = "10.0.0.1" port = 1 } }
      proxy {
        upstreams { destination_name = "db" local_bind_port = 9191 config { connect_timeout_ms = 5 } }
      }
    }
  }
}
services { name = "api" port = 81 connect { sidecar_service {} } }
"""


def test_sidecar_gets_defaults_from_its_service_a_free_port_and_two_checks() -> None:
    found = configured_services(config(TWO), {"other": 21000, "api-sidecar-proxy": 21007})
    assert [service.id for service, _ in found] == ["web", "web-sidecar-proxy", "api", "api-sidecar-proxy"]
    sidecar, checks = found[1]
    assert (sidecar.kind, sidecar.port, sidecar.tags) == ("connect-proxy", 21001, ["blue"])
    assert sidecar.tagged_addresses == {"lan": {"Address": "10.0.0.1", "Port": 1}}
    assert sidecar.proxy is not None
    assert {name: sidecar.proxy[name] for name in ("DestinationServiceID", "LocalServicePort", "Upstreams")} == {
        "DestinationServiceID": "web",
        "LocalServicePort": 80,
        "Upstreams": [
            {
                "DestinationType": "service",
                "DestinationName": "db",
                "Datacenter": "",
                "LocalBindPort": 9191,
                "Config": {"connect_timeout_ms": 5},
                "MeshGateway": {},
            }
        ],
    }
    assert [(check.name, check.tcp, check.alias_service) for check in checks] == [
        ("Connect Sidecar Listening", "127.0.0.1:21001", ""),
        ("Connect Sidecar Aliasing web", "", "web"),
    ]
    assert found[3][0].port == 21007, "it keeps its port"


def test_single_expose_path_and_envoy_extension_blocks_are_read_as_lists() -> None:
    paths = 'expose { paths { path = "/x" local_path_port = 1 listener_port = 2 } }'
    proxy = f'destination_service_name = "web" {paths} envoy_extensions {{ name = "builtin/lua" }}'
    [(service, _)] = configured_services(
        config(f'service {{ name = "p" port = 1 kind = "connect-proxy" proxy {{ {proxy} }} }}'), {}
    )
    assert service.proxy is not None
    assert [path["Path"] for path in service.proxy["Expose"]["Paths"]] == ["/x"]
    assert [extension["Name"] for extension in service.proxy["EnvoyExtensions"]] == ["builtin/lua"]


def test_omitted_weight_defaults_to_1_and_the_check_block_is_numbered_after_the_checks_list() -> None:
    text = 'service { name = "web" weights { passing = 5 } check { ttl = "1s" } checks = [{ ttl = "2s" }] }'
    [(service, checks)] = configured_services(config(text), {})
    assert service.weights == {"Passing": 5, "Warning": 1}
    assert [(check.check_id, check.ttl_ns) for check in checks] == [
        ("service:web:1", 2 * 10**9), ("service:web:2", 10**9),
    ]  # fmt: skip


def test_forbidden_fields_of_a_sidecar_are_refused() -> None:
    text = 'service { name = "a" connect { sidecar_service { id = "x" connect { sidecar_service {} } } } }'
    with pytest.raises(ConfigError, match=r"2 errors occurred:\n\t\* A SidecarService cannot specify an ID"):
        configured_services(config(text), {})
    taken = {str(port): port for port in range(21000, 21256)}
    with pytest.raises(ConfigError, match="No port left for a sidecar between 21000 and 21255"):
        configured_services(config('service { name = "a" connect { sidecar_service {} } }'), taken)


@pytest.mark.parametrize(
    ("ports", "assigned"),
    [
        ("sidecar_min_port = 30000 sidecar_max_port = 30001", [30000, 30001]),
        ("sidecar_min_port = 20999", [20999, 21007]),
        ("sidecar_min_port = 30000", [21000, 21007]),  # above the last one, so the defaults apply
    ],
)
def test_sidecars_get_ports_of_the_configured_range(ports: str, assigned: list[int]) -> None:
    found = configured_services(config(f"ports {{ {ports} }} {TWO}"), {"api-sidecar-proxy": 21007})
    assert [service.port for service, _ in found if service.kind] == assigned


def test_sidecar_needs_an_explicit_port_if_the_sidecar_port_range_is_disabled() -> None:
    text = 'ports { sidecar_min_port = 0 sidecar_max_port = 0 } service { name = "a" connect { sidecar_service {%s} } }'
    assert configured_services(config(text % "port = 7"), {})[1][0].port == 7
    with pytest.raises(ConfigError, match="no port provided for sidecar_service and auto-assignment disabled"):
        configured_services(config(text % ""), {})


@pytest.mark.access_control
def test_services_sidecars_and_checks_get_the_token_of_their_definition() -> None:
    text = """
    services { id = "w1" name = "web" token = "a" check { ttl = "10s" } connect { sidecar_service {} } }
    services { name = "api" token = "b" connect { sidecar_service { token = "c" } } }
    services { name = "none" }
    checks { name = "disk" ttl = "10s" token = "d" }
    checks { name = "load" ttl = "10s" }
    """
    secrets = configured_secrets(config(text))
    assert {id_: secret for id_, secret in secrets.items() if secret} == {
        "w1": "a", "w1-sidecar-proxy": "a", "api": "b", "api-sidecar-proxy": "c",
    }  # fmt: skip
    assert [check.secret for check in configured_checks(config(text))] == ["d", ""]
