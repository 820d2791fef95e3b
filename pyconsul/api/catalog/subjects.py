"""What subscribers follow of the catalog. They see what ``/v1/health/service`` and ``/v1/health/connect`` show."""

from __future__ import annotations

from collections.abc import Hashable

import msgspec

from pyconsul.acl.resolver import ResolvedToken
from pyconsul.api.acl_filter import AclFilter
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import PermissionDeniedError
from pyconsul.model.catalog import Health
from pyconsul.state.changes.topics import ServiceHealth
from pyconsul.state.store import Store


class HealthSubject(msgspec.Struct, frozen=True):
    """An ``ItemSubject``: the instances of a service. ``of_peer``: those of a cluster peer, of which there are none."""

    name: bytes
    connect: bool = False
    of_peer: bool = False

    def source(self, store: Store) -> ServiceHealth:
        return ServiceHealth(store, to_text(self.name), connect=self.connect)

    def authorize(self, access: ResolvedToken) -> None:
        if self.connect and not access.allows("service:read", self.name):
            raise PermissionDeniedError

    def scope(self, access: ResolvedToken) -> Hashable:
        return False if self.of_peer else access.authorizer.catalog_scope()

    def visible(self, acl_filter: AclFilter, item: Health) -> Health | None:
        return None if self.of_peer else visible_instance(acl_filter, item)


def visible_instance(acl_filter: AclFilter, instance: Health) -> Health | None:
    """The instance itself if the token may read all of it, a copy with the readable checks, or None."""
    if acl_filter.service(instance.service) is None or acl_filter.node(instance.node) is None:
        return None
    checks = acl_filter.rows(instance.checks)
    return instance if len(checks) == len(instance.checks) else instance._replace(checks=checks)
