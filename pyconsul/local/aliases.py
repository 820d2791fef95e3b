"""Tracks which alias checks of local services need updating, so that a change does not re-evaluate all of them."""


class AliasTracker:
    """An index of alias checks by the service that they mirror, with a record of which ones need updating."""

    def __init__(self) -> None:
        self._service_of: dict[str, str] = {}
        self._following: dict[str, dict[str, None]] = {}
        self._changed: dict[str, None] = {}
        """Services that have changed since ``outdated`` was called. An empty ID stands for the node."""
        self._outdated: dict[str, None] = {}

    def __len__(self) -> int:
        return len(self._service_of)

    def add(self, check_id: str, service_id: str) -> None:
        self.remove(check_id)
        self._service_of[check_id] = service_id
        self._following.setdefault(service_id, {})[check_id] = None
        self._outdated[check_id] = None

    def remove(self, check_id: str) -> None:
        service_id = self._service_of.pop(check_id, None)
        if service_id is not None:
            self.take(check_id)
            del self._following[service_id][check_id]
            if not self._following[service_id]:
                del self._following[service_id]
                self._changed.pop(service_id, None)

    def changed(self, service_id: str) -> None:
        """Records that a service was added or removed, or that one of its checks has changed.

        An empty ID stands for the node's checks, which affect the aliases of all services.
        """
        if not service_id or service_id in self._following:
            self._changed[service_id] = None

    def outdated(self) -> list[str]:
        """Returns the IDs of the alias checks whose result may have changed. Each stays listed until ``take``."""
        changed, self._changed = self._changed, {}
        for service_id in changed:
            self._outdated.update(dict.fromkeys(self._following[service_id] if service_id else self._service_of))
        return list(self._outdated)

    def take(self, check_id: str) -> bool:
        """Returns whether an alias check is outdated, and clears that mark. If it was, the caller must update it."""
        if check_id not in self._outdated:
            return False
        del self._outdated[check_id]
        if not self._outdated:
            self._outdated.clear()  # An emptied dict keeps its capacity, and is slow to iterate until it is cleared.
        return True
