"""The status of ACL replication from the primary datacenter to a secondary one."""

import msgspec

POLICIES, TOKENS = "policies", "tokens"


class ReplicationStatus(msgspec.Struct, array_like=True, frozen=True):
    """``source``: the primary datacenter. ``kind``: TOKENS if tokens are replicated, too; else POLICIES. Indexes are
    those of the primary. Times are in nanoseconds since 1970; 0: never."""

    source: str
    kind: str
    policies: int
    roles: int
    tokens: int
    succeeded_ns: int
    failed_ns: int
    error: str
