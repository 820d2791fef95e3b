"""Defines what a subscription to a service's health follows in the change feed, and how ACLs filter it.

Subscribers see the same instances that ``/v1/health/service`` or ``/v1/health/connect`` would show them.
"""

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
    """The subject (``ItemSubject``) of a subscription to the instances of one service.

    With ``of_peer``, the subscriber asks for the instances of a cluster peer. There are no peers, so it sees none.
    """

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
    """Applies the ACL filter to a service instance with its node and checks.

    Returns the same object if the token may read all of it, a copy if some checks are hidden, or None if the service or
    the node is hidden.
    """
    if acl_filter.service(instance.service) is None or acl_filter.node(instance.node) is None:
        return None
    checks = acl_filter.rows(instance.checks)
    return instance if len(checks) == len(instance.checks) else instance._replace(checks=checks)
