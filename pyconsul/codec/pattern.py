"""Regular expressions with Go's syntax and error messages, matched by RE2 in time linear in the text.

Use this for every pattern from a client or a peer: Python's ``re`` backtracks, and may take hours for a short text.
"""

from functools import cache
from typing import TYPE_CHECKING

from pyconsul.errors import DecodeError, OverBudgetError

if TYPE_CHECKING:
    import re2

EXPRESSION_MAX = 1024
# The most Unicode classes like \pL in an expression. Compiling one costs as much as a whole ordinary expression.
CATEGORIES_MAX = 8
# The memory limit of one compiled expression, in bytes. If the DFA does not fit, RE2 searches without it.
MEMORY_MAX = 64 * 1024
# The limit on a pattern's instructions times the text's length, because a search blocks the event loop.
SEARCH_MAX = 2_000_000

_GO_MESSAGES = {
    "bad repetition operator": "invalid nested repetition operator",
    "invalid named capture group": "invalid named capture",
    "invalid perl operator": "invalid or unsupported Perl syntax",
    "invalid repetition size": "invalid repeat count",
    "missing )": "missing closing )",
    "missing ]": "missing closing ]",
    "no argument for repetition operator": "missing argument to repetition operator",
}
"""Maps RE2's error messages to Go's, where the two differ."""


@cache
def _options(*, captures: bool) -> re2.Options:
    import re2

    options = re2.Options()
    options.max_mem = MEMORY_MAX
    options.never_capture = not captures
    options.log_errors = False
    return options


class Pattern:
    """A compiled regular expression whose searches take bounded time.

    ``size`` is the number of RE2 instructions; a search takes at most that many steps per byte of text. Pass
    ``captures`` to use ``groups``.

    The constructor raises DecodeError for an invalid expression, and OverBudgetError for one that is too large. A
    search raises OverBudgetError if the text is too long for the pattern's size.
    """

    def __init__(self, expression: str, *, captures: bool = False) -> None:
        if len(expression) > EXPRESSION_MAX or expression.lower().count(r"\p") > CATEGORIES_MAX:
            raise OverBudgetError("expression too large")
        try:
            import re2  # The import is lazy, because most agents never see a regular expression.
        except ImportError:
            raise DecodeError("regular expressions need the Python package google-re2 on this agent") from None

        try:
            program = re2.compile(expression.encode("utf-8", "surrogatepass"), _options(captures=captures))
        except re2.error as error:
            raise _go_error(error.args[0].decode("utf-8", "replace")) from None
        self.size: int = program.programsize
        self._search = program.search

    def _encoded(self, text: str) -> bytes:
        if self.size * len(text) > SEARCH_MAX:
            raise OverBudgetError("expression too large for so long a text")
        return text.encode("utf-8", "replace")

    def search(self, text: str) -> bool:
        """Returns whether any part of ``text`` matches."""
        return self._search(self._encoded(text)) is not None

    def groups(self, text: str) -> list[str]:
        """Returns the first match followed by its capture groups, or an empty list if nothing matches.

        A group that did not participate in the match is "".
        """
        found = self._search(self._encoded(text))
        return (
            [] if found is None else [(part or b"").decode("utf-8", "replace") for part in (found[0], *found.groups())]
        )


def _go_error(text: str) -> DecodeError:
    if text.startswith("pattern too large"):
        return OverBudgetError("expression too large")
    if text.startswith("trailing \\"):
        return DecodeError("trailing backslash at end of expression: ``")
    what, _, where = text.partition(": ")
    return DecodeError(f"{_GO_MESSAGES.get(what, what)}: `{where}`")
