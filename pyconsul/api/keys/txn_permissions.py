"""ACL enforcement for transactions: without permission, a get has no result and any other operation fails."""

from collections.abc import Iterable, Sequence

from pyconsul.acl.authorizer import MANAGE_ALL
from pyconsul.acl.resolver import ResolvedToken
from pyconsul.api.acl_filter import AclFilter
from pyconsul.api.catalog.permissions import Requirement, for_check, for_node
from pyconsul.model.txn import CheckResult, KVOp, KVResult, NodeOp, NodeResult, OpError, OpResult, ServiceOp, TxnOp
from pyconsul.state.catalog import Catalog

_FILTERED = ("get", "get-or-empty", "get-tree")
_KV_PERMISSIONS = {"check-index": "key:read", "check-session": "key:read", "delete-tree": "key_prefix:write"}


def acl_errors(access: ResolvedToken, catalog: Catalog, ops: Sequence[TxnOp]) -> list[OpError]:
    """Returns an error for each operation that the ACL token may not perform."""
    errors: list[OpError] = []
    if access.authorizer is MANAGE_ALL:
        return errors
    for at, op in enumerate(ops):
        if op.verb in _FILTERED:
            continue
        for permission, name in _required(catalog, op):
            if not access.allows(permission, name):
                errors.append(OpError(at, access.refusal(permission, name)))
                break
    return errors


def _required(catalog: Catalog, op: TxnOp) -> Iterable[Requirement]:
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


def filter_results(acl_filter: AclFilter, ops: Sequence[TxnOp], results: list[OpResult]) -> list[OpResult]:
    """Returns those results of the transaction ``ops`` that the ACL token may read.

    The keys of a tree that is readable as a whole are not checked one by one.
    """
    if acl_filter.allows_all:
        return results
    prefixes = (op.key for op in ops if op.verb == "get-tree" and type(op) is KVOp)
    trees = tuple(prefix for prefix in prefixes if acl_filter.access.allows("key_prefix:read", prefix))
    if len(trees) == len(ops):
        return results
    return [
        result
        for result in results
        if (type(result) is KVResult and result.entry.key.startswith(trees)) or _is_readable(acl_filter, result)
    ]


def _is_readable(acl_filter: AclFilter, result: OpResult) -> bool:
    if isinstance(result, KVResult):
        return acl_filter.allows("key:read", result.entry.key)
    if isinstance(result, NodeResult):
        return acl_filter.node(result.node) is not None
    if isinstance(result, CheckResult):
        return acl_filter.check(result.check) is not None
    return acl_filter.service(result.service) is not None
