"""What the endpoints below ``/v1/acl/`` share."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, TypeVar, cast

from pyconsul.api.blocking import Wake, WatchHandle
from pyconsul.api.bodies import Body
from pyconsul.api.call import Call
from pyconsul.api.catalog.queries import watch_tables
from pyconsul.api.chunked_json import Chunks, chunked_response, encode_rows
from pyconsul.api.endpoint import BlockingRead, Endpoint, PrimaryEndpoint, PrimaryWrite, Write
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

T = TypeVar("T", bound=AclRecord)

ACLS_ARE_OFF = "ACL support disabled"


class _OnlyWithAcls(Endpoint):
    """Responds with 401 while ACLs are disabled."""

    def dispatch(self, call: Call) -> Answer:
        if call.api.resolver is None:
            return text_response(401, ACLS_ARE_OFF)
        return super().dispatch(call)


class AclRead(_OnlyWithAcls, BlockingRead):
    pass


class AclWrite(_OnlyWithAcls, Write):
    pass


class PrimaryAclWrite(_OnlyWithAcls, PrimaryWrite):
    pass


class TokenRead(_OnlyWithAcls, PrimaryEndpoint, BlockingRead):
    def owner(self, call: Call) -> str:
        return call.api.primary_of_tokens


class TokenWrite(_OnlyWithAcls, PrimaryEndpoint, Write):
    """The primary datacenter owns all tokens except local ones."""

    def owner(self, call: Call) -> str:
        return call.api.primary_of_tokens


class LoginEndpoint(_OnlyWithAcls):
    """Auth methods are per datacenter and create local tokens, so a secondary datacenter needs token replication."""

    def dispatch(self, call: Call) -> Answer:
        if call.api.primary_of_tokens:
            return text_response(500, "Token replication is required for auth methods to function")
        return super().dispatch(call)


class LoginRead(LoginEndpoint, BlockingRead):
    pass


class LoginWrite(LoginEndpoint, Write):
    pass


class AclStatus(_OnlyWithAcls, Endpoint):
    """Needs no permission, and accepts ``dc``."""

    PARAMETERS = "dc"


def body(kind: str, fields: Iterable[Field]) -> Body:
    return Body(Reader(fields), error_prefix=f"{kind} decoding failed: ")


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
    """``find`` returns records, which are scanned in steps: later writes must not disturb their iteration.

    ``serialize`` turns each that ``matches`` into a JSON object.
    """

    def __init__(
        self,
        table: str,
        find: Callable[[AclTables], Iterable[T | None]],
        serialize: Callable[[AclTables, T], dict[str, Any]],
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
    """An error with status 500: Consul finds it in the RPC handler, not while it parses the request."""
    return CallerError(text, 500)


def check_id(kind: str, text: str) -> None:
    """Raises CallerError, with the text of a failed lookup, unless ``text`` is as long as a UUID."""
    if len(text) != 36:
        raise server_error(f"failed acl {kind} lookup: index error: UUID must be 36 characters")


def check_uuid(text: str, error: str) -> None:
    if not is_uuid(text):
        raise server_error(error)


async def tables(call: Call) -> AclTables:
    """The ACL tables, at least as fresh as the request."""
    await call.read(ReadMode.DEFAULT)
    return call.api.consensus.store.acl


async def save(call: Call, record: T) -> T:
    """Returns the record with its indexes."""
    return cast(T, await call.write(AclSet(record)))


async def delete(call: Call, table: str, key: str) -> Response:
    return Response(200, json.encode(await call.write(AclDelete(table, [key]))), JSON_HEAD, True)
