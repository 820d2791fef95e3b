"""Serf's recent intents: join and leave intents that arrive before the alive message of their node."""

import msgspec

from pyconsul.gossip.member import NAME_MAX

INTENTS_MAX = 16384


class RecentIntent(msgspec.Struct):
    """The newest intent about a node. ``time``: when it arrived, in monotonic seconds."""

    leaving: bool
    ltime: int
    time: float


class RecentIntents:
    """Intents about nodes that are not known yet, at most one for each."""

    def __init__(self) -> None:
        self._by_name: dict[str, RecentIntent] = {}

    def add(self, name: str, intent: RecentIntent, first_hand: bool = False) -> bool:
        """Stores an intent if it supersedes the known one and is within the limits. Returns whether it was stored.

        ``first_hand`` marks a node's own join intent, as opposed to one from a push/pull. It also supersedes a leave
        intent with the same Lamport time.
        """
        known = self._by_name.get(name)
        if known is None:
            if len(self._by_name) >= INTENTS_MAX or len(name) > NAME_MAX:
                return False
        elif intent.ltime <= known.ltime and not (first_hand and known.leaving and intent.ltime == known.ltime):
            return False
        self._by_name[name] = intent
        return True

    def take(self, name: str) -> RecentIntent | None:
        """Removes and returns the intent of a node that has joined."""
        return self._by_name.pop(name, None)

    def forget_before(self, time: float) -> None:
        for name in [name for name, intent in self._by_name.items() if intent.time < time]:
            del self._by_name[name]
