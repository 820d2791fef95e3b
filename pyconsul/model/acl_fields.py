"""The fields of tokens, policies, roles, auth methods and binding rules in the bodies of requests.

What clients send back from an answer, such as hashes and indexes, is taken and not kept.
"""

from __future__ import annotations

from pyconsul.codec.fields import (
    ANY,
    DURATION,
    FLAG,
    OBJECT,
    TEXT,
    TEXTS,
    Field,
    Kind,
    list_of,
    nested,
)
from pyconsul.codec.times import parse_time

TIME = Kind(lambda value: parse_time(TEXT.read(value)), {"type": "string", "format": "date-time"})
"""Nanoseconds since 1970."""

_NOT_KEPT = tuple(
    Field(name, "", ANY) for name in ("Hash", "CreateIndex", "ModifyIndex", "CreateTime", "Namespace", "Partition")
)
_LINKS = list_of(nested(Field("ID", "id", TEXT), Field("Name", "name", TEXT)))
_IDENTITIES = (
    Field(
        "ServiceIdentities",
        "services",
        list_of(nested(Field("ServiceName", "name", TEXT), Field("Datacenters", "datacenters", TEXTS))),
    ),
    Field(
        "NodeIdentities",
        "nodes",
        list_of(nested(Field("NodeName", "name", TEXT), Field("Datacenter", "datacenter", TEXT))),
    ),
)

TOKEN = (
    Field("AccessorID", "accessor", TEXT),
    Field("SecretID", "secret", TEXT),
    Field("Description", "description", TEXT),
    Field("Policies", "policies", _LINKS),
    Field("Roles", "roles", _LINKS),
    *_IDENTITIES,
    Field("Local", "local", FLAG),
    Field("AuthMethod", "auth_method", TEXT),
    Field("ExpirationTTL", "ttl_ns", DURATION),
    Field("ExpirationTime", "expires_ns", TIME),
    Field("AuthMethodNamespace", "", ANY),
    *_NOT_KEPT,
)

POLICY = (
    Field("ID", "id", TEXT),
    Field("Name", "name", TEXT),
    Field("Description", "description", TEXT),
    Field("Rules", "text", TEXT),
    Field("Datacenters", "datacenters", TEXTS),
    *_NOT_KEPT,
)

ROLE = (
    Field("ID", "id", TEXT),
    Field("Name", "name", TEXT),
    Field("Description", "description", TEXT),
    Field("Policies", "policies", _LINKS),
    *_IDENTITIES,
    *_NOT_KEPT,
)

AUTH_METHOD = (
    Field("Name", "name", TEXT),
    Field("Type", "kind", TEXT),
    Field("DisplayName", "display_name", TEXT),
    Field("Description", "description", TEXT),
    Field("MaxTokenTTL", "ttl_ns", DURATION),
    Field("TokenLocality", "locality", TEXT),
    Field("Config", "config", OBJECT),
    *_NOT_KEPT,
)

BINDING_RULE = (
    Field("ID", "id", TEXT),
    Field("Description", "description", TEXT),
    Field("AuthMethod", "auth_method", TEXT),
    Field("Selector", "selector", TEXT),
    Field("BindType", "bind_type", TEXT),
    Field("BindName", "bind_name", TEXT),
    *_NOT_KEPT,
)

LOGIN = (
    Field("AuthMethod", "auth_method", TEXT),
    Field("BearerToken", "bearer", TEXT),
    Field("Meta", "meta", OBJECT),
    Field("Namespace", "", ANY),
    Field("Partition", "", ANY),
)
