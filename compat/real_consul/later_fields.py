"""Lets responses of Consul 1.12 be compared with pyconsul's, which have the fields of 1.16.1."""

from collections.abc import Container
from typing import Any

from tests.kit.processes import Response

ADDED_SINCE_1_12 = ("PeerName", "Peer", "SamenessGroup", "ServiceLocality", "Targets", "LastIndex")
"""The fields of services, prepared queries and Raft peers that Consul 1.12 lacks."""
ADDED_TO_RESPONSES = (*ADDED_SINCE_1_12, "ExposedPort", "UDP", "OSService", "consul-version")
"""The same, and the fields of checks and of a node's metadata that Consul 1.12 lacks in some responses."""
ADDED_TO_CONFIG_ENTRIES = (
    "AccessLogs", "AllowEnablingPermissiveMutualTLS", "BalanceInboundConnections", "BalanceOutboundConnections",
    "BaseEjectionTime", "EnforcingConsecutive5xx", "EnvoyExtensions", "IdleTimeout", "JWT", "LocalConnectTimeoutMs",
    "LocalRequestTimeoutMs", "MaxEjectionPercent", "MaxInboundConnections", "MutualTLSMode", "Peer", "Peering",
    "RetryOn",
)  # fmt: skip
"""The fields that Consul 1.12 has in no kind of config entry."""


def without_fields(value: Any, names: Container[str]) -> Any:
    """A copy of a JSON value without the named fields, at any depth."""
    if isinstance(value, dict):
        return {name: without_fields(item, names) for name, item in value.items() if name not in names}
    return [without_fields(item, names) for item in value] if isinstance(value, list) else value


def shared_fields(response: Response) -> Any:
    """The response's JSON without the fields that Consul 1.12 lacks."""
    return without_fields(response.json(), ADDED_SINCE_1_12)


def entry_for_1_12(entry: dict[str, Any]) -> dict[str, Any]:
    """A config entry without the fields that Consul 1.12 refuses."""
    of_its_kind = {
        "service-defaults": ("Destination",),
        "service-resolver": ("RequestTimeout",),
        "ingress-gateway": (
            "Defaults", "MaxConnections", "MaxPendingRequests", "MaxConcurrentRequests", "PassiveHealthCheck"
        ),
    }  # fmt: skip
    found: dict[str, Any] = without_fields(entry, ADDED_TO_CONFIG_ENTRIES + of_its_kind.get(entry["Kind"], ()))
    for subset, failover in found.get("Failover", {}).items():
        if "Targets" in failover:
            found["Failover"][subset] = failover["Targets"][0]
    return found
