"""Nodes, services, checks, coordinates and sessions as Consul's archives have them.

Their fields are those of the HTTP API, but durations are numbers. What is missing counts as empty, for Consul too.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from pyconsul.codec.duration import parse_duration
from pyconsul.codec.fields import Kind, Reader
from pyconsul.model.catalog import Check, Coordinate, Node, Service
from pyconsul.model.record_fields import CHECK, NODE, PROXY, SERVICE
from pyconsul.model.session import ServiceCheckRef, Session

Map = dict[str, Any]
"""When it is read, missing fields are None (``state_reader.Fields``)."""

_read_node, _read_service, _read_check = (Reader(fields, strict=False) for fields in (NODE, SERVICE, CHECK))
_DURATIONS = ("Interval", "Timeout", "DeregisterCriticalServiceAfter")


_LOCALITY = ("Region", "Zone")


def _known(record: Map | None, names: Iterable[str]) -> Map | None:
    """The record without the fields that later versions of Consul may have added."""
    return None if record is None else {name: record[name] for name in names}


def node_from(record: Map) -> Node:
    fields = _read_node({**record, "Meta": record["NodeMeta"], "Locality": _known(record["Locality"], _LOCALITY)})
    return Node(**{"id": "", "node": "", "address": "", "datacenter": "", **fields})


def node_to(node: Node) -> Map:
    return {
        "ID": node.id,
        "Node": node.node,
        "Address": node.address,
        "Datacenter": node.datacenter,
        "TaggedAddresses": node.tagged_addresses,
        "NodeMeta": node.meta,
        "Locality": node.locality,
        "CreateIndex": node.create_index,
        "ModifyIndex": node.modify_index,
    }


def service_from(record: Map, node: str) -> Service:
    addresses = record["TaggedAddresses"] or {}
    known = {
        "Connect": None,
        "Locality": _known(record["Locality"], _LOCALITY),
        "Proxy": None,
        "TaggedAddresses": {name: _known(each, ("Address", "Port")) for name, each in addresses.items()},
        "Weights": _known(record["Weights"], ("Passing", "Warning")),
    }
    fields = _read_service({**record, **known})
    weights = fields.pop("weights", {"Passing": 1, "Warning": 1})
    proxy = record["Proxy"]
    return Service(
        **{"id": "", "service": "", **fields},
        node=node,
        weights_passing=weights.get("Passing", 1),
        weights_warning=weights.get("Warning", 1),
        proxy=PROXY.read(known_fields(proxy, PROXY)) if fields.get("kind") and proxy else None,
        connect={"Native": True} if (record["Connect"] or {}).get("Native") else None,
        is_sidecar=bool(record["LocallyRegisteredAsSidecar"]),
    )


def service_to(service: Service) -> Map:
    return {
        "Kind": service.kind,
        "ID": service.id,
        "Service": service.service,
        "Tags": service.tags,
        "Address": service.address,
        "TaggedAddresses": service.tagged_addresses,
        "Meta": service.meta,
        "Port": service.port,
        "SocketPath": service.socket_path,
        "Weights": service.weights,
        "EnableTagOverride": service.enable_tag_override,
        "Locality": service.locality,
        "Proxy": service.proxy or {},
        "Connect": service.connect or {},
        "LocallyRegisteredAsSidecar": service.is_sidecar,
        "CreateIndex": service.create_index,
        "ModifyIndex": service.modify_index,
    }


def check_from(record: Map) -> Check:
    return Check(**{"node": "", "check_id": "", "name": "", **_read_check(record)})


def check_to(check: Check) -> Map:
    definition = dict(check.definition)
    for name in _DURATIONS:
        if name in definition:
            definition[name] = parse_duration(definition[name])
    return {
        "Node": check.node,
        "CheckID": check.check_id,
        "Name": check.name,
        "Status": check.status,
        "Notes": check.notes,
        "Output": check.output,
        "ServiceID": check.service_id,
        "ServiceName": check.service_name,
        "ServiceTags": check.service_tags,
        "Type": check.type,
        "Interval": check.interval,
        "Timeout": check.timeout,
        "Definition": definition,
        "CreateIndex": check.create_index,
        "ModifyIndex": check.modify_index,
    }


def coordinate_from(record: Map) -> Coordinate:
    found = record["Coord"]
    return Coordinate(
        record["Node"] or "",
        [float(each) for each in found["Vec"] or ()],
        *(float(found[name] or 0) for name in ("Error", "Adjustment", "Height")),
    )


def coordinate_to(row: Coordinate) -> Map:
    found = {"Vec": row.vec, "Error": row.error, "Adjustment": row.adjustment, "Height": row.height}
    return {"Node": row.node, "Segment": "", "Coord": found}


def session_from(record: Map) -> Session:
    references = record["ServiceChecks"]
    return Session(
        id=record["ID"] or "",
        name=record["Name"] or "",
        node=record["Node"] or "",
        lock_delay_ns=record["LockDelay"] or 0,
        behavior=record["Behavior"] or "release",
        ttl=record["TTL"] or "",
        node_checks=record["NodeChecks"],
        service_checks=(
            None
            if references is None
            else [ServiceCheckRef(each["ID"] or "", each["Namespace"] or "") for each in references]
        ),
        checks=record["Checks"] or [],
        create_index=record["CreateIndex"] or 0,
        modify_index=record["ModifyIndex"] or 0,
    )


def session_to(session: Session) -> Map:
    references = session.service_checks
    return {
        "ID": session.id,
        "Name": session.name,
        "Node": session.node,
        "LockDelay": session.lock_delay_ns,
        "Behavior": session.behavior,
        "TTL": session.ttl,
        "NodeChecks": session.node_checks,
        "ServiceChecks": references and [{"ID": each.id, "Namespace": each.namespace} for each in references],
        "Checks": session.checks or None,
        "CreateIndex": session.create_index,
        "ModifyIndex": session.modify_index,
    }


def known_fields(value: Any, kind: Kind) -> Any:
    """An object without the fields that later versions of Consul may have added, and all objects in it."""
    if isinstance(value, list):
        return [known_fields(item, kind) for item in value]
    if not isinstance(value, dict) or not kind.inner:
        return value
    return {each.name: known_fields(value[each.name], each.kind) for each in kind.inner if each.name in value}
