"""Serializes nodes, services and checks, and builds them from request bodies. See docs/reference/http/catalog.md."""

from typing import Any

import msgspec

from pyconsul.api.body_format import Forms
from pyconsul.codec.field_table import reply_converter
from pyconsul.codec.fields import serializer
from pyconsul.model.catalog import CHECK, CRITICAL, INSTANCE, NODE, SERVICE, Check, Health, Node, Service

WEIGHT_MAX = 65535

serialize_node = NODE.serialize
serialize_service = SERVICE.serialize
serialize_instance = serializer("Instance", INSTANCE)
serialize_check = CHECK.serialize


def serialize_health(health: Health) -> dict[str, Any]:
    return {
        "Node": serialize_node(health.node),
        "Service": serialize_service(health.service),
        "Checks": [serialize_check(check) for check in health.checks],
    }


NODE_FORMS = Forms(serialize_node, reply_converter(NODE))
INSTANCE_FORMS = Forms(serialize_instance, reply_converter(INSTANCE))
# RPC replies must keep nil and empty apart, because a Consul agent registers a service again if the catalog's copy
# differs from its own even in that. So tags are returned as the agent sent them, and TaggedAddresses, which are never
# nil in a Consul agent, are always a map.
_AS_REGISTERED = SERVICE.view(Tags={"empty": None}, TaggedAddresses={"omit": False, "empty": {}})
SERVICE_FORMS = Forms(serialize_service, reply_converter(_AS_REGISTERED))
CHECK_FORMS = Forms(serialize_check, reply_converter(CHECK.view(ServiceTags={"empty": None})))


def _health_in_reply(health: Health) -> dict[str, Any]:
    return {
        "Node": NODE_FORMS.msgpack(health.node),
        "Service": SERVICE_FORMS.msgpack(health.service),
        "Checks": list(map(CHECK_FORMS.msgpack, health.checks)),
    }


HEALTH_FORMS = Forms(serialize_health, _health_in_reply)


def node_of(given: dict[str, Any], datacenter: str) -> Node:
    """Builds a node record from the parsed NODE fields of a request."""
    return Node(**{"id": "", "node": "", "address": "", **given, "datacenter": given.get("datacenter") or datacenter})


def service_of(given: dict[str, Any], node: str) -> Service:
    """Builds a service record from the parsed SERVICE fields of a request. The ID defaults to the name."""
    fields = dict(given)
    weights = fields.pop("weights", {"Passing": 1, "Warning": 1})
    name = fields.setdefault("service", "")
    fields["id"] = fields.get("id") or name
    fields["connect"] = {"Native": True} if fields.get("connect", {}).get("Native") else None
    return Service(
        node=node,
        weights_passing=weights.get("Passing", 0),
        weights_warning=weights.get("Warning", 0),
        **fields,
    )


def with_valid_weights(service: Service) -> Service:
    """Returns the service, with both weights reset to their default if either is invalid."""
    if 1 <= service.weights_passing <= WEIGHT_MAX and 0 <= service.weights_warning <= WEIGHT_MAX:
        return service
    return msgspec.structs.replace(service, weights_passing=1, weights_warning=1)


def check_of(given: dict[str, Any]) -> Check:
    """Builds a check record from the parsed CHECK fields of a request.

    The ID defaults to the name, and the status to critical.
    """
    name = given.get("name", "")
    return Check(
        **{
            "node": "",
            "name": name,
            **given,
            "check_id": given.get("check_id") or name,
            "status": given.get("status") or CRITICAL,
        }
    )


def with_type(check: Check) -> Check:
    """Returns the check with its type derived from its definition, unless it already has a type.

    Catalog registrations derive the type, but transactions do not. All types except ttl, alias and script need an
    interval.
    """
    if check.type:
        return check
    has = check.definition.get
    timed = bool(has("Interval"))
    kinds = (
        ("grpc", has("GRPC") and timed),
        ("http", has("HTTP") and timed),
        ("ttl", has("TTL")),
        ("tcp", has("TCP") and timed),
        ("udp", has("UDP") and timed),
        ("alias", has("AliasNode") or has("AliasService")),
        ("docker", has("ScriptArgs") and has("DockerContainerID") and timed),
        ("script", has("ScriptArgs")),
        ("h2ping", has("H2PING") and timed),
        ("os_service", has("OSService") and timed),
    )
    return msgspec.structs.replace(check, type=next((kind for kind, fits in kinds if fits), ""))
