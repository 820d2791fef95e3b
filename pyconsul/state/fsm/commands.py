"""The commands in the log: their fields, and how they change the state.

Each command is stored as a msgpack array with an integer tag. Never reuse a tag, and never change a command's fields or
behaviour: add a new command instead. Old logs keep the old one. A new command is a class here, a name in
``AnyCommand``, and a line in ``since.py``. The records in commands may get new fields at their end, with a default;
``since.py`` declares those, too. A leader uses a new command or field only when all servers support it. A server stops
at an unknown command, because its state would diverge from the others.
"""

from collections.abc import Callable
from functools import cache
from typing import Any, ClassVar, Generic, TypeVar, Union, get_args

import msgspec

from pyconsul.codec.quote import quote
from pyconsul.codec.timeline import NO_TIMELINE
from pyconsul.errors import ApplyError, DecodeError, StorageError
from pyconsul.formats import FORMAT
from pyconsul.model.acl import AclRecord, Token
from pyconsul.model.ca import CaState
from pyconsul.model.catalog import Check, Coordinate, Node, Service
from pyconsul.model.config_entry import ConfigEntry
from pyconsul.model.prepared_query import PreparedQuery
from pyconsul.model.session import Session
from pyconsul.model.txn import CheckOp as CheckOp
from pyconsul.model.txn import KVOp as KVOp
from pyconsul.model.txn import NodeOp as NodeOp
from pyconsul.model.txn import ServiceOp as ServiceOp
from pyconsul.model.txn import TxnOp as TxnOp
from pyconsul.model.txn import TxnResult
from pyconsul.state import txn
from pyconsul.state.fsm.audit_header import without_header
from pyconsul.state.fsm.state_stream import decode_rows
from pyconsul.state.store import KEYS, PendingRestore, Store

R = TypeVar("R", covariant=True)


class Command(msgspec.Struct, Generic[R], array_like=True, frozen=True, gc=False, forbid_unknown_fields=True):
    """Base of all commands. ``R``: the type of the result."""

    def apply(self, index: int, store: Store) -> R:
        """Changes the state; ``index`` is that of the log entry. Raises ApplyError, as each command's docstring lists.

        It must be deterministic: nothing here depends on clocks, randomness, configuration, or the order of a set.
        """
        raise NotImplementedError

    tells_release: ClassVar[bool] = False
    """Whether its entries may reveal which release wrote them (state/fsm/first_release.py)."""

    signed: ClassVar[bool] = False
    """Whether its entries carry an audit header, for the key history (state/fsm/audit_header.py)."""

    writes_catalog: ClassVar[bool] = False
    """Whether it may change instances or checks, so that the status history needs the time in its audit header."""

    refusable: ClassVar[bool] = False
    """Whether the leader must call ``refusal`` first, once it knows all lock-delays."""

    def refusal(self, is_delayed: Callable[[bytes], bool]) -> R | None:
        """The result if the leader can reject the command without logging it; None if it must be logged.

        ``is_delayed``: whether a key is under lock-delay, which only the leader knows.
        """
        return None


class KVSet(Command[bool], frozen=True, tag=1):
    """PUT of a key. Result: True."""

    key: bytes
    value: bytes
    flags: int = 0
    signed = True

    def apply(self, index: int, store: Store) -> bool:
        store.kv.set(index, self.key, self.value, self.flags)
        return True


class KVCas(Command[bool], frozen=True, tag=2):
    """PUT with check-and-set; ``index`` 0: only if the key does not exist. Result: bool."""

    key: bytes
    value: bytes
    flags: int
    index: int
    signed = True

    def apply(self, index: int, store: Store) -> bool:
        return store.kv.set_cas(index, self.key, self.value, self.flags, self.index) is not None


class KVLock(Command[bool], frozen=True, tag=3):
    """Acquires a lock. Result: bool. Errors: missing session, invalid session."""

    key: bytes
    value: bytes
    flags: int
    session: str
    refusable = signed = True

    def apply(self, index: int, store: Store) -> bool:
        return store.locks.acquire(index, self.key, self.value, self.flags, self.session) is not None

    def refusal(self, is_delayed: Callable[[bytes], bool]) -> bool | None:
        return False if is_delayed(self.key) else None


class KVUnlock(Command[bool], frozen=True, tag=4):
    """Releases a lock. Result: bool. Error: missing session."""

    key: bytes
    value: bytes
    flags: int
    session: str
    signed = True

    def apply(self, index: int, store: Store) -> bool:
        return store.locks.release(index, self.key, self.value, self.flags, self.session) is not None


