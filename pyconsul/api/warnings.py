"""Reports warnings about a successful request, to the log and to the client."""

from __future__ import annotations

import logging
from collections.abc import Hashable, Sequence

from msgspec.structs import replace

from pyconsul.net.http.response import Response
from pyconsul.net.http.response_info import NO_INFO, ResponseInfo, with_warnings

log = logging.getLogger("agent.http")

SUBJECTS_MAX = 1024


class WarnOnce:
    """A logger that warns only once about each subject, and about at most ``SUBJECTS_MAX`` subjects.

    ``about`` describes the subjects in the message that is logged when this limit is reached.
    """

    def __init__(self, about: str) -> None:
        self._about = about
        self._seen: set[int] = set()
        """The subjects already warned about. Only hashes are stored, because clients can send very long names."""

    def warn(self, subject: Hashable, text: str) -> None:
        if len(self._seen) < SUBJECTS_MAX and hash(subject) not in self._seen:
            self._seen.add(hash(subject))
            log.warning(text)
            if len(self._seen) == SUBJECTS_MAX:
                log.warning(f"Further warnings about {self._about} are not logged: there were {SUBJECTS_MAX}")

    def report(self, response: Response, warnings: Sequence[str]) -> Response:
        """Adds warnings to a successful response, and logs those that were not logged before."""
        for warning in warnings if response.status == 200 else ():
            self.warn(warning, warning)
        return warned(response, warnings)


def warned(response: Response, warnings: Sequence[str]) -> Response:
    """Returns the response with the warnings added, or unchanged if its status is not 200."""
    if not warnings or response.status != 200:
        return response
    return replace(response, info=with_warnings(response.info, warnings))


def logged_warnings(about: str, warnings: Sequence[str]) -> ResponseInfo:
    """Logs all warnings, prefixed with ``about``, and returns them as response metadata."""
    for warning in warnings:
        log.warning(f"{about}: {warning}")
    return with_warnings(NO_INFO, warnings)
