"""Warns of members whose release is too old to run in one cluster with this version."""

import logging
from collections.abc import Iterable, Mapping

from pyconsul.formats import FORMAT_1, OLDEST_PEER, RELEASE_TAG, RELEASES, format_of
from pyconsul.gossip.foreign import is_ours
from pyconsul.gossip.member import ALIVE, Member
from pyconsul.system.log import pairs
from pyconsul.system.log_throttle import LogThrottle

REMEDY = "Stop all agents and upgrade them together, or first upgrade all agents to 0.9.0"
TOO_OLD = (
    f"A member's release is too old for this version, which runs in one cluster only with 0.9.0 and later. {REMEDY}"
)


def is_too_old(tags: Mapping[str, str]) -> bool:
    """Returns whether these gossip tags are those of an agent of pyconsul that this version does not support."""
    return is_ours(tags) and (format_of(tags) or 0) < OLDEST_PEER


class OldMembers:
    """Logs one warning for each live member that is too old."""

    def __init__(self, logger: logging.Logger) -> None:
        self._logger = logger
        self._throttle = LogThrottle()

    def check(self, members: Iterable[Member]) -> None:
        for member in members:
            if is_too_old(member.tags) and member.status == ALIVE and self._throttle.allows(member.name):
                version = member.tags.get(RELEASE_TAG, RELEASES[FORMAT_1])
                self._logger.warning(TOO_OLD, extra=pairs(member=member.name, version=version))
