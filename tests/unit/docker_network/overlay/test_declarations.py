"""Which differences from a shared network are the user's."""

import pytest
from msgspec.structs import replace

from pyconsul.docker_network.overlay.declarations import SUBNET, of_driver_call, refusal
from pyconsul.docker_network.overlay.options import ENCRYPTED, MTU
from pyconsul.docker_network.overlay.records import Network

SHARED = Network(1, "10.77.0.0/24", "10.77.0.1", "docker1", name="prod")


@pytest.mark.parametrize(
    ("stored", "defaults", "chosen", "difference"),
    [
        ({ENCRYPTED: "true"}, {}, {}, ""),
        ({}, {ENCRYPTED: "true"}, {}, ""),
        ({ENCRYPTED: "true"}, {}, {ENCRYPTED: ""}, ""),
        ({}, {}, {ENCRYPTED: "", MTU: "0"}, "with encrypted=true, but keeps encrypted=false,"),
        ({ENCRYPTED: ""}, {}, {ENCRYPTED: "false"}, "with encrypted=false, but keeps encrypted=true,"),
        ({MTU: "1400"}, {}, {}, f"with {MTU}=none, but keeps {MTU}=1400,"),
    ],
)
def test_declared_network_conflicts_only_on_explicit_options_not_on_defaults(stored, defaults, chosen, difference):
    declared = of_driver_call(replace(SHARED, options=defaults | chosen), chosen)
    text = refusal(declared, replace(SHARED, options=stored), "docker2")
    assert difference in text and bool(text) == bool(difference)


@pytest.mark.parametrize(
    ("subnet", "fits"), [("10.77.0.0/24", True), ("0.0.0.0/24", True), ("0.0.0.0/26", False), ("10.5.0.0/24", False)]
)
def test_all_zero_subnet_matches_any_existing_subnet_of_the_same_prefix_length(subnet, fits):
    assert (not refusal({SUBNET: subnet}, SHARED, "docker2")) == fits
