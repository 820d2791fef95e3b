"""The status of ACL replication from the primary datacenter to a secondary one."""

import msgspec

POLICIES, TOKENS = "policies", "tokens"


class ReplicationStatus(msgspec.Struct, array_like=True, frozen=True):
    """The progress of ACL replication in a secondary datacenter.

    ``source`` is the primary datacenter. ``kind`` is TOKENS if tokens are replicated, too, and otherwise POLICIES.
    ``policies``, ``roles`` and ``tokens`` are Raft indexes of the primary. Times are in nanoseconds since 1970, or 0
    for never.
    """

    source: str
    kind: str
    policies: int
    roles: int
    tokens: int
    succeeded_ns: int
    failed_ns: int
    error: str