class KVDelete(Command[bool], frozen=True, tag=5):
    """Result: True."""

    key: bytes
    signed = True

    def apply(self, index: int, store: Store) -> bool:
        store.kv.delete(index, self.key)
        return True


class KVDeleteCas(Command[bool], frozen=True, tag=6):
    """Result: bool."""

    key: bytes
    index: int
    signed = True

    def apply(self, index: int, store: Store) -> bool:
        return store.kv.delete_cas(index, self.key, self.index)


class KVDeleteTree(Command[bool], frozen=True, tag=7):
    """All keys that start with ``prefix``. Result: True."""

    prefix: bytes
    signed = True

    def apply(self, index: int, store: Store) -> bool:
        store.kv.delete_tree(index, self.prefix)
        return True


class SessionCreate(Command[str], frozen=True, tag=16):
    """Result: the session's ID. Errors: Missing node registration, Missing check …, Check … critical."""

    session: Session

    def apply(self, index: int, store: Store) -> str:
        return store.registration.create_session(index, self.session).id


class SessionDestroy(Command[bool], frozen=True, tag=17):
    """Destroys a session, on request or when its TTL expires. Result: True (also when there is none)."""

    id: str
    signed = True

    def apply(self, index: int, store: Store) -> bool:
        session = store.sessions.get(self.id)
        if session is not None:
            store.sessions.end(index, session)
        return True


class Register(Command[bool], frozen=True, tag=32):
    """catalog/register after defaults and validation. Result: True.

    ``skip_node_update``: the node record is only written when it does not exist.
    """

    node: Node
    service: Service | None = None
    checks: list[Check] = []
    skip_node_update: bool = False
    tells_release = signed = writes_catalog = True

    def apply(self, index: int, store: Store) -> bool:
        register = store.registration.register
        store.atomically(lambda: register(index, self.node, self.service, self.checks, self.skip_node_update))
        return True


class Deregister(Command[bool], frozen=True, tag=33):
    """Removes a service (``service_id``), a check (``check_id``), or the node with all it has. Result: True."""

    node: str
    service_id: str = ""
    check_id: str = ""
    signed = writes_catalog = True

    def apply(self, index: int, store: Store) -> bool:
        store.registration.deregister(index, self.node, self.service_id, self.check_id)
        return True


class Txn(Command[TxnResult], frozen=True, tag=48):
    """An atomic transaction. Result: a TxnResult (model/txn.py)."""

    ops: list[TxnOp]
    refusable = tells_release = signed = True

    @property
    def writes_catalog(self) -> bool:  # type: ignore[override]
        return set(map(type, self.ops)) != {KVOp}

    def apply(self, index: int, store: Store) -> TxnResult:
        return store.txn(index, self.ops)

    def refusal(self, is_delayed: Callable[[bytes], bool]) -> TxnResult | None:
        errors = txn.precheck(self.ops, is_delayed)
        return TxnResult([], errors) if errors else None


class TombstoneReap(Command[bool], frozen=True, tag=64):
    """Reaps the tombstones up to and including ``index``. Result: True. Changes no index."""

    index: int

    def apply(self, index: int, store: Store) -> bool:
        store.kv.tombstones.reap(self.index)
        return True


class AutopilotConfigSet(Command[bool], frozen=True, tag=65):
    """Replaces the autopilot configuration (``config``: its JSON fields). Result: bool (False: ``cas_index`` stale).

    ``cas_index`` -1: unconditional; 0: only if there is none yet.
    """

    config: dict[str, bool | int | str]
    cas_index: int = -1

    def apply(self, index: int, store: Store) -> bool:
        return store.autopilot.set(index, self.config, self.cas_index)


class CoordinateBatch(Command[bool], frozen=True, tag=66):
    """Network coordinates by node: (node, vec, error, adjustment, height). Result: True. Changes no KV index."""

    updates: list[tuple[str, list[float], float, float, float]]

    def apply(self, index: int, store: Store) -> bool:
        store.registration.put_coordinates(index, [Coordinate(*update) for update in self.updates])
        return True


class FormatSet(Command[bool], frozen=True, tag=67):
    """Upgrades the data format (formats.py) of the log and the state from this entry on. Result: True.

    ``release``: the first version that reads the format. Earlier ones stop here.
    """

    number: int
    release: str

    def apply(self, index: int, store: Store) -> bool:
        if self.number > FORMAT:
            raise StorageError(f"the log goes on in data format {self.number}: start pyconsul {self.release} or later")
        store.use_format(max(self.number, store.format))  # two of these may be in flight, in any order
        return True


