"""Tokens, policies and roles of the primary datacenter, compared with those here by their hashes."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence
from typing import Any, NamedTuple

from pyconsul.acl.rules import policy_from_msgpack
from pyconsul.codec.fields import binary
from pyconsul.errors import CallerError
from pyconsul.model import acl as model
from pyconsul.model.acl import AclRecord, Policy, Role, Token
from pyconsul.model.common import time_from_msgpack
from pyconsul.server.backend import ConsensusApi
from pyconsul.server.secondary.primary import Primary
from pyconsul.state.acl import POLICIES, ROLES, TOKENS, AclTables
from pyconsul.state.fsm.commands import AclDelete, AclSet
from pyconsul.system.log import pairs
from pyconsul.system.tasks import in_steps

READ_AT_ONCE = 250
WRITTEN_AT_ONCE = 32
"""Others write, too."""
DELETED_AT_ONCE = 1000

HIDDEN = "<hidden>"
"""In place of a secret, for tokens that may only read."""


class Kind(NamedTuple):
    """``list_method`` tells of all records, ``batch_method`` gives some whole; empty: the list has them whole.

    ``field``: of the results, with the records. ``here``: those of this datacenter that come from the primary.
    """

    noun: str
    table: str
    list_method: str
    options: dict[str, Any]
    batch_method: str
    ids_field: str
    field: str
    id_field: str
    here: Callable[[AclTables], Iterable[Any]]
    id_of: Callable[[Any], str]
    read: Callable[[Any], Policy | Role | Token]


POLICY = Kind(
    "policy", POLICIES, "ACL.PolicyList", {}, "ACL.PolicyBatchRead", "PolicyIDs", "Policies", "ID",
    lambda acl: acl.policies.values(), lambda policy: policy.id, policy_from_msgpack,
)  # fmt: skip
ROLE = Kind(
    "role", ROLES, "ACL.RoleList", {}, "", "", "Roles", "ID",
    lambda acl: acl.roles.values(), lambda role: role.id, model.ROLE.from_msgpack,
)  # fmt: skip
TOKEN = Kind(
    "token", TOKENS, "ACL.TokenList", {"IncludeGlobal": True, "IncludeLocal": False},
    "ACL.TokenBatchRead", "AccessorIDs", "Tokens", "AccessorID",
    lambda acl: [token for token in acl.tokens.values() if not token.local],
    lambda token: token.accessor, model.TOKEN.from_msgpack,
)  # fmt: skip


class AccessRound:
    """A ``Round`` of one kind of records."""

    def __init__(self, kind: Kind, primary: Primary, consensus: ConsensusApi, logger: logging.Logger) -> None:
        self._kind = kind
        self._primary = primary
        self._consensus = consensus
        self._logger = logger

    async def __call__(self, last: int) -> int:
        kind = self._kind
        found = await self._primary.follow(kind.list_method, last, **kind.options)
        index, listed = found["Index"], found[kind.field] or []
        if index < last:
            self._logger.warning(
                "ACL replication remote index moved backwards, forcing a full ACL sync",
                extra=pairs(**{"from": last, "to": index}),
            )
            return 0  # that server may only have been behind: the next round asks the leader
        wanted, gone = await self._compare(listed)
        await self._delete(gone)
        for at in range(0, len(wanted), READ_AT_ONCE):
            await self._take(wanted[at : at + READ_AT_ONCE])
        if wanted or gone:
            changes = pairs(updates=len(wanted), deletions=len(gone), index=index)
            self._logger.debug(f"ACL {kind.noun} replication", extra=changes)
        return int(index)

    async def is_copy(self) -> bool:
        """Whether the primary has each record that is here, and the same."""
        kind = self._kind
        listed = (await self._primary.follow(kind.list_method, 0, **kind.options))[kind.field] or []
        wanted, gone = await self._compare(listed)
        here = {kind.id_of(record) for record in kind.here(self._acl)}
        return not gone and not any(record[kind.id_field] in here for record in wanted)

    async def _compare(self, listed: Sequence[dict[str, Any]]) -> tuple[list[dict[str, Any]], list[AclRecord]]:
        """Those of the primary that are missing or different here, and those that are only here.

        Indexes do not tell what has changed: a restored snapshot brings back records with old ones.
        """
        kind = self._kind
        here = {kind.id_of(record): record for record in kind.here(self._acl)}
        wanted = []
        async for record in in_steps(listed):
            old = here.pop(record[kind.id_field], None)
            if old is None or not self._is_same(record, old):
                wanted.append(record)
        return wanted, list(here.values())

    def _is_same(self, listed: dict[str, Any], old: Any) -> bool:
        kind = self._kind
        if kind is TOKEN and not _is_same_credential(listed, old):
            return False
        here: bytes = old.hash
        # The hash there includes links to what is deleted, but the record is listed, and copied, without them.
        return binary(listed["Hash"] or b"") == here or (kind is not POLICY and kind.read(listed).hash == here)

    @property
    def _acl(self) -> AclTables:
        return self._consensus.store.acl

    async def _take(self, listed: Sequence[dict[str, Any]]) -> None:
        kind = self._kind
        if kind.batch_method:
            ids: dict[str, Any] = {kind.ids_field: [record[kind.id_field] for record in listed]}
            found = await self._primary.ask(kind.batch_method, **ids)
            listed = found[kind.field] or []
            if any(record.get("SecretID") == HIDDEN for record in listed):
                raise CallerError("the replication token may not see the secrets of tokens: it needs acl:write", 500)
        read = asyncio.get_running_loop().run_in_executor
        records = await read(None, lambda: [kind.read(record) for record in listed])  # parses rules
        while records:
            free = [record for record in records if self._holder(record) is None][:WRITTEN_AT_ONCE]
            if free:
                await asyncio.gather(*(self._consensus.write(AclSet(record)) for record in free))
                records = [record for record in records if record not in free]
            else:  # names went round
                await self._delete([self._holder(records[0])])

    def _holder(self, record: Any) -> Any:
        """Who still has the name or secret that the primary has given to this one since; None: nobody."""
        kind, acl = self._kind, self._acl
        if kind is TOKEN:
            others = [acl.tokens.get(record.secret), acl.token(record.accessor)]
            return next(
                (each for each in others if each and (each.accessor, each.secret) != (record.accessor, record.secret)),
                None,
            )
        named = acl.tables[kind.table].find("name", record.name.lower())
        return next((each for each in named if each.id != record.id), None)

    async def _delete(self, records: Sequence[AclRecord]) -> None:
        table = self._acl.tables[self._kind.table]
        keys = [table.key_of(record) for record in records]
        for at in range(0, len(keys), DELETED_AT_ONCE):
            await self._consensus.write(AclDelete(self._kind.table, keys[at : at + DELETED_AT_ONCE]))


def _is_same_credential(listed: dict[str, Any], token: Token) -> bool:
    """What the hash leaves out. It differs where a token was deleted and made again with the same accessor."""
    expires_ns = time_from_msgpack(listed.get("ExpirationTime"))
    return (listed.get("SecretID") or HIDDEN) in (HIDDEN, token.secret) and expires_ns == token.expires_ns
