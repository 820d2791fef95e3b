"""Writes to the catalog: registering, deregistering, and the single steps used by transactions.

The methods change the tables directly. ``register`` may raise ApplyError halfway, so its caller must use the journal
to undo that. Rules: docs/reference/http/catalog.md.
"""

from collections.abc import Sequence

import msgspec

from pyconsul.codec.quote import quote
from pyconsul.errors import ApplyError
from pyconsul.model.catalog import CRITICAL, SERF_CHECK_ID, Check, Coordinate, Node, Service
from pyconsul.model.session import Session
from pyconsul.state.catalog import SERVICES, Catalog, connect_name, is_same
from pyconsul.state.metadata import service_meta_error
from pyconsul.state.sessions import SessionTable, checks_of
from pyconsul.state.status_history import StatusHistory

MISSING_NODE = "Missing node registration"
MISSING_SERVICE = "Missing service registration"


class Registration:
    """The only code that writes to the catalog's tables. Also creates and invalidates sessions, which depend on them.

    ``index`` is always the index of the log entry.
    """

    def __init__(self, catalog: Catalog, sessions: SessionTable, status_history: StatusHistory) -> None:
        self._catalog = catalog
        self._sessions = sessions
        self._status_history = status_history

    _is_same = staticmethod(is_same)

    @staticmethod
    def _is_renamed(old: Node, new: Node) -> bool:
        return old.node.lower() != new.node.lower()

    # Complete register and deregister requests

    def register(
        self, index: int, node: Node, service: Service | None, checks: Sequence[Check], skip_node_update: bool
    ) -> None:
        """Registers node, service and checks, in this order. Unchanged parts are not written."""
        name = node.node
        for check in checks:
            self._validate_check(check, name, service)
        if not skip_node_update or self._catalog.node(name) is None:
            try:
                self.put_node(index, node)
            except ApplyError as error:
                raise ApplyError(f"failed inserting node: {error}") from error
        if service is not None:
            try:
                self.put_service(index, msgspec.structs.replace(service, node=name))
            except ApplyError as error:
                raise ApplyError(f"failed inserting service: {error}") from error
        for check in checks:
            try:
                self.put_check(index, msgspec.structs.replace(check, node=name))
            except ApplyError as error:
                raise ApplyError(f"failed inserting check on node {quote(name)}: {error}") from error

    def _validate_check(self, check: Check, node: str, service: Service | None) -> None:
        """Verifies that a check belongs to the request's node, and that its service is registered or in the request.

        Raises ApplyError otherwise.
        """
        if check.node and check.node.lower() != node.lower():
            raise ApplyError(
                f"Node '{check.node}' for check '{check.check_id}' doesn't match register request node '{node}'"
            )
        wanted = check.service_id
        if (
            wanted
            and (service is None or service.id.lower() != wanted.lower())
            and self._catalog.service(node, wanted) is None
        ):
            raise ApplyError(f"Unknown service ID '{wanted}' for check ID '{check.check_id}'")

    def deregister(self, index: int, node: str, service_id: str, check_id: str) -> None:
        """Removes a service with its checks, a single check, or a node with everything on it.

        It is not an error if there is nothing to remove.
        """
        if service_id:
            self.delete_service(index, node, service_id)
        elif check_id:
            self.delete_check(index, node, check_id)
        else:
            self.delete_node(index, node)

    # Nodes

    def put_node(self, index: int, node: Node) -> None:
        """Adds, changes or (by its ID) renames a node. Raises ApplyError if the name is taken."""
        catalog = self._catalog
        old = catalog.node_by_id(node.id) if node.id else None
        if old is not None and self._is_renamed(old, node):
            self._ensure_name_is_free(node, f" ({node.address})", allow_without_id=False)
            self.delete_node(index, old.node)
        elif old is None:
            if node.id:
                self._ensure_name_is_free(node, "", allow_without_id=True)
            old = catalog.node(node.node)
        create_index = index if old is None else old.create_index
        if old is not None and self._is_same(old, node):
            return
        replaced = catalog.node(node.node)
        if replaced is not None and replaced.node != node.node:
            catalog.node_case_changes(replaced.node, index)
        catalog.node_table.put(msgspec.structs.replace(node, create_index=create_index, modify_index=index))
        catalog.node_changed(node.node, index)
        catalog.node_services_changed(node.node, index)

    def _ensure_name_is_free(self, node: Node, address: str, allow_without_id: bool) -> None:
        """Verifies that no live node with another ID has this node's name, and raises ApplyError otherwise.

        A node counts as live if it has a serfHealth check that is not critical.
        """
        holder = self._catalog.node(node.node)
        if holder is None or holder.id.lower() == node.id.lower() or (allow_without_id and not holder.id):
            return
        check = self._catalog.check(holder.node, SERF_CHECK_ID)
        if check is None or check.status == CRITICAL:
            return
        raise ApplyError(
            f'Error while renaming Node ID: "{node.id}"{address}: Node name {node.node} is reserved by node '
            f"{holder.id} with name {holder.node} ({holder.address})"
        )

    def delete_node(self, index: int, name: str) -> bool:
        """Removes a node with its services, checks, coordinate and sessions. Returns False if it does not exist."""
        catalog = self._catalog
        node = catalog.node(name)
        if node is None:
            return False
        for service in catalog.services_of_node(name):
            self.delete_service(index, name, service.id)
        for check in catalog.checks_of_node(name):
            self.delete_check(index, name, check.check_id)
        if catalog.coordinate_table.delete(name.lower()) is not None:
            catalog.coordinates_changed(index)
        catalog.node_table.delete(name.lower())
        catalog.node_removed(node.node, index)
        self._sessions.end_of_node(index, name)
        return True

    # Services

    def put_service(self, index: int, service: Service) -> None:
        """Adds or replaces an instance. Raises ApplyError for invalid metadata or an unknown node."""
        catalog = self._catalog
        old = catalog.service(service.node, service.id)
        if old is not None and self._is_same(old, service):
            return
        why = service_meta_error(service)
        if why is not None:
            raise ApplyError(f"Invalid Service Meta for node {service.node} and serviceID {service.id}: {why}")
        if catalog.node(service.node) is None:
            raise ApplyError(MISSING_NODE)
        create_index = index if old is None else old.create_index
        if old is not None:
            catalog.note_instance(old, index)
            self._status_history.note_instance(old)
        self._status_history.note_instance(service)
        catalog.service_table.put(msgspec.structs.replace(service, create_index=create_index, modify_index=index))
        catalog.instance_changed(service, index)
        if old is not None and old.service != service.service:
            # Some ACL tokens may read only the old name, even if just its case changed, and must see the change too.
            catalog.instance_changed(old, index)
        if old is not None and (old.service.lower(), connect_name(old)) != (
            service.service.lower(),
            connect_name(service),
        ):
            catalog.service_removed(old, index)
        catalog.service_changed(service, index)

    def delete_service(self, index: int, node: str, service_id: str) -> bool:
        """Removes an instance with its checks. Returns False if it does not exist."""
        catalog = self._catalog
        service = catalog.service(node, service_id)
        if service is None:
            return False
        self._status_history.note_instance(service)
        if service_id:
            for check in catalog.check_table.find("instance", (node.lower(), service_id.lower())):
                self.delete_check(index, node, check.check_id)
        catalog.service_table.delete((node.lower(), service_id.lower()))
        catalog.service_removed(service, index)
        return True

    # Checks

    def put_check(self, index: int, check: Check) -> None:
        """Adds or replaces a check. A critical check invalidates the sessions that depend on it.

        Raises ApplyError for a missing ID, an unknown node, or a service that is not on the node.
        """
        catalog = self._catalog
        if not check.check_id:
            raise ApplyError("failed health check lookup: index error: object is missing a value for this index")
        if catalog.node(check.node) is None:
            raise ApplyError(MISSING_NODE)
        status = check.status or CRITICAL
        if check.service_id:
            service = catalog.service(check.node, check.service_id)
            if service is None:
                raise ApplyError(MISSING_SERVICE)
            check = msgspec.structs.replace(
                check, status=status, service_name=service.service, service_tags=service.tags
            )
        else:
            check = msgspec.structs.replace(check, status=status)
        if status == CRITICAL:
            self._sessions.end_of_check(index, check.node, check.check_id)
        old = catalog.check(check.node, check.check_id)
        if old is not None and self._is_same(old, check):
            return
        create_index = index if old is None else old.create_index
        self._status_history.note_check(old, check)
        catalog.check_table.put(msgspec.structs.replace(check, create_index=create_index, modify_index=index))
        catalog.check_changed(check, index)
        if old is not None:
            catalog.check_changed(old, index)
        if old is not None and old.service_id.lower() != check.service_id.lower():
            self._bump_services_of_check(index, old)
        self._bump_services_of_check(index, check)

    def delete_check(self, index: int, node: str, check_id: str) -> bool:
        """Removes a check and invalidates the sessions that depend on it. Returns False if it does not exist."""
        catalog = self._catalog
        check = catalog.check(node, check_id)
        if check is None:
            return False
        self._status_history.note_check(check, None)
        catalog.check_table.delete((node.lower(), check_id.lower()))
        catalog.check_changed(check, index)
        self._bump_services_of_check(index, check)
        if catalog.has_services(node):
            catalog.row_changed(SERVICES, index, node)
        self._sessions.end_of_check(index, node, check_id)
        return True

    def _bump_services_of_check(self, index: int, check: Check) -> None:
        """Updates the indexes after a change of a check, which concerns one service or the whole node."""
        if not check.service_id:
            self._catalog.node_services_changed(check.node, index)
            return
        service = self._catalog.service(check.node, check.service_id)
        if service is not None:
            self._catalog.service_changed(service, index)

    # Sessions and coordinates

    def create_session(self, index: int, session: Session) -> Session:
        """Creates a session after verifying its node and checks, and returns it.

        Raises ApplyError for an unknown node, a missing or critical check, or an ID that is already in use.
        """
        if self._catalog.node(session.node) is None:
            raise ApplyError(MISSING_NODE)
        for check_id in checks_of(session):
            check = self._catalog.check(session.node, check_id)
            if check is None:
                raise ApplyError(f"Missing check '{check_id}' registration")
            if check.status == CRITICAL:
                raise ApplyError(f"Check '{check_id}' is in critical state")
        return self._sessions.create(index, session)

    def put_coordinates(self, index: int, coordinates: Sequence[Coordinate]) -> None:
        """Stores a batch of network coordinates, dropping those of unknown nodes."""
        for coordinate in coordinates:
            if self._catalog.node(coordinate.node) is not None:
                self._catalog.coordinate_table.put(coordinate)
        self._catalog.coordinates_changed(index)
