"""The table of prepared queries, with lookup by ID, name and template."""

import msgspec

from pyconsul.errors import ApplyError
from pyconsul.model.prepared_query import PreparedQuery
from pyconsul.state.journal import Journal
from pyconsul.state.query_templates import render_template
from pyconsul.state.table import IndexTable, Table
from pyconsul.state.watch import Watches

PREPARED_QUERIES = "prepared-queries"


class PreparedQueries:
    """The table of prepared queries. Names are case-insensitive. ``index`` is the Raft index of the last change."""

    def __init__(self, journal: Journal, watches: Watches, index_table: IndexTable) -> None:
        self._watches = watches
        self._index_table = index_table
        self.table: Table[str, PreparedQuery] = Table(
            journal,
            PreparedQuery,
            lambda query: query.id,
            name=lambda query: () if query.resource is None else (query.name.lower(),),
            template=lambda query: (query.name.lower(),) if query.is_template else (),
            session=lambda query: (query.session.lower(),) if query.session else (),
        )

    @property
    def index(self) -> int:
        return self._index_table.get(PREPARED_QUERIES) or 1

    def list(self) -> list[PreparedQuery]:
        """Returns all queries, sorted by ID."""
        return self.table.values()

    def get(self, query_id: str) -> PreparedQuery | None:
        return self.table.get(query_id.lower())

    def resolve(self, text: str) -> PreparedQuery | None:
        """Finds a query by ID, by name, or by the template with the longest matching prefix. Templates are rendered.

        Raises ApplyError for the ID of a template, DecodeError for a template that cannot be rendered.
        """
        found = self.get(text)
        if found is not None:
            if found.is_template:
                raise ApplyError("prepared query templates can only be resolved up by name, not by ID")
            return found
        name = text.lower()
        for query in self.table.find("name", name) if name else ():
            return render_template(query, text) if query.is_template else query
        prefixes = [prefix for prefix in self.table.values_in("template") if name.startswith(prefix)]
        if not prefixes:
            return None
        return render_template(self.table.find("template", max(prefixes, key=len))[0], text)

    # Writes

    def set(self, index: int, query: PreparedQuery) -> None:
        """Creates or replaces a query. Raises ApplyError if its name is taken."""
        if query.resource is not None and any(
            other.id != query.id for other in self.table.find("name", query.name.lower())
        ):
            if not query.name:
                raise ApplyError("a query template with an empty name already exists")
            raise ApplyError(f"name '{query.name}' aliases an existing query name")
        if self.get(query.name) is not None:
            raise ApplyError(f"name '{query.name}' aliases an existing query ID")
        old = self.get(query.id)
        created = index if old is None else old.create_index
        self.table.put(msgspec.structs.replace(query, create_index=created, modify_index=index))
        self._bump_index(index)

    def delete(self, index: int, query_id: str) -> bool:
        """Deletes a prepared query, and returns whether it existed."""
        if self.table.delete(query_id.lower()) is None:
            return False
        self._bump_index(index)
        return True

    def end_session(self, index: int, session_id: str) -> None:
        """Deletes the queries that are bound to a session."""
        for query in self.table.find("session", session_id):
            self.delete(index, query.id)

    def _bump_index(self, index: int) -> None:
        self._index_table.set(PREPARED_QUERIES, index)
        self._watches.touch("table", PREPARED_QUERIES)
