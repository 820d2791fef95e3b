"""Logs each warning about a DNS response only once, because clients repeat the same queries constantly."""

from __future__ import annotations

import logging

from pyconsul.system.log import pairs

WARNINGS_MAX = 100


class OnceWarnings:
    """Logs each text once for each subject, and at most ``WARNINGS_MAX`` in all."""

    def __init__(self, logger: logging.Logger) -> None:
        self._logger = logger
        self._logged: set[tuple[str, str]] = set()

    def is_due(self, text: str, subject: str) -> bool:
        return (text, subject) not in self._logged and len(self._logged) < WARNINGS_MAX

    def warn(self, text: str, subject: str, **fields: object) -> None:
        if self.is_due(text, subject):
            self._logged.add((text, subject))
            self._logger.warning(text, extra=pairs(**fields))
