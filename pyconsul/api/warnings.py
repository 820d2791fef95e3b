"""Reports warnings about a successful request, to the log and to the client."""

import logging
from collections.abc import Sequence

from msgspec.structs import replace

from pyconsul.net.http.response import Response
from pyconsul.net.http.response_info import NO_INFO, ResponseInfo, with_warnings
from pyconsul.system.log_throttle import LogThrottle

log = logging.getLogger("agent.http")

WARNINGS_MAX = 1024


class WarnOnce:
    """A logger that logs each warning only once, and at most ``WARNINGS_MAX`` different ones.

    ``about`` describes their subjects in the message that is logged when this limit is reached.
    """

    def __init__(self, about: str) -> None:
        self._about = about
        self._throttle = LogThrottle(subjects_max=WARNINGS_MAX)

    def warn(self, text: str) -> None:
        if self._throttle.allows(hash(text)):  # Only the hash is kept, because clients can send very long names.
            log.warning(text)
            if self._throttle.is_full:
                log.warning(f"Further warnings about {self._about} are not logged: there were {WARNINGS_MAX}")

    def report(self, response: Response, warnings: Sequence[str]) -> Response:
        """Adds warnings to a successful response, and logs those that were not logged before."""
        for warning in warnings if response.status == 200 else ():
            self.warn(warning)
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
