"""Since which data format (formats.py) there is each command, operation and record field. The only place that says so.

Entries are added, never changed: released versions go by them. ``required_format.py`` computes what a command needs.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

import msgspec

from pyconsul.formats import FIFTH, FIRST, FOURTH, SECOND, THIRD
from pyconsul.model import acl, autopilot, ca, catalog, config_entry, history, kv, session, txn
from pyconsul.model import prepared_query as query
from pyconsul.state import store
from pyconsul.state.fsm import commands as c
from pyconsul.system.invariant import invariant

COMMANDS: Mapping[type[c.Command[Any]], int] = {
    **dict.fromkeys(
        (c.KVSet, c.KVCas, c.KVLock, c.KVUnlock, c.KVDelete, c.KVDeleteCas, c.KVDeleteTree, c.SessionCreate,
         c.SessionDestroy, c.Register, c.Deregister, c.Txn, c.TombstoneReap, c.AutopilotConfigSet, c.CoordinateBatch),
        FIRST,
    ),
    **dict.fromkeys(
        (c.AuthoritySet, c.ConfigEntrySet, c.ConfigEntryDelete, c.AclSet, c.AclDelete, c.AclBootstrap,
         c.PreparedQuerySet, c.PreparedQueryDelete, c.RestorePiece, c.RestoreEnd),
        SECOND,
    ),
    **dict.fromkeys((c.FormatSet, c.HistoryKeep, c.HistoryForget), THIRD),
    **dict.fromkeys((c.HistoryExclude, c.HistoryTrim), FOURTH),
    c.TimelineSet: FIFTH,
}  # fmt: skip

VERBS: Mapping[str, int] = {
    **dict.fromkeys(
        ("get", "get-tree", "check-index", "check-session", "check-not-exists", "set", "cas", "lock", "unlock",
         "delete", "delete-tree", "delete-cas"),
        FIRST,
    ),
    "get-or-empty": SECOND,
}  # fmt: skip
"""Operations on keys in transactions."""

PARTS: Mapping[int, int] = {
    **dict.fromkeys(
        (store.KEYS, store.TOMBSTONES, store.SESSIONS, store.NODES, store.SERVICES, store.CHECKS, store.COORDINATES,
         store.INDEX_TABLE, store.AUTOPILOT),
        FIRST,
    ),
    **dict.fromkeys(
        (store.CA, store.CONFIG_ENTRIES, store.POLICIES, store.ROLES, store.TOKENS, store.AUTH_METHODS,
         store.BINDING_RULES, store.FOREIGN, store.PREPARED_QUERIES),
        SECOND,
    ),
    store.HISTORY: THIRD,
    store.TIMELINE: FIFTH,
}  # fmt: skip
"""Rows of snapshots, by their number."""

FIELDS: Mapping[type[msgspec.Struct], Mapping[int, int]] = {
    kv.KVEntry: {FIRST: 7},
    session.Session: {FIRST: 11},
    session.ServiceCheckRef: {FIRST: 2},
    catalog.Node: {FIRST: 8, SECOND: 9},
    catalog.Service: {FIRST: 17, SECOND: 19},
    catalog.Check: {FIRST: 15},
    catalog.Coordinate: {FIRST: 5},
    autopilot.AutopilotConfig: {FIRST: 3},
    txn.KVOp: {FIRST: 6},
    txn.NodeOp: {FIRST: 2},
    txn.ServiceOp: {FIRST: 2},
    txn.CheckOp: {FIRST: 2},
    ca.CaState: {SECOND: 5},
    ca.Root: {SECOND: 13, THIRD: 14},
    config_entry.ConfigEntry: {SECOND: 5},
    acl.Policy: {SECOND: 8},
    acl.Rule: {SECOND: 4, THIRD: 5},
    acl.Role: {SECOND: 8},
    acl.ServiceIdentity: {SECOND: 2},
    acl.NodeIdentity: {SECOND: 2},
    acl.Token: {SECOND: 14},
    acl.AuthMethod: {SECOND: 9},
    acl.BindingRule: {SECOND: 8},
    query.PreparedQuery: {SECOND: 9},
    query.Template: {SECOND: 3},
    query.ServiceQuery: {SECOND: 11},
    query.Failover: {SECOND: 3},
    query.Target: {SECOND: 2},
    query.DnsOptions: {SECOND: 1},
    history.HistoryRow: {THIRD: 4},
}
"""The records, and how many fields each has had since when. New ones are at the end."""

DISPENSABLE: Mapping[type[msgspec.Struct], Collection[str]] = {acl.Rule: ("claim",)}
"""Later fields that older versions can do without. As long as there are servers that do not know them, a leader writes
their defaults, so that all servers have the same. Other fields make it refuse the command."""

for _record, _counts in FIELDS.items():
    invariant(
        len(_record.__struct_fields__) == max(_counts.values()),
        "a record has a field without a data format: count it in FIELDS of state/fsm/since.py",
        record=_record.__name__,
    )
