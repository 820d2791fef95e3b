"""The records of prepared queries, which are service lookups stored under a name.

The records use Consul's field names, so they serialize directly to JSON and MessagePack, and the field table is derived
from them. They keep None apart from [] and {}, because JSON responses show the difference.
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
"""The placeholder that responses show instead of a query's ACL token."""


class Template(Struct, frozen=True, rename="pascal"):
    """The template options of a prepared query. ``type`` is empty if the query is not a template."""

    type: str = ""
    regexp: str = ""
    remove_empty_tags: bool = False


class Target(Struct, frozen=True, rename="pascal"):
    """A failover target of a prepared query: either a cluster peer or a datacenter."""

    peer: str = ""
    datacenter: str = ""


class Failover(Struct, frozen=True, rename="pascal"):
    """The failover options of a prepared query. ``nearest_n`` is how many of the nearest datacenters are tried."""

    nearest_n: int = 0
    datacenters: list[str] | None = None
    targets: list[Target] | None = None


class ServiceQuery(Struct, frozen=True, rename="pascal"):
    """The criteria by which a prepared query selects service instances. A tag prefixed with ``!`` must be absent."""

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
    """The DNS options of a prepared query. ``ttl`` is a duration string, exactly as the client wrote it."""

    ttl: str = field(default="", name="TTL")


class PreparedQuery(Struct, frozen=True, rename="pascal"):
    """A stored prepared query.

    If ``session`` is set, the query is deleted when that session ends. ``token`` is the secret of the ACL token with
    which the query is executed; if it is empty, the caller's token is used.
    """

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
        """The name against which ACL rules for this query are checked.

        It is None for an unnamed query that is not a template. The ID of such a query acts as a secret, and whoever
        knows it has full access.
        """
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
    if isinstance(annotation, UnionType):  # Every union here has the form `X | None`.
        return _kind(get_args(annotation)[0])
    if annotation in _GO_NAMES:
        return nested(*_table(annotation), go=_GO_NAMES[annotation])
    if annotation == list[Target]:
        return list_of(_kind(Target))
    return _KINDS[annotation]


PREPARED_QUERY = _table(PreparedQuery)
