"""What access control stores: tokens, and the policies, roles and identities that give them rights.

Links between records are IDs. One whose target is gone counts for nothing. Times are in nanoseconds since 1970.
"""

from typing import Any, Union

import msgspec

WEAK, FOLLOWS, UNREADABLE = "weak", "follows", "unreadable"
"""Claims of rules that do not stand for themselves (``pyconsul.acl.merging``)."""


class Rule(msgspec.Struct, array_like=True, frozen=True):
    """Gives a level (``deny``, ``read``, ``list`` or ``write``) on the resources of a kind with this name, or, if
    ``prefix`` is set, with names that begin so. Kinds without names, such as ``operator``, have an empty one.

    ``claim``: how it stands beside other rules for the same name. Empty: it counts fully. ``WEAK``: any other goes
    before it. ``FOLLOWS``: it only follows from the right to a service. ``UNREADABLE``: it stands for a text that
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


class ServiceIdentity(msgspec.Struct, array_like=True, frozen=True):
    """The rights that an instance of a service needs. ``datacenters``: as in Policy."""

    name: str
    datacenters: list[str] = []


class NodeIdentity(msgspec.Struct, array_like=True, frozen=True):
    """The rights that the agent of a node needs."""

    name: str
    datacenter: str


class Role(msgspec.Struct, array_like=True, frozen=True, tag=2):
    id: str
    name: str
    description: str = ""
    policies: list[str] = []
    services: list[ServiceIdentity] = []
    nodes: list[NodeIdentity] = []
    create_index: int = 0
    modify_index: int = 0


class Token(msgspec.Struct, array_like=True, frozen=True, tag=3):
    """``secret`` is what requests carry; ``accessor`` names the token to everybody else.

    ``management``: of a type that Consul had up to 1.10, only kept for archives. ``auth_method``: whose login made it.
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
        """Tracebacks and logs may show it, so it does not tell the secret."""
        return f"Token({self.accessor!r})"

    def is_expired(self, now_ns: int) -> bool:
        return 0 < self.expires_ns <= now_ns


class AuthMethod(msgspec.Struct, array_like=True, frozen=True, tag=4):
    """A way to log in. ``config``: as its kind defines it. ``ttl_ns``: how long its tokens live; 0: for ever.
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


AclRecord = Union[Policy, Role, Token, AuthMethod, BindingRule]  # noqa: UP007
