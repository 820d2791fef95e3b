"""The watch types, for ``pyconsul watch`` and for the watches of an agent's configuration. No IO.

A ``Watch`` builds the next blocking query and detects changes in responses. Its owner sends the requests and runs the
handler.
"""

from __future__ import annotations

from pyconsul.client.http.errors import AnswerError, SettingsError, StatusError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Any

    from pyconsul.client.http.client import Answer, Query

RETRY_S = 5
RETRY_MAX_S = 180

TAKES = {
    "key": ("key",),
    "keyprefix": ("prefix",),
    "services": ("filter",),
    "nodes": ("filter",),
    "service": ("service", "tag", "passingonly", "filter"),
    "checks": ("service", "state", "filter"),
    "event": ("name",),
}
"""Parameters that each type may have, beside the token, the datacenter and ``stale``."""
NEEDS = {"key": "key", "keyprefix": "prefix", "service": "service"}

NO_NEWS = object()


class Watch:
    """``given``: the parameters that are set. ``tag`` is a list, ``passingonly`` a bool, all others are strings."""

    def __init__(self, type_: str, given: Mapping[str, Any]) -> None:
        """Raises SettingsError."""
        if type_ not in TAKES:
            raise SettingsError(f"Unsupported watch type: {type_}")
        needed = NEEDS.get(type_)
        if needed is not None and not given.get(needed):
            raise SettingsError(f"Must specify a single {needed} to watch")
        if type_ == "checks" and given.get("service") and given.get("state"):
            raise SettingsError("Cannot specify service and state")
        extra = sorted(set(given) - set(TAKES[type_]))
        if extra:
            raise SettingsError(f"Invalid parameters: [{' '.join(extra)}]")
        self.type = type_
        self.path, query = _request(type_, given)
        self._query = [*query, *([("filter", given["filter"])] if given.get("filter") else [])]
        self._index = self._failures = 0
        self._last: Any = NO_NEWS
        self._last_event = ""

    @property
    def query(self) -> Query:
        """The parameters of the next request, which blocks if there was a response before."""
        return [*self._query, *([("index", str(self._index))] if self._index else [])]

    def result(self, answer: Answer) -> Any:
        """The decoded result. Raises StatusError, AnswerError."""
        missing = answer.status == 404 and self.type in ("key", "keyprefix")
        if not missing and answer.status != 200:
            raise StatusError(answer.status, answer.body)
        if missing:
            return None
        if self.type == "key":
            pairs = answer.json_objects()
            return _pair(pairs[0]) if pairs else None
        if self.type == "keyprefix":
            return [_pair(pair) for pair in answer.json_objects()] or None
        if self.type in ("service", "checks"):
            from pyconsul.client.http import watch_shapes

            shape = watch_shapes.service_entry if self.type == "service" else watch_shapes.check
            return [shape(entry) for entry in answer.json_objects()]
        value = answer.json()
        if not isinstance(value, list | dict):
            raise AnswerError("the answer is neither a list nor an object: is this an agent's HTTP address?")
        return value

    def news(self, answer: Answer) -> Any:
        """The handler's input: the result if it has changed, else NO_NEWS. For events, only the new ones.

        Raises StatusError, AnswerError.
        """
        result = self.result(answer)
        self._failures = 0
        self._index = answer.index if answer.index >= self._index else 0
        if result == self._last:
            return NO_NEWS
        self._last = result
        if self.type != "event" or not isinstance(result, list):
            return result
        ids = [event.get("ID") for event in result]
        new = result[ids.index(self._last_event) + 1 :] if self._last_event in ids else result
        if ids:
            self._last_event = ids[-1]
        return new

    def failed(self) -> int:
        """Records a failed request. Returns the backoff in seconds."""
        self._failures += 1
        self._index = 0
        if self.type != "event":
            self._last = NO_NEWS  # after an outage, the handler runs even without a change
        return min(RETRY_S * self._failures * self._failures, RETRY_MAX_S)


def _request(type_: str, given: Mapping[str, Any]) -> tuple[str, Query]:
    if type_ == "key":
        return f"/v1/kv/{given['key']}", ()
    if type_ == "keyprefix":
        return f"/v1/kv/{given['prefix']}", [("recurse", "")]
    if type_ == "service":
        passing = [("passing", "1")] if given.get("passingonly") else []
        return f"/v1/health/service/{given['service']}", [*(("tag", tag) for tag in given.get("tag", ())), *passing]
    if type_ == "checks" and given.get("service"):
        return f"/v1/health/checks/{given['service']}", ()
    if type_ == "checks":
        return f"/v1/health/state/{given.get('state') or 'any'}", ()
    if type_ == "event":
        return "/v1/event/list", [("name", given["name"])] if given.get("name") else ()
    return f"/v1/catalog/{type_}", ()


def _pair(pair: dict[str, Any]) -> dict[str, Any]:
    return {
        "Key": pair.get("Key", ""),
        "CreateIndex": pair.get("CreateIndex", 0),
        "ModifyIndex": pair.get("ModifyIndex", 0),
        "LockIndex": pair.get("LockIndex", 0),
        "Flags": pair.get("Flags", 0),
        "Value": pair.get("Value"),
        "Session": pair.get("Session") or "",
    }
