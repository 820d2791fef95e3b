"""A ``HealthApi`` that a test sets."""

from pyconsul.errors import NoLeaderError
from pyconsul.server.backend import AlwaysHealthy, ReadMode

SICK = "No cluster leader: this server is sick"


class SettableHealth(AlwaysHealthy):
    def __init__(self):
        self.watchers = {}
        self._refused = ()

    def refuse(self, *modes: ReadMode) -> None:
        self._refused = modes
        for watcher in list(self.watchers):
            watcher()

    def refusal(self, mode):
        return NoLeaderError(SICK) if mode in self._refused else None

    def watch(self, changed):
        self.watchers[changed] = None
        return lambda: self.watchers.pop(changed)
