"""Tracks which alias checks of local services are outdated, so that a change costs nothing for all the others."""

from __future__ import annotations


class AliasTracker:
    """The IDs of alias checks, by their target service."""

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
        """A service was added or removed, or one of its checks changed. Node checks count for all services."""
        if not service_id or service_id in self._following:
            self._changed[service_id] = None

    def outdated(self) -> list[str]:
        """The checks whose result may have changed. Each stays outdated until ``take`` is called for it."""
        changed, self._changed = self._changed, {}
        for service_id in changed:
            self._outdated.update(dict.fromkeys(self._following[service_id] if service_id else self._service_of))
        return list(self._outdated)

    def take(self, check_id: str) -> bool:
        """Clears the check's mark and returns whether it had one. If so, the caller updates the check."""
        if check_id not in self._outdated:
            return False
        del self._outdated[check_id]
        if not self._outdated:
            self._outdated.clear()  # a dict keeps its size, and iterating takes as long as when it was full
        return True
