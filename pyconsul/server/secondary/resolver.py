"""Resolves tokens on a server whose configuration names another datacenter as the primary."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pyconsul.acl.resolver import Resolved, Resolver


class StandingResolver:
    """A ``Resolver``: ``own`` while the datacenter ``keeps_own_data``, else ``secondary``."""

    def __init__(self, own: Resolver, secondary: Resolver, keeps_own_data: Callable[[], bool]) -> None:
        self._own = own
        self._secondary = secondary
        self._keeps_own_data = keeps_own_data

    def resolve(self, secret: str) -> Resolved:
        return self._in_force().resolve(secret)

    def learn(self, secret: str) -> Callable[[Callable[[Any], None]], None] | None:
        learn = self._in_force().learn
        return None if learn is None else learn(secret)

    def _in_force(self) -> Resolver:
        return self._own if self._keeps_own_data() else self._secondary
