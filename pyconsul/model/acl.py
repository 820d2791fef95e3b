"""The ACL records, each with its table of fields: tokens, policies, roles, auth methods and binding rules.

Links between records are IDs. One whose target is gone counts for nothing. Times are in nanoseconds since 1970.
A record's ``hash`` covers its content: replication and tools compare it to see whether anything has changed.
"""

from collections.abc import Iterable, Iterator
from typing import Any, Union

import msgspec

from pyconsul.codec.blake2 import blake2b
from pyconsul.codec.field_table import (
    records_of,
    table_of,
)
from pyconsul.codec.fields import (
    ANY,
    BYTES,
    DURATION,
    FLAG,
    OBJECT,
    TEXT,
    TEXTS,
    Field,
    a_list,
    an_object,
    as_json,
    list_of,
    nested,
)
from pyconsul.model.common import READ_ONLY_INDEXES, TIME, ZERO_TIME

WEAK, FOLLOWS, UNREADABLE = "weak", "follows", "unreadable"
"""Claims of rules that do not stand for themselves (``pyconsul.acl.merging``)."""


_IGNORED = (Field("Namespace", "", ANY), Field("Partition", "", ANY))
_NO_HASH, _NO_CREATE_TIME = Field("Hash", "", ANY), Field("CreateTime", "", ANY)
"""Clients may send them with any record."""
_HASH = Field("Hash", "hash", BYTES, read_only=True)


def _hash(*parts: str) -> bytes:
    return blake2b("".join(parts).encode(), digest_size=32).digest()


def _links(ids: Iterable[str]) -> list[dict[str, str]]:
    """Only the API knows the names."""
    return [{"ID": id_, "Name": ""} for id_ in ids]


def _linked_ids(links: Any) -> list[str]:
    """Each ID once."""
    return list(dict.fromkeys(TEXT.read(an_object(as_json(link)).get("ID")) for link in a_list(links)))


LINKS = list_of(nested(Field("ID", "id", TEXT), Field("Name", "name", TEXT)))._replace(
    serialize=_links,
    to_msgpack=_links,
    from_msgpack=_linked_ids,
)
"""The IDs of policies or roles."""


class Rule(msgspec.Struct, array_like=True, frozen=True):
    """Gives a level (``deny``, ``read``, ``list`` or ``write``) on the resources of a kind with this name, or, if
    ``prefix`` is set, with names that begin so. Kinds without names, such as ``operator``, have an empty one.

    ``claim``: how it stands beside other rules for the same name. Empty: it counts fully. ``WEAK``: any other goes
    before it. ``FOLLOWS``: it only follows from the permission for a service. ``UNREADABLE``: it stands for a text that
    cannot be read, and denies everything.
    """

    kind: str
    name: str
    prefix: bool
    level: str
    claim: str = ""


class Policy(msgspec.Struct, array_like=True, frozen=True, tag=1):
    """``text``: the rules as they were written. ``rules``: what they meant then; they keep this meaning in every later
    version. ``datacenters``: where they hold; empty: everywhere."""

    id: str
    name: str
    description: str = ""
    text: str = ""
    rules: list[Rule] = []
    datacenters: list[str] = []
    create_index: int = 0
    modify_index: int = 0

    @property
    def hash(self) -> bytes:
        return _hash(self.name, self.description, self.text, *self.datacenters)


POLICY = table_of(
    Policy,
    Field("ID", "id", TEXT),
    Field("Name", "name", TEXT),
    Field("Description", "description", TEXT),
    Field("Rules", "text", TEXT),
    Field("Datacenters", "datacenters", TEXTS, omit=True, null=True),
    _HASH,
    *READ_ONLY_INDEXES,
    _NO_CREATE_TIME,
    *_IGNORED,
    not_carried=["rules"],
)
"""``pyconsul.acl.rules.policy_from_msgpack`` also parses the rules."""
LISTED_POLICY = POLICY.view(without=["Rules"], Datacenters={"omit": False})


class ServiceIdentity(msgspec.Struct, array_like=True, frozen=True):
    """The permissions that an instance of a service needs. ``datacenters``: as in Policy."""

    name: str
    datacenters: list[str] = []


class NodeIdentity(msgspec.Struct, array_like=True, frozen=True):
    """The permissions that the agent of a node needs."""

    name: str
    datacenter: str


SERVICE_IDENTITY = table_of(
    ServiceIdentity, Field("ServiceName", "name", TEXT), Field("Datacenters", "datacenters", TEXTS, omit=True)
)
NODE_IDENTITY = table_of(NodeIdentity, Field("NodeName", "name", TEXT), Field("Datacenter", "datacenter", TEXT))
_IDENTITIES = (
    Field("ServiceIdentities", "services", records_of(SERVICE_IDENTITY), omit=True),
    Field("NodeIdentities", "nodes", records_of(NODE_IDENTITY), omit=True),
)


def _identities(holder: "Role | Token") -> Iterator[str]:
    for service in holder.services:
        yield from (service.name, *service.datacenters)
    for node in holder.nodes:
        yield from (node.name, node.datacenter)


