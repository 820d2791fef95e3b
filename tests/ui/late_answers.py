"""Holds back the requests of a page, so that a test decides what happens before they are answered."""

from collections.abc import Callable
from typing import Any


def hold(page: Any, wanted: Callable[[Any], bool]) -> list[Any]:
    """Returns the list in which the wanted requests wait from now on."""
    held: list[Any] = []
    page.route("**/v1/**", lambda route: held.append(route) if wanted(route.request) else route.fallback())
    return held


def release(page: Any, held: list[Any]) -> None:
    for route in held:
        route.continue_()
    page.unroute("**/v1/**")


def is_fresh_read(request: Any) -> bool:
    """Pages read with `stale`, and checks do not."""
    return request.method == "GET" and "stale" not in request.url


def is_write(request: Any) -> bool:
    return request.method in ("PUT", "DELETE")


def outlast_an_attempt(page: Any) -> None:
    """Waits for more round trips than any check makes."""
    page.evaluate("async () => { for (let n = 0; n < 20; n++) await fetch('/v1/agent/version'); }")
