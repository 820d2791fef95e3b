"""The endpoint classes, queries and helper functions that the handlers below ``/v1/acl/`` share."""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, cast

from pyconsul.api.blocking import Wake, WatchHandle
from pyconsul.api.bodies import Body
from pyconsul.api.call import Call
from pyconsul.api.catalog.queries import watch_tables
from pyconsul.api.chunked_json import Chunks, chunked_response, encode_rows
from pyconsul.api.endpoint import AgentEndpoint, BlockingRead, Endpoint, PrimaryEndpoint, PrimaryWrite, Write
from pyconsul.api.errors import error_response
from pyconsul.api.state_query import FAILED_READ, read_info
from pyconsul.codec import json
from pyconsul.codec.fields import Field, Reader
from pyconsul.codec.uuid import is_uuid
from pyconsul.errors import CallerError
from pyconsul.model.acl import AclRecord
from pyconsul.net.http.response import JSON_HEAD, Answer, Response, json_bytes, text_response
from pyconsul.net.http.response_info import NO_INFO, ResponseInfo
from pyconsul.server.backend import ReadMeta, ReadMode
from pyconsul.state.acl import LINKED_TABLES, AclTables
from pyconsul.state.fsm.commands import AclDelete, AclSet
from pyconsul.state.store import Store
from pyconsul.system.time_slices import BATCH_ROWS

ACLS_ARE_OFF = "ACL support disabled"


class _OnlyWithAcls(Endpoint):
    """An endpoint that responds with 401 while ACLs are disabled."""

    def dispatch(self, call: Call) -> Answer:
        if call.api.resolver is None:
            return text_response(401, ACLS_ARE_OFF)
        return super().dispatch(call)


class AclRead(_OnlyWithAcls, BlockingRead):
    pass


class AgentAclRead(_OnlyWithAcls, AgentEndpoint):
    pass


class AclWrite(_OnlyWithAcls, Write):
    pass


class PrimaryAclWrite(_OnlyWithAcls, PrimaryWrite):
    pass


class TokenRead(_OnlyWithAcls, PrimaryEndpoint, BlockingRead):
    def owner(self, call: Call) -> str:
        return call.api.primary_of_tokens


class TokenWrite(_OnlyWithAcls, PrimaryEndpoint, Write):
    """An endpoint that changes tokens.

    The primary datacenter owns all tokens except local ones. A secondary datacenter without token replication has no
    local tokens, so it forwards every call to the primary.
    """

    def owner(self, call: Call) -> str:
        return call.api.primary_of_tokens


class LoginEndpoint(_OnlyWithAcls):
    """An endpoint for login, logout, auth methods or binding rules.

    Auth methods belong to one datacenter and create local tokens, so in a secondary datacenter the endpoint fails
    unless token replication is enabled.
    """

    def dispatch(self, call: Call) -> Answer:
        if call.api.primary_of_tokens:
            return text_response(500, "Token replication is required for auth methods to function")
        return super().dispatch(call)


class LoginRead(LoginEndpoint, BlockingRead):
    pass


class LoginWrite(LoginEndpoint, Write):
    pass


class AclStatus(_OnlyWithAcls, Endpoint):
    """An ACL endpoint that requires no permission and accepts the ``dc`` parameter."""

    PARAMETERS = "dc"


def body(kind: str, fields: Iterable[Field], optional: bool = False) -> Body:
    return Body(Reader(fields), error_prefix=f"{kind} decoding failed: ", optional=optional)


class AclQuery:
    """A query of one ACL table. ``find`` returns the serialized result, or raises CallerError."""

    def __init__(self, table: str, find: Callable[[AclTables], Any]) -> None:
        self._table = table
        self._find = find

    def index(self, store: Store) -> int:
        return store.acl.read_index(self._table)

    def watch(self, store: Store, wake: Wake) -> WatchHandle:
        return watch_tables(self._table, *LINKED_TABLES.get(self._table, ()))(store, wake)

    def respond(self, store: Store, meta: ReadMeta) -> Response:
        info = read_info(self.index(store), meta)
        try:
            return self._response(store.acl, info)
        except CallerError as error:
            return error_response(error, info=NO_INFO if error.status == 404 else FAILED_READ)

    def _response(self, acl: AclTables, info: ResponseInfo) -> Response:
        return json_bytes(json.encode(self._find(acl)), info=info)


class AclListQuery(AclQuery):
    """A query that lists the records of one ACL table, in batches.

    ``find`` returns the records. Writes may be applied between batches, and must not disturb the iteration over them.
    ``serialize`` converts each record that passes ``matches`` to a JSON object.
    """

    def __init__[T: AclRecord](
        self,
        table: str,
        find: Callable[[AclTables], Iterable[T | None]],
        serialize: Callable[[AclTables, T], object],
        matches: Callable[[T], bool] = lambda record: True,
    ) -> None:
        super().__init__(table, find)
        self._serialize = serialize
        self._matches = matches

    def _response(self, acl: AclTables, info: ResponseInfo) -> Response:
        return chunked_response(self._chunks(acl), info)

    def _chunks(self, acl: AclTables) -> Chunks:
        found = []
        for number, record in enumerate(self._find(acl)):
            if number and number % BATCH_ROWS == 0:
                yield b""
            if record is not None and self._matches(record):
                found.append(record)
        yield from encode_rows(found, partial(self._serialize, acl))


def server_error(text: str) -> CallerError:
    """Returns a CallerError with status 500.

    Consul uses that status for invalid input that its RPC handler detects after the HTTP request was parsed.
    """
    return CallerError(text, 500)


def check_id(kind: str, text: str) -> None:
    """Checks that an ID has the length of a UUID. Raises CallerError, worded as a failed lookup, if it does not."""
    if len(text) != 36:
        raise server_error(f"failed acl {kind} lookup: index error: UUID must be 36 characters")


def check_uuid(text: str, error: str) -> None:
    if not is_uuid(text):
        raise server_error(error)


async def tables(call: Call) -> AclTables:
    """Returns the ACL tables once they include all writes that completed before the request."""
    await call.read(ReadMode.DEFAULT)
    return call.api.consensus.store.acl


async def save[T: AclRecord](call: Call, record: T) -> T:
    """Writes an ACL record through Raft, and returns it with its create and modify indexes set."""
    return cast(T, await call.write(AclSet(record)))


async def delete(call: Call, table: str, key: str) -> Response:
    return Response(200, json.encode(await call.write(AclDelete(table, [key]))), JSON_HEAD, True)