class Role(msgspec.Struct, array_like=True, frozen=True, tag=2):
    id: str
    name: str
    description: str = ""
    policies: list[str] = []
    services: list[ServiceIdentity] = []
    nodes: list[NodeIdentity] = []
    create_index: int = 0
    modify_index: int = 0

    @property
    def hash(self) -> bytes:
        return _hash(self.name, self.description, *self.policies, *_identities(self))


ROLE = table_of(
    Role,
    Field("ID", "id", TEXT),
    Field("Name", "name", TEXT),
    Field("Description", "description", TEXT),
    Field("Policies", "policies", LINKS, omit=True),
    *_IDENTITIES,
    _HASH,
    *READ_ONLY_INDEXES,
    _NO_CREATE_TIME,
    *_IGNORED,
)


class Token(msgspec.Struct, array_like=True, frozen=True, tag=3):
    """``secret`` is what requests carry; ``accessor`` names the token to everybody else.

    ``management``: of a type that Consul had up to 1.10, stored for archives. ``auth_method``: whose login made it.
    ``expires_ns`` 0: never.
    """

    accessor: str
    secret: str
    description: str = ""
    policies: list[str] = []
    roles: list[str] = []
    services: list[ServiceIdentity] = []
    nodes: list[NodeIdentity] = []
    local: bool = False
    management: bool = False
    auth_method: str = ""
    created_ns: int = 0
    expires_ns: int = 0
    create_index: int = 0
    modify_index: int = 0

    def __repr__(self) -> str:
        """Tracebacks and logs may contain it, so it leaves out the secret."""
        return f"Token({self.accessor!r})"

    def is_expired(self, now_ns: int) -> bool:
        return 0 < self.expires_ns <= now_ns

    @property
    def hash(self) -> bytes:
        scope = "local" if self.local else "global"
        return _hash(self.description, scope, *self.policies, *self.roles, *_identities(self))


_LEGACY_TYPE = TEXT._replace(
    to_msgpack=lambda management: "management" if management else "",
    from_msgpack=lambda value: as_json(value) == "management",
)

TOKEN = table_of(
    Token,
    Field("AccessorID", "accessor", TEXT),
    Field("SecretID", "secret", TEXT),
    Field("Description", "description", TEXT),
    Field("Policies", "policies", LINKS, omit=True),
    Field("Roles", "roles", LINKS, omit=True),
    *_IDENTITIES,
    Field("Local", "local", FLAG),
    Field("AuthMethod", "auth_method", TEXT, omit=True),
    Field("ExpirationTime", "expires_ns", TIME, omit=True),
    Field("CreateTime", "created_ns", TIME, empty=ZERO_TIME, read_only=True),
    _HASH,
    *READ_ONLY_INDEXES,
    Field("AuthMethodNamespace", "", ANY),
    *_IGNORED,
    msgpack_only=[Field("Type", "management", _LEGACY_TYPE)],
)
TOKEN_REQUEST = (*TOKEN, Field("ExpirationTTL", "ttl_ns", DURATION))


class AuthMethod(msgspec.Struct, array_like=True, frozen=True, tag=4):
    """A method of logging in. ``config``: as its kind defines it. ``ttl_ns``: how long its tokens live; 0: for ever.
    ``locality``: ``local`` or ``global`` tokens."""

    name: str
    kind: str
    display_name: str = ""
    description: str = ""
    ttl_ns: int = 0
    locality: str = ""
    config: dict[str, Any] = {}
    create_index: int = 0
    modify_index: int = 0


AUTH_METHOD = table_of(
    AuthMethod,
    Field("Name", "name", TEXT),
    Field("Type", "kind", TEXT),
    Field("DisplayName", "display_name", TEXT, omit=True),
    Field("Description", "description", TEXT),
    Field("MaxTokenTTL", "ttl_ns", DURATION, omit=True),
    Field("TokenLocality", "locality", TEXT, omit=True),
    Field("Config", "config", OBJECT, null=True),
    *READ_ONLY_INDEXES,
    _NO_HASH,
    _NO_CREATE_TIME,
    *_IGNORED,
)
LISTED_AUTH_METHOD = AUTH_METHOD.view(without=["Config"])

LOGIN = (
    Field("AuthMethod", "auth_method", TEXT),
    Field("BearerToken", "bearer", TEXT),
    Field("Meta", "meta", OBJECT),
    *_IGNORED,
)


class BindingRule(msgspec.Struct, array_like=True, frozen=True, tag=5):
    """What a login gets. ``selector``: an expression over its claims; empty: always. ``bind_name`` may name them."""

    id: str
    auth_method: str
    description: str = ""
    selector: str = ""
    bind_type: str = ""
    bind_name: str = ""
    create_index: int = 0
    modify_index: int = 0


BINDING_RULE = table_of(
    BindingRule,
    Field("ID", "id", TEXT),
    Field("Description", "description", TEXT),
    Field("AuthMethod", "auth_method", TEXT),
    Field("Selector", "selector", TEXT),
    Field("BindType", "bind_type", TEXT),
    Field("BindName", "bind_name", TEXT),
    *READ_ONLY_INDEXES,
    _NO_HASH,
    _NO_CREATE_TIME,
    *_IGNORED,
)

AclRecord = Union[Policy, Role, Token, AuthMethod, BindingRule]  # noqa: UP007