class HistoryKeep(Command[bool], frozen=True, tag=68):
    """Turns the key history on or off, or trims it. Result: True.

    ``up_to``: all changes up to this index are dropped; ``at``: the time of that index, in milliseconds since 1970.
    """

    on: bool
    up_to: int = 0
    at: int = 0

    def apply(self, index: int, store: Store) -> bool:
        if not self.on:
            store.history.clear()
        elif store.history.on:
            store.history.drop(self.up_to, self.at)
        else:
            store.history.begin(index, self.at)
        return True


class HistoryForget(Command[bool], frozen=True, tag=69):
    """Purges the history of a key, or of a prefix. Result: True."""

    key: bytes
    recurse: bool

    def apply(self, index: int, store: Store) -> bool:
        store.history.forget(self.key, self.recurse, index)
        return True


class HistoryExclude(Command[bool], frozen=True, tag=70):
    """Sets the prefixes that the key history does not record, and turns it on. Result: True.

    ``at``: the time, in milliseconds since 1970.
    """

    prefixes: list[bytes]
    at: int

    def apply(self, index: int, store: Store) -> bool:
        (store.history.exclude if store.history.on else store.history.begin)(index, self.at, self.prefixes)
        return True


class HistoryTrim(Command[bool], frozen=True, tag=71):
    """Drops the oldest changes of the keys with a prefix. ``up_to`` and ``at``: as in HistoryKeep. Result: True."""

    prefix: bytes
    up_to: int
    at: int

    def apply(self, index: int, store: Store) -> bool:
        if store.history.on:
            store.history.trim(self.prefix, self.up_to, self.at)
        return True


class TimelineSet(Command[bool], frozen=True, tag=72):
    """Begins a timeline (state/changes/timeline.py). Result: True.

    ``inherits``: the cluster ran without one until now, and the indexes that its readers have stay valid.
    """

    id: str
    inherits: bool

    def apply(self, index: int, store: Store) -> bool:
        store.timeline.set(self.id, index if self.inherits and store.timeline.id == NO_TIMELINE else 0)
        return True


class AuthoritySet(Command[bool], frozen=True, tag=80):
    """Replaces the Connect CA by check-and-set. Result: bool (False: a concurrent write won).

    ``expected``: its current ModifyIndex; 0 if there is no CA yet.
    """

    authority: CaState
    expected: int

    def apply(self, index: int, store: Store) -> bool:
        return store.ca.set(index, self.authority, self.expected)


class ConfigEntrySet(Command[bool], frozen=True, tag=81):
    """Creates or replaces a config entry. Result: bool (False: ``cas_index`` does not match).

    ``cas_index`` -1: unconditional; 0: only if there is none yet.
    """

    entry: ConfigEntry
    cas_index: int = -1

    def apply(self, index: int, store: Store) -> bool:
        return store.config_entries.set(index, self.entry, self.cas_index)


class ConfigEntryDelete(Command[bool], frozen=True, tag=82):
    """Deletes a config entry, if there is one. ``cas_index`` and result: as in ConfigEntrySet."""

    kind: str
    name: str
    cas_index: int = -1

    def apply(self, index: int, store: Store) -> bool:
        return store.config_entries.delete(index, self.kind, self.name, self.cas_index)


class AclSet(Command[AclRecord], frozen=True, tag=83):
    """Creates or replaces an ACL record. Result: the stored record. Errors: name or secret in use, unknown auth
    method.
    """

    record: AclRecord

    def apply(self, index: int, store: Store) -> AclRecord:
        return store.acl.set(index, self.record)


class AclDelete(Command[bool], frozen=True, tag=84):
    """Deletes records of an ACL table (state/acl.py), ignoring missing ones. Result: True."""

    table: str
    keys: list[str]

    def apply(self, index: int, store: Store) -> bool:
        store.acl.delete(index, self.table, self.keys)
        return True


class AclBootstrap(Command[AclRecord], frozen=True, tag=85):
    """Creates the initial management token. Result: the token. Error: already bootstrapped, at another index than
    ``reset_index``.
    """

    token: Token
    reset_index: int = 0

    def apply(self, index: int, store: Store) -> AclRecord:
        return store.acl.bootstrap(index, self.token, self.reset_index)


