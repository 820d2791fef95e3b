"""ACL enforcement for transactions: without permission, a get has no result and any other operation fails."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from pyconsul.acl.authorizer import MANAGE_ALL
from pyconsul.acl.resolver import Resolved
from pyconsul.api.catalog.rights import Needed, for_check, for_node
from pyconsul.api.sight import Sight
from pyconsul.model.txn import CheckResult, KVOp, KVResult, NodeOp, NodeResult, OpError, OpResult, ServiceOp, TxnOp
from pyconsul.state.catalog import Catalog

_FILTERED = ("get", "get-or-empty", "get-tree")
_KV_PERMISSIONS = {"check-index": "key:read", "check-session": "key:read", "delete-tree": "key_prefix:write"}


def refusals(access: Resolved, catalog: Catalog, ops: Sequence[TxnOp]) -> list[OpError]:
    """An error for each operation that the token may not perform."""
    errors: list[OpError] = []
    if access.authorizer is MANAGE_ALL:
        return errors
    for at, op in enumerate(ops):
        for right, name in _required(catalog, op):
            if not access.allows(right, name):
                errors.append(OpError(at, access.refusal(right, name)))
                break
    return errors


def _required(catalog: Catalog, op: TxnOp) -> Iterable[Needed]:
    if op.verb in _FILTERED:
        return
    if isinstance(op, KVOp):
        yield _KV_PERMISSIONS.get(op.verb, "key:write"), op.key
    elif isinstance(op, NodeOp):
        yield from for_node(catalog, op.node)
    elif isinstance(op, ServiceOp):
        old = catalog.service(op.service.node, op.service.id)
        if op.service.service or old is None:
            yield "service:write", op.service.service
        if old is not None:
            yield "service:write", old.service
    else:
        yield for_check(catalog, op.check)
        old_check = catalog.check(op.check.node, op.check.check_id)
        if old_check is not None:
            yield for_check(catalog, old_check)


def shown_results(sight: Sight, results: Iterable[OpResult]) -> list[OpResult]:
    """The results that the token may read."""
    if sight.is_whole:
        return list(results)
    return [result for result in results if _is_readable(sight, result)]


def _is_readable(sight: Sight, result: OpResult) -> bool:
    if isinstance(result, KVResult):
        return sight.sees("key:read", result.entry.key)
    if isinstance(result, NodeResult):
        return sight.node(result.node) is not None
    if isinstance(result, CheckResult):
        return sight.check(result.check) is not None
    return sight.service(result.service) is not None
