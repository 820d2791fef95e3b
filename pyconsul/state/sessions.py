"""The table of sessions, and what happens when one is invalidated.

Rules: docs/reference/http/sessions.md. TTLs and lock-delays are handled by the server (effects.py).
"""

from collections.abc import Hashable, Iterable
from itertools import islice

import msgspec

from pyconsul.errors import ApplyError
from pyconsul.model.session import Session
from pyconsul.state.effects import Effect, SessionCreated, SessionEnded
from pyconsul.state.journal import Journal
from pyconsul.state.kv import KVTable
from pyconsul.state.prepared_queries import PreparedQueries
from pyconsul.state.table import IndexTable, Table
from pyconsul.state.watch import Watches

_INDEX_KEY = "sessions"
_DELETE = "delete"


def checks_of(session: Session) -> list[str]:
    """Returns the IDs of all checks that a session depends on."""
    ids = [*session.checks, *(session.node_checks or ())]
    ids.extend(ref.id for ref in session.service_checks or ())
    return ids


def _check_keys(session: Session) -> Iterable[Hashable]:
    node = session.node.lower()
    return {(node, check.lower()) for check in checks_of(session)}


Names = list[bytes]
Sessions = list[Session]
Effects = list[Effect]


class SessionTable:
    """The table of sessions, by case-insensitive ID.

    ``index`` is the Raft index at which any session was last created or invalidated.
    """

    def __init__(
        self,
        journal: Journal,
        watches: Watches,
        index_table: IndexTable,
        effects: Effects,
        kv: KVTable,
        queries: PreparedQueries,
    ) -> None:
        self._watches = watches
        self._index_table = index_table
        self._effects = effects
        self._kv = kv
        self._queries = queries
        self.table: Table[str, Session] = Table(
            journal,
            Session,
            lambda session: session.id,
            node=lambda session: (session.node.lower(),),
            check=_check_keys,
        )

    # Reads

    def get(self, session_id: str) -> Session | None:
        """Returns the session with this ID, or None if there is none, even if the ID is not a valid UUID."""
        return self.table.get(session_id.lower())

    def list(self) -> Sessions:
        """Returns all sessions, sorted by ID."""
        return self.table.values()

    def of_node(self, node: str) -> Sessions:
        """Returns the sessions of a node, sorted by ID. The node's name is case-insensitive."""
        return self.table.find("node", node.lower())

    def of_check(self, node: str, check_id: str) -> Sessions:
        """Returns the sessions that depend on this check, sorted by ID."""
        return self.table.find("check", (node.lower(), check_id.lower()))

    def keys_of(self, session_id: str, most: int | None = None) -> Names:
        """Returns the keys that the session holds, sorted; the first ones if ``most`` is given."""
        return list(islice(self._kv.held_by(session_id), most))

    @property
    def index(self) -> int:
        return self._index_table.get(_INDEX_KEY) or 1

    # Writes

    def create(self, index: int, session: Session) -> Session:
        """Adds a session whose node and checks were already verified. Raises ApplyError for a used ID."""
        session_id = session.id.lower()
        if session_id in self.table:
            raise ApplyError(f"session {session_id!r} exists already")
        stored = msgspec.structs.replace(session, id=session_id, create_index=index, modify_index=index)
        self.table.put(stored)
        self._bump_index(index, stored)
        self._effects.append(SessionCreated(stored))
        return stored

    def end(self, index: int, session: Session) -> None:
        """Invalidates a session: removes it and its prepared queries, and releases or deletes its keys."""
        self.table.delete(session.id)
        self._bump_index(index, session)
        self._queries.end_session(index, session.id)
        keys = self._kv.end_session(index, session.id, session.behavior == _DELETE)
        self._effects.append(SessionEnded(session, keys))

    def end_of_node(self, index: int, node: str) -> None:
        for session in self.of_node(node):
            self.end(index, session)

    def end_of_check(self, index: int, node: str, check_id: str) -> None:
        """Invalidates all sessions that depend on this check."""
        for session in self.of_check(node, check_id):
            self.end(index, session)

    def _bump_index(self, index: int, session: Session) -> None:
        self._index_table.set(_INDEX_KEY, index)
        self._watches.touch("sessions")
        self._watches.touch("session", session.id)
        self._watches.touch("node_sessions", session.node.lower())
