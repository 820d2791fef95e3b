"""Applies the expression in ``?filter`` to records, within a budget of CPU time.

The budget is needed because an expression may have thousands of comparisons, and there may be tens of thousands of
records.
"""

from collections.abc import Callable, Iterable
from itertools import islice
from time import thread_time

from pyconsul.errors import CallerError, OverBudgetError

SECONDS_MAX = 0.04
SECONDS_PER_RECORD = 2e-6
"""The extra CPU budget for each record, so that ordinary expressions stay within budget for any number of records."""


class RecordFilter[T]:
    """One request's ``?filter``, with a CPU budget that covers all the batches of records that it is applied to.

    ``matches`` is the compiled expression.
    """

    __slots__ = ("_batch_size", "_matches", "_seen", "_spent")

    def __init__(self, matches: Callable[[T], bool]) -> None:
        self._matches = matches
        self._seen = 0
        self._batch_size = 1
        self._spent = 0.0

    def apply(self, records: Iterable[T]) -> list[T]:
        """Returns the matching records.

        Raises CallerError when the budget, shared by all batches, is used up.
        """
        found: list[T] = []
        source = iter(records)
        while batch := list(islice(source, self._batch_size)):
            began = thread_time()
            try:
                found += filter(self._matches, batch)
            except OverBudgetError as error:
                raise CallerError(str(error)) from None
            self._spent += thread_time() - began
            self._seen += len(batch)
            left = SECONDS_MAX + self._seen * SECONDS_PER_RECORD - self._spent
            if left < 0:
                why = f"the filter is too expensive, given up after {self._seen} records: use a shorter expression"
                raise CallerError(why)
            safe = int(left / (self._spent / self._seen + 1e-9))
            # The next batch must be small enough not to exceed the CPU budget by much.
            self._batch_size = max(1, min(2 * self._batch_size, 1024, safe))
        return found
