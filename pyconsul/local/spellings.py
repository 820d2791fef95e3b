"""Finds the IDs that differ only in case. The agent tells them apart, but they share one row of the catalog."""


class Spellings:
    """A set of IDs that can look up all of its members that equal a given ID apart from case."""

    def __init__(self) -> None:
        self._ids: dict[str, tuple[str, ...]] = {}

    def of(self, id_: str) -> tuple[str, ...]:
        return self._ids.get(id_.lower(), ())

    def add(self, id_: str) -> None:
        if id_ not in self.of(id_):
            self._ids[id_.lower()] = (*self.of(id_), id_)

    def remove(self, id_: str) -> None:
        if others := tuple(each for each in self._ids.pop(id_.lower()) if each != id_):
            self._ids[id_.lower()] = others
