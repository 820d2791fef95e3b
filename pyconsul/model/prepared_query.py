"""Prepared queries: searches for a service that are stored under a name.

Fields have Consul's names in JSON and in snapshots. None and [] or {} are both kept, because reads show the difference.
"""

from msgspec import Struct, field

HIDDEN = "<hidden>"
"""Shown in place of a token."""


class Template(Struct, frozen=True, rename="pascal"):
    """``type``: "" for a query that is no template."""

    type: str = ""
    regexp: str = ""
    remove_empty_tags: bool = False


class Target(Struct, frozen=True, rename="pascal"):
    """Where else to look: one of the two."""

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


class ForDns(Struct, frozen=True):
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
    dns: ForDns = field(default=ForDns(), name="DNS")
    create_index: int = 0
    modify_index: int = 0

    @property
    def is_template(self) -> bool:
        return bool(self.template.type)

    @property
    def resource(self) -> str | None:
        """The name on which rights are needed. None: the ID is a secret, and whoever knows it may do everything."""
        return self.name if self.name or self.is_template else None
