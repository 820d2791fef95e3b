"""Nodes, services, checks and network coordinates of the catalog."""

from typing import Any, NamedTuple

import msgspec

SERF_CHECK_ID = "serfHealth"
SERF_CHECK_NAME = "Serf Health Status"
SERF_ALIVE_OUTPUT = "Agent alive and reachable"
SERF_FAILED_OUTPUT = "Agent not live or unreachable"
CONSUL_SERVICE = "consul"
SNAPSHOT_SERVICE, LAST_SNAPSHOT = "consul-snapshot", "last-snapshot"
"""The program that takes snapshots, and the key in its ``Meta`` that tells when it took the last good one."""

PASSING, WARNING, CRITICAL = "passing", "warning", "critical"


class Node(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A node. None and {} of the maps are both kept, because reads show the difference."""

    id: str
    node: str
    address: str
    datacenter: str
    tagged_addresses: dict[str, str] | None = None
    meta: dict[str, str] | None = None
    create_index: int = 0
    modify_index: int = 0
    locality: dict[str, str] | None = None


class Service(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A service instance on a node. ``proxy`` and ``connect`` are kept as the JSON objects that were given."""

    node: str
    id: str
    service: str
    tags: list[str] | None = None
    address: str = ""
    meta: dict[str, str] | None = None
    port: int = 0
    weights_passing: int = 1
    weights_warning: int = 1
    enable_tag_override: bool = False
    kind: str = ""
    socket_path: str = ""
    tagged_addresses: dict[str, dict[str, Any]] | None = None
    proxy: dict[str, Any] | None = None
    connect: dict[str, Any] | None = None
    create_index: int = 0
    modify_index: int = 0
    locality: dict[str, str] | None = None
    is_sidecar: bool = False
    """Registered together with another service, and removed with it."""

    @property
    def weights(self) -> dict[str, int]:
        """The weights for DNS, by the status of the instance."""
        return {"Passing": self.weights_passing, "Warning": self.weights_warning}


class Instance(NamedTuple):
    """A service with the node that it is on."""

    node: Node
    service: Service


class Check(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """A health check. ``definition`` is the JSON object to be shown (durations already as Go texts)."""

    node: str
    check_id: str
    name: str
    status: str = CRITICAL
    notes: str = ""
    output: str = ""
    service_id: str = ""
    service_name: str = ""
    service_tags: list[str] | None = None
    type: str = ""
    interval: str = ""
    timeout: str = ""
    definition: dict[str, Any] = {}
    create_index: int = 0
    modify_index: int = 0


class Health(NamedTuple):
    """A service with the node that it is on, and the checks of both."""

    node: Node
    service: Service
    checks: list[Check]


class Coordinate(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """Where a node is in the round-trip space; ``vec``, ``error``, ``adjustment`` and ``height`` in seconds."""

    node: str
    vec: list[float]
    error: float
    adjustment: float
    height: float
