"""Prepared queries: searches for a service that are stored under a name.

The records have Consul's names, so they are their own JSON and MessagePack, and the table is derived from them. None
and [] or {} are both stored, because JSON has the difference.
"""

from types import UnionType
from typing import Any, get_args

from msgspec import Struct, field
from msgspec.structs import fields

from pyconsul.codec.fields import (
    FLAG,
    INTEGER,
    TEXT,
    TEXT_MAP,
    TEXTS,
    UNSIGNED,
    Field,
    Kind,
    list_of,
    nested,
)

HIDDEN = "<hidden>"
"""Serialized in place of a token."""


class Template(Struct, frozen=True, rename="pascal"):
    """``type``: "" for a query that is no template."""

    type: str = ""
    regexp: str = ""
    remove_empty_tags: bool = False


class Target(Struct, frozen=True, rename="pascal"):
    """A failover target: one of the two."""

    peer: str = ""
    datacenter: str = ""


class Failover(Struct, frozen=True, rename="pascal"):
    """``nearest_n``: so many of the nearest datacenters."""

    nearest_n: int = 0
    datacenters: list[str] | None = None
    targets: list[Target] | None = None


class ServiceQuery(Struct, frozen=True, rename="pascal"):
    """Which instances are wanted. ``tags``: a tag after ``!`` must not be there."""

    service: str = ""
    sameness_group: str = ""
    failover: Failover = Failover()
    only_passing: bool = False
    ignore_check_ids: list[str] | None = field(default=None, name="IgnoreCheckIDs")
    near: str = ""
    tags: list[str] | None = None
    node_meta: dict[str, str] | None = None
    service_meta: dict[str, str] | None = None
    connect: bool = False
    peer: str = ""


class DnsOptions(Struct, frozen=True):
    """``ttl``: a duration as it was written."""

    ttl: str = field(default="", name="TTL")


class PreparedQuery(Struct, frozen=True, rename="pascal"):
    """``session``: the query is deleted when this session ends. ``token``: the secret of the token that it is executed
    with; "" for that of whoever executes it."""

    id: str = field(default="", name="ID")
    name: str = ""
    session: str = ""
    token: str = ""
    template: Template = Template()
    service: ServiceQuery = ServiceQuery()
    dns: DnsOptions = field(default=DnsOptions(), name="DNS")
    create_index: int = 0
    modify_index: int = 0

    @property
    def is_template(self) -> bool:
        return bool(self.template.type)

    @property
    def resource(self) -> str | None:
        """The name on which permissions are needed. None: the ID is a secret, and its holder may do everything."""
        return self.name if self.name or self.is_template else None


_KINDS: dict[Any, Kind] = {str: TEXT, bool: FLAG, int: INTEGER, list[str]: TEXTS, dict[str, str]: TEXT_MAP}
_GO_NAMES = {
    Template: "QueryTemplateOptions",
    Target: "QueryFailoverTarget",
    Failover: "QueryFailoverOptions",
    ServiceQuery: "ServiceQuery",
    DnsOptions: "QueryDNSOptions",
}


def _table(record: type[Struct]) -> tuple[Field, ...]:
    return tuple(
        Field(each.encode_name, each.encode_name, UNSIGNED if each.name.endswith("_index") else _kind(each.type))
        for each in fields(record)
    )


def _kind(annotation: Any) -> Kind:
    if isinstance(annotation, UnionType):  # with None
        return _kind(get_args(annotation)[0])
    if annotation in _GO_NAMES:
        return nested(*_table(annotation), go=_GO_NAMES[annotation])
    if annotation == list[Target]:
        return list_of(_kind(Target))
    return _KINDS[annotation]


PREPARED_QUERY = _table(PreparedQuery)
