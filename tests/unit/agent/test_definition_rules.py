"""Services and checks of configuration files that no agent starts with. The messages are those of Consul 1.16.1."""

import pytest

from pyconsul.agent.definition_validation import validate_definitions
from pyconsul.config.build import load
from pyconsul.errors import ConfigError

PROXY = 'kind = "connect-proxy" port = 1 proxy { destination_service_name = "x" %s }'


def refuse(text: str) -> None:
    validate_definitions(load(["-data-dir=nowhere", "-bind=127.0.0.1", "-node=here", "-hcl", text]))


@pytest.mark.parametrize(
    ("service", "error"),
    [
        ('kind = "mesh-gateway"', 'service "p": 1 error occurred:\n\t* Port must be non-zero for a mesh-gateway\n\n'),
        (
            PROXY % "upstreams = [{}]",
            'service "p": 1 error occurred:\n\t* upstream destination name cannot be empty\n\n',
        ),
        (
            PROXY % 'mode = "foo" mesh_gateway { mode = "bar" }',
            '2 errors occurred:\n\t* Invalid Mesh Gateway Mode: "bar"\n\t* Invalid Proxy Mode: "foo"\n\n',
        ),
        (
            'connect { sidecar_service { id = "x" connect { sidecar_service {} } } }',
            (
                "2 errors occurred:\n\t* sidecar_service can't specify an ID\n"
                "\t* sidecar_service can't have a nested sidecar_service\n\n"
            ),
        ),
        (
            'port = 1 socket_path = "/x"',
            "1 error occurred:\n\t* service p cannot have both socket path /x and address/port\n\n",
        ),
        (
            "weights { passing = 0 }",
            "1 error occurred:\n\t* Invalid weight definition for service p: Passing must be greater than 0\n\n",
        ),
        (
            'meta { "" = "1" }',
            (
                "1 error occurred:\n\t* invalid meta for service p: Couldn't load metadata pair ('', '1'): "
                "Key cannot be blank\n\n"
            ),
        ),
        (
            'check { name = "c" http = "x" }',
            'service "p": check "c": Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService checks',
        ),
    ],
)
def test_invalid_service_definition_is_refused_with_the_exact_message(service: str, error: str) -> None:
    with pytest.raises(ConfigError) as caught:
        refuse(f'service {{ name = "p" {service} }}')
    assert str(caught.value) == error


@pytest.mark.parametrize("service", ["port = 1", 'kind = "unknown"', PROXY % 'mode = "direct"', 'socket_path = "/x"'])
def test_a_valid_service_is_accepted(service: str) -> None:
    refuse(f'service {{ name = "p" {service} }}')
