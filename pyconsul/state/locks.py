"""Locks and unlocks keys by session ID."""

from __future__ import annotations

from pyconsul.codec.quote import quote
from pyconsul.errors import ApplyError
from pyconsul.model.kv import KVEntry
from pyconsul.state.kv import KVTable
from pyconsul.state.sessions import SessionTable

MISSING_SESSION = "missing session"

SESSION_KEYS_MAX = 8_000
"""Invalidating a session releases all of its locks at once, and must not take longer than 50 ms."""


class Locks:
    """Connects keys and sessions. Lock-delays are not checked here, because they depend on time; the leader checks
    them.
    """

    def __init__(self, kv: KVTable, sessions: SessionTable) -> None:
        self._kv = kv
        self._sessions = sessions

    def refusal(self, key: bytes, session: str) -> str:
        """Why the session may lock no further key; empty if it may. Checked before a lock is replicated."""
        if self._kv.count_held(session) < SESSION_KEYS_MAX or self._kv.is_held(key, session):
            return ""
        return (
            f"session {quote(session)} holds {SESSION_KEYS_MAX} keys, the most that one session may hold: "
            "use another session for more"
        )

    def acquire(self, index: int, key: bytes, value: bytes, flags: int, session: str) -> KVEntry | None:
        """Returns None if another session holds the key. Raises ApplyError if the session ID is missing or unknown."""
        if not session:
            raise ApplyError(MISSING_SESSION)
        if self._sessions.get(session) is None:
            raise ApplyError(f"invalid session {quote(session)}")
        return self._kv.acquire(index, key, value, flags, session)

    def release(self, index: int, key: bytes, value: bytes, flags: int, session: str) -> KVEntry | None:
        """Returns None if this session does not hold the key. Raises ApplyError if the session ID is missing."""
        if not session:
            raise ApplyError(MISSING_SESSION)
        return self._kv.release(index, key, value, flags, session)
