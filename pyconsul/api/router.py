"""Finds the route for a path."""

from collections.abc import Iterable

from pyconsul.api.endpoint import Route

PREFIX_SLASHES_MAX = 7
"""An upper bound on the slashes in a route's prefix. Any further slashes in a path belong to the path argument."""


class Router:
    """A routing table that matches a path exactly, or else by its longest prefix.

    Routes with the same prefix are told apart by a suffix, such as ``/execute``.
    """

    def __init__(self, routes: Iterable[Route]) -> None:
        self._exact: dict[bytes, Route] = {}
        self._prefixes: dict[bytes, Route] = {}
        self._with_endings: dict[bytes, list[Route]] = {}
        for route in routes:
            if route.ending:
                self._with_endings.setdefault(route.path, []).append(route)
            else:
                (self._prefixes if route.path.endswith(b"/") else self._exact)[route.path] = route
        self._kv = self._prefixes.get(b"/v1/kv/")

    def find(self, path: bytes) -> tuple[Route, bytes] | None:
        """Returns the route that matches a path, with the path argument, or None if no route matches."""
        if self._kv is not None and (key := path.removeprefix(b"/v1/kv/")) != path:
            return self._kv, key
        route = self._exact.get(path)
        if route is not None:
            return route, b""
        end = len(path) - len(path.split(b"/", PREFIX_SLASHES_MAX + 1)[-1])
        while end > 1:
            route = self._prefixes.get(path[:end])
            if route is not None:
                for each in self._with_endings.get(path[:end], ()):
                    if path.endswith(each.ending):
                        return each, path[end:].removesuffix(each.ending)
                return route, path[end:]
            end = path.rfind(b"/", 0, end - 1) + 1
        return None

    def is_prefix(self, path: bytes) -> bool:
        return path in self._prefixes
