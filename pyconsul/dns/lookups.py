"""Runs the catalog lookups for one DNS question: the queried name, and the targets of its CNAME and SRV records.

These names may be in any datacenter, but ``Zone``, which builds the reply, does no IO. A lookup that has to wait
therefore gives an empty result at first, and the reply is built again when all results have arrived.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator

from pyconsul.dns.names import QUERY, ParsedName
from pyconsul.errors import PyconsulError, detached
from pyconsul.model.catalog import Health
from pyconsul.server.backend import LookupResult
from pyconsul.system.clock import Random
from pyconsul.system.failures import error_for_caller
from pyconsul.system.limits import limit_reached
from pyconsul.system.tasks import Tasks

FETCHES_MAX = 64
"""The maximum number of asynchronous lookups per DNS question. Further CNAME or SRV targets get no addresses."""

Fetch = Callable[[], Awaitable[LookupResult]]
Lookup = Callable[[ParsedName], LookupResult | Fetch]
"""A function that looks up a node, the healthy instances of a service, or the instances of a prepared query.

It returns the result, or a ``Fetch`` if it has to wait. Both the function and the ``Fetch`` may raise PyconsulError.
"""

NOTHING = LookupResult([], "")


def after[T](first: T | Callable[[], Awaitable[T]], then: Callable[[T], LookupResult | Fetch]) -> LookupResult | Fetch:
    """Chains two steps of a lookup, passing the value of ``first`` to ``then``.

    ``first`` is either the value or an async function that fetches it. In the latter case, the result is a ``Fetch``
    that runs both steps.
    """
    if not callable(first):
        return then(first)

    async def fetch() -> LookupResult:
        found = then(await first())
        return found if isinstance(found, LookupResult) else await found()

    return fetch


class Shuffled:
    """Service instances in random order, shuffled lazily because a response usually needs only the first few.

    Every iteration yields the same order. The given list is neither copied nor changed, so a cache may share it.
    """

    __slots__ = ("_items", "_moved", "_placed", "_random")

    def __init__(self, items: Iterable[Health], random: Random) -> None:
        self._items = items if isinstance(items, list) else list(items)
        self._moved: dict[int, Health] = {}
        """The instances that the Fisher-Yates shuffle has moved so far, by their new position."""
        self._placed = 0
        self._random = random.random

    def __len__(self) -> int:
        return len(self._items)

    def __contains__(self, item: object) -> bool:
        return item in self._items

    def __iter__(self) -> Iterator[Health]:
        items, moved = self._items, self._moved
        for at in range(len(items)):
            if at == self._placed:
                other = at + int(self._random() * (len(items) - at))
                moved[at], moved[other] = moved.get(other) or items[other], moved.get(at) or items[at]
                self._placed += 1
            yield moved[at]


class Lookups:
    """The lookups of one DNS question. Results and errors are remembered, so each name is looked up only once."""

    __slots__ = ("_evaluate", "_fetches", "_found", "_lookup", "_random", "_tasks", "pending")

    def __init__(self, lookup: Lookup, random: Random, tasks: Tasks) -> None:
        self.pending = 0
        self._lookup = lookup
        self._random = random
        self._tasks = tasks
        self._found: dict[ParsedName, LookupResult | PyconsulError] = {}
        self._fetches = 0
        self._evaluate: Callable[[], None] | None = None

    def find(self, wanted: ParsedName) -> LookupResult:
        """Returns the result of looking up a name, or an empty result while the lookup is pending.

        The instances of a service come in random order. Raises PyconsulError if the lookup failed.
        """
        if wanted not in self._found:
            try:
                self._begin(wanted)
            except PyconsulError as error:
                self._found[wanted] = detached(error)
        found = self._found[wanted]
        if isinstance(found, PyconsulError):
            raise detached(found)
        return found

    def then(self, evaluate: Callable[[], None]) -> None:
        """Registers ``evaluate`` to be called when the last pending lookup finishes."""
        self._evaluate = evaluate

    def _begin(self, wanted: ParsedName) -> None:
        found = self._lookup(wanted)
        if isinstance(found, LookupResult):
            self._keep(wanted, found)
            return
        self._found[wanted] = NOTHING
        if self._fetches < FETCHES_MAX:
            self._fetches += 1
            self.pending += 1
            self._tasks.start(self._fetch(wanted, found))
        else:
            limit_reached("dns.lookups", FETCHES_MAX, "further targets of the answer get no addresses")

    async def _fetch(self, wanted: ParsedName, fetch: Fetch) -> None:
        try:
            self._keep(wanted, await fetch())
        except Exception as error:
            self._found[wanted] = error_for_caller("a DNS lookup", error)
        self.pending -= 1
        if not self.pending and self._evaluate is not None:
            evaluate, self._evaluate = self._evaluate, None
            evaluate()

    def _keep(self, wanted: ParsedName, found: LookupResult) -> None:
        if wanted.kind != QUERY and len(found.instances) > 1:
            # The constructor is faster than NamedTuple's `_replace`.
            found = LookupResult(Shuffled(found.instances, self._random), *found[1:])
        self._found[wanted] = found