class PreparedQuerySet(Command[bool], frozen=True, tag=86):
    """Creates or replaces a prepared query. Result: bool (False: there is none to replace). Errors: name in use,
    unknown session.
    """

    query: PreparedQuery
    is_new: bool

    def apply(self, index: int, store: Store) -> bool:
        if not self.is_new and store.prepared_queries.get(self.query.id) is None:
            return False
        if self.query.session and store.sessions.get(self.query.session) is None:
            raise ApplyError(f"invalid session {quote(self.query.session)}")
        store.prepared_queries.set(index, self.query)
        return True


class PreparedQueryDelete(Command[bool], frozen=True, tag=87):
    """Result: bool (False: there is none)."""

    id: str

    def apply(self, index: int, store: Store) -> bool:
        return store.prepared_queries.delete(index, self.id)


class RestorePiece(Command[bool], frozen=True, tag=112):
    """A chunk of a snapshot restore; ``number`` 0 starts it. ``rows``: rows of the part ``kind`` (state_stream.py).

    Result: bool (False: another restore is in progress, or none).
    """

    id: str
    number: int
    kind: int
    rows: bytes

    def apply(self, index: int, store: Store) -> bool:
        if self.number == 0:
            store.abort_restore()
            store.restoring, store.cut_restores = PendingRestore(self.id), None
        elif store.cut_restores is not None:
            store.cut_restores.setdefault(self.id, True)
        new = store.restoring
        if new is None or (new.id, new.pieces) != (self.id, self.number):
            return False
        part = new.store.parts.get(self.kind)
        if part is None:
            raise DecodeError(f"the state has rows of an unknown kind: {self.kind}")
        rows = decode_rows(self.rows, part)
        part.extend(store.kv.shared(rows) if self.kind == KEYS else rows)
        new.pieces += 1
        return True


class RestoreEnd(Command[bool], frozen=True, tag=113):
    """Completes a restore: the new state replaces the old one. ``pieces`` 0 aborts it instead.

    From format 5 on, ``id`` becomes the new timeline.
    ``index``, ``key_index``: as in ``PendingRestore.finish``. Result: as for RestorePiece.
    """

    id: str
    pieces: int = 0
    index: int = 0
    key_index: int = 0
    signed = True  # the history begins anew at the time in the header

    def apply(self, index: int, store: Store) -> bool:
        if (cut := store.cut_restores) is not None:
            if self.pieces and cut.get(self.id, True):
                # It is completed only if every piece took effect. Without one, it may have ended before the snapshot.
                store.lost_restore = "certain" if self.id in cut else "possible"
            cut[self.id] = False
        new = store.restoring
        if new is None or new.id != self.id or (self.pieces and new.pieces != self.pieces):
            return False
        if self.pieces:
            store.restoring = None
            store.successor = new.finish(store, self.index, self.key_index)
        else:
            store.abort_restore()
        return True


# fmt: off
AnyCommand = Union[  # noqa: UP007
    KVSet, KVCas, KVLock, KVUnlock, KVDelete, KVDeleteCas, KVDeleteTree, SessionCreate, SessionDestroy, Register,
    Deregister, Txn, TombstoneReap, AutopilotConfigSet, CoordinateBatch, FormatSet, HistoryKeep, HistoryForget,
    AuthoritySet, ConfigEntrySet, ConfigEntryDelete, AclSet, AclDelete, AclBootstrap, PreparedQuerySet,
    PreparedQueryDelete, RestorePiece, RestoreEnd, HistoryExclude, HistoryTrim, TimelineSet,
]
# fmt: on

_encoder = msgspec.msgpack.Encoder()
_decoder: msgspec.msgpack.Decoder[AnyCommand] = msgspec.msgpack.Decoder(AnyCommand)

encode = _encoder.encode
"""encode(command) -> bytes"""


def decode(data: bytes) -> AnyCommand:
    """The command in a log entry. Raises DecodeError."""
    try:
        return _decoder.decode(without_header(data))
    except msgspec.MsgspecError as error:
        raise DecodeError(f"unreadable command in the log: {error}") from error


def _result_type(command: type[Command[Any]]) -> Any:
    """The type argument of ``Command`` in the class's definition."""
    (base,) = command.__orig_bases__  # type: ignore[attr-defined]
    return get_args(base)[0]


@cache
def _result_decoder(command: type[Command[Any]]) -> msgspec.msgpack.Decoder[Any]:
    return msgspec.msgpack.Decoder(_result_type(command))


def decode_result(command: Command[R], data: bytes) -> R:
    """Decodes this command's result from another server's reply. Raises DecodeError."""
    try:
        result: R = _result_decoder(type(command)).decode(data)
    except msgspec.MsgspecError as error:
        raise DecodeError(f"unreadable result of {type(command).__name__}: {error}") from error
    return result
