"""Confines an unexpected exception to the request, connection or callback in which it happened, and logs it."""

import errno
import logging
from collections.abc import Callable, Iterable

from pyconsul.errors import InvariantError, PyconsulError, detached
from pyconsul.system.log import pairs

UNEXPECTED = "unexpected error, please report it"
INTERNAL = "internal error"
"""The message that clients get for an unexpected exception, because the exception's own text may hold secrets."""
NO_SPACE = (errno.ENOSPC, errno.EDQUOT)

FAIL_STOP = 70
"""The exit code of an agent that cannot go on: EX_SOFTWARE of sysexits.h. Requested stops exit with 0 or 1.

If no memory at all is left, the process can die of SIGSEGV instead.
"""

log = logging.getLogger("agent")


def report(what: str, error: BaseException | None) -> None:
    """Logs an unexpected exception with its traceback. ``what`` describes the operation that failed."""
    log.error(UNEXPECTED, extra=pairs(what=what), exc_info=error)


def reported_as(what: str) -> Callable[[BaseException], None]:
    """Returns an ``on_failure`` callback for ``Tasks`` that only logs the exception, as a failure of ``what``.

    Use it for tasks whose owner can carry on without them.
    """
    return lambda error: report(what, error)


def error_for_caller(what: str, error: Exception) -> PyconsulError:
    """Converts an exception into the error to return for a request.

    An unexpected exception is logged, and replaced by a generic internal error.
    """
    if isinstance(error, PyconsulError) and not isinstance(error, InvariantError):
        return detached(error)
    report(what, error)
    return PyconsulError(internal_text(error))


def internal_text(error: BaseException) -> str:
    """Returns the client's message for an unexpected exception. It names the cause only if the disk is full."""
    is_full = isinstance(error, OSError) and error.errno in NO_SPACE
    return f"{INTERNAL}: the agent has no space left in its data directory or in TMPDIR" if is_full else INTERNAL


def call_each[**Arguments](
    callbacks: Iterable[Callable[Arguments, object]], *arguments: Arguments.args, **named: Arguments.kwargs
) -> None:
    """Calls each callback with the arguments. If one raises, the exception is logged and the others still run."""
    for callback in callbacks:
        try:
            callback(*arguments, **named)
        except Exception as error:
            report("a callback", error)
