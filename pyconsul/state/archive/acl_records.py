"""Tokens, policies, roles, auth methods and binding rules as Consul's archives have them."""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Iterable
from typing import Any

from pyconsul.acl.hashes import policy_hash, role_hash, token_hash
from pyconsul.acl.rules import readable_rules
from pyconsul.codec.duration import parse_duration
from pyconsul.codec.times import pack_time, unpack_time
from pyconsul.model.acl import AuthMethod, BindingRule, NodeIdentity, Policy, Role, ServiceIdentity, Token

Map = dict[str, Any]
"""When it is read, missing fields are None (``state_reader.Fields``)."""

_MANAGEMENT = "management"


def _ids(links: Iterable[Map] | None) -> list[str]:
    return [link["ID"] for link in links or ()]


def _links(ids: Iterable[str]) -> list[Map]:
    return [{"ID": id_, "Name": ""} for id_ in ids]


def _services_from(given: Iterable[Map] | None) -> list[ServiceIdentity]:
    return [ServiceIdentity(each["ServiceName"] or "", each["Datacenters"] or []) for each in given or ()]


def _services_to(services: Iterable[ServiceIdentity]) -> list[Map]:
    return [{"ServiceName": each.name, "Datacenters": each.datacenters} for each in services]


def _nodes_from(given: Iterable[Map] | None) -> list[NodeIdentity]:
    return [NodeIdentity(each["NodeName"] or "", each["Datacenter"] or "") for each in given or ()]


def _nodes_to(nodes: Iterable[NodeIdentity]) -> list[Map]:
    return [{"NodeName": each.name, "Datacenter": each.datacenter} for each in nodes]


def _indexes(record: Any) -> Map:
    return {"CreateIndex": record.create_index, "ModifyIndex": record.modify_index}


def token_from(record: Map) -> Token:
    return Token(
        accessor=record["AccessorID"] or "",
        secret=record["SecretID"] or "",
        description=record["Description"] or "",
        policies=_ids(record["Policies"]),
        roles=_ids(record["Roles"]),
        services=_services_from(record["ServiceIdentities"]),
        nodes=_nodes_from(record["NodeIdentities"]),
        local=bool(record["Local"]),
        management=record["Type"] == _MANAGEMENT,
        auth_method=record["AuthMethod"] or "",
        created_ns=unpack_time(record["CreateTime"]),
        expires_ns=unpack_time(record["ExpirationTime"]),
        create_index=record["CreateIndex"] or 0,
        modify_index=record["ModifyIndex"] or 0,
    )


def token_to(token: Token) -> Map:
    return {
        "AccessorID": token.accessor,
        "SecretID": token.secret,
        "Description": token.description,
        "Policies": _links(token.policies),
        "Roles": _links(token.roles),
        "ServiceIdentities": _services_to(token.services),
        "NodeIdentities": _nodes_to(token.nodes),
        "Local": token.local,
        "Type": _MANAGEMENT if token.management else "",
        "AuthMethod": token.auth_method,
        "CreateTime": pack_time(token.created_ns),
        "ExpirationTime": pack_time(token.expires_ns),
        "Hash": b64decode(token_hash(token)),
        **_indexes(token),
    }


def policy_from(record: Map) -> Policy:
    text = record["Rules"] or ""
    return Policy(
        id=record["ID"] or "",
        name=record["Name"] or "",
        description=record["Description"] or "",
        text=text,
        rules=readable_rules(text),
        datacenters=record["Datacenters"] or [],
        create_index=record["CreateIndex"] or 0,
        modify_index=record["ModifyIndex"] or 0,
    )


def policy_to(policy: Policy) -> Map:
    return {
        "ID": policy.id,
        "Name": policy.name,
        "Description": policy.description,
        "Rules": policy.text,
        "Datacenters": policy.datacenters or None,
        "Hash": b64decode(policy_hash(policy)),
        **_indexes(policy),
    }


def role_from(record: Map) -> Role:
    return Role(
        id=record["ID"] or "",
        name=record["Name"] or "",
        description=record["Description"] or "",
        policies=_ids(record["Policies"]),
        services=_services_from(record["ServiceIdentities"]),
        nodes=_nodes_from(record["NodeIdentities"]),
        create_index=record["CreateIndex"] or 0,
        modify_index=record["ModifyIndex"] or 0,
    )


def role_to(role: Role) -> Map:
    return {
        "ID": role.id,
        "Name": role.name,
        "Description": role.description,
        "Policies": _links(role.policies),
        "ServiceIdentities": _services_to(role.services),
        "NodeIdentities": _nodes_to(role.nodes),
        "Hash": b64decode(role_hash(role)),
        **_indexes(role),
    }


def auth_method_from(record: Map) -> AuthMethod:
    ttl = record["MaxTokenTTL"] or 0
    return AuthMethod(
        name=record["Name"] or "",
        kind=record["Type"] or "",
        display_name=record["DisplayName"] or "",
        description=record["Description"] or "",
        ttl_ns=parse_duration(ttl) if isinstance(ttl, str) else ttl,
        locality=record["TokenLocality"] or "",
        config=record["Config"] or {},
        create_index=record["CreateIndex"] or 0,
        modify_index=record["ModifyIndex"] or 0,
    )


def auth_method_to(method: AuthMethod) -> Map:
    return {
        "Name": method.name,
        "Type": method.kind,
        "DisplayName": method.display_name,
        "Description": method.description,
        "MaxTokenTTL": method.ttl_ns,
        "TokenLocality": method.locality,
        "Config": method.config,
        **_indexes(method),
    }


def binding_rule_from(record: Map) -> BindingRule:
    return BindingRule(
        id=record["ID"] or "",
        auth_method=record["AuthMethod"] or "",
        description=record["Description"] or "",
        selector=record["Selector"] or "",
        bind_type=record["BindType"] or "",
        bind_name=record["BindName"] or "",
        create_index=record["CreateIndex"] or 0,
        modify_index=record["ModifyIndex"] or 0,
    )


def binding_rule_to(rule: BindingRule) -> Map:
    return {
        "ID": rule.id,
        "AuthMethod": rule.auth_method,
        "Description": rule.description,
        "Selector": rule.selector,
        "BindType": rule.bind_type,
        "BindName": rule.bind_name,
        **_indexes(rule),
    }
