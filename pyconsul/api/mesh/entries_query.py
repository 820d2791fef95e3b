"""The query that reads of config entries and intentions share."""

from collections.abc import Callable

from pyconsul.acl.authorizer import Authorizer
from pyconsul.api.call import Call
from pyconsul.api.catalog.queries import SharedCatalogQuery, watch_tables
from pyconsul.api.chunked_json import Chunks
from pyconsul.state.config_entries import CONFIG
from pyconsul.state.store import Store

_watch = watch_tables(CONFIG)


class EntriesQuery(SharedCatalogQuery):
    """A query of the config entries. Identical blocking queries share a result if their tokens have the same policies.

    ``body`` encodes the result.
    """

    __slots__ = ()

    def __init__(self, call: Call, body: Callable[[Store], bytes | Chunks]) -> None:
        super().__init__(call.options.mode, lambda store: store.config_entries.index, _watch, body)

    def is_unfiltered_for(self, authorizer: Authorizer) -> bool:
        return False
