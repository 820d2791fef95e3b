"""Every metric, declared once: its name in Consul, its kind, its labels and its help text.

The reference page (docs/reference/metrics.md) is generated from this table. Labels take values from fixed sets only, so
that clients cannot exhaust memory through their cardinality.
A metric that Consul also has keeps Consul's meaning, unit, kind and labels, unless differences.py lists it.
"""

import msgspec

GAUGE, COUNTER, SAMPLE = "gauge", "counter", "sample"
NETWORK = "network"
"""The label of a gossip pool: ``lan`` or ``wan``."""


class Metric(msgspec.Struct, frozen=True, eq=False):
    """The declaration of a metric: its name, kind, help text and label names.

    ``of_process`` marks a standard process metric, which is exported to Prometheus only, and without the prefix.
    """

    name: str
    kind: str
    help: str
    labels: tuple[str, ...] = ()
    of_process: bool = False


ALL: list[Metric] = []


def _declare(name: str, kind: str, help_text: str, labels: str = "", of_process: bool = False) -> Metric:
    metric = Metric(name, kind, help_text, tuple(labels.split()), of_process)
    ALL.append(metric)
    return metric


def _gauge(name: str, help_text: str, labels: str = "") -> Metric:
    return _declare(name, GAUGE, help_text, labels)


def _counter(name: str, help_text: str, labels: str = "") -> Metric:
    return _declare(name, COUNTER, help_text, labels)


def _sample(name: str, help_text: str, labels: str = "") -> Metric:
    return _declare(name, SAMPLE, help_text, labels)


def _at_leader(name: str, what: str) -> Metric:
    return _sample(name, f"How long it takes to commit and apply {what}, in milliseconds. Leader only.")


def _in_state(name: str, what: str, labels: str = "") -> Metric:
    return _sample(name, f"How long the state machine takes to apply {what}, in milliseconds. Servers only.", labels)


def _renamed(name: str, help_text: str, labels: str = "datacenter") -> tuple[Metric, Metric]:
    """Declares a gauge twice: under ``name``, and under the old name ``consul.NAME``, which older dashboards query."""
    return _gauge(name, help_text, labels), _gauge(
        f"consul.{name}",
        f"{help_text} This is the old name of `{name}`, and reads `consul.consul.{name}` with the default prefix.",
        labels,
    )


def _of_pool(name: str, kind: str, help_text: str) -> Metric:
    return _declare(name, kind, help_text, NETWORK)


def _process(name: str, help_text: str) -> Metric:
    return _declare(name, GAUGE, help_text, of_process=True)


# The process
VERSION = _declare(
    "version",
    GAUGE,
    "Always 1. Its label names the version of Consul whose API this agent serves.",
    "version pre_release",
)
ALLOC_BYTES = _gauge("runtime.alloc_bytes", "Resident memory (RSS) of this agent, in bytes.")
SYS_BYTES = _gauge("runtime.sys_bytes", "Peak resident memory of this agent since its start, in bytes.")
HEAP_OBJECTS = _gauge(
    "runtime.heap_objects",
    "Memory blocks that Python has allocated in this agent. Steady growth without more data or clients suggests a "
    "leak.",
)
THREADS = _gauge("runtime.num_goroutines", "Python threads in this agent's process.")
GC_PAUSES = _sample("runtime.gc_pause_ns", "How long a run of the garbage collector pauses this agent, in nanoseconds.")
GC_RUNS = _gauge("runtime.total_gc_runs", "Runs of the garbage collector since this agent's start.")
GC_PAUSE = _gauge(
    "runtime.total_gc_pause_ns", "Time spent in garbage collection since this agent's start, in nanoseconds."
)
LOOP_BLOCKS = _gauge(
    "runtime.loop_blocks",
    "How often this agent's event loop was blocked for over 50 ms since its start. Requests, gossip and Raft all wait "
    "meanwhile.",
)
LOOP_BLOCKED_MAX = _gauge(
    "runtime.loop_blocked_ms_max",
    "Longest time for which this agent's event loop was blocked since its start, in milliseconds. At the leader, a "
    "block that reaches the election timeout can cause an election.",
)
CRASH_TIME = _gauge(
    "agent.crash_time",
    "Time at which this agent was started again after a crash, in seconds since 1970; 0 if its last run did not "
    "crash. A crash is a stop because of a fatal error, SIGKILL or a power loss.",
)
PROCESS_CPU = _process(
    "process_cpu_seconds_total", "User and system CPU time that this agent has used since its start, in seconds."
)
PROCESS_RESIDENT = _process("process_resident_memory_bytes", "Resident memory (RSS) of this agent, in bytes.")
PROCESS_VIRTUAL = _process("process_virtual_memory_bytes", "Virtual memory of this agent, in bytes.")
PROCESS_FILES = _process(
    "process_open_fds",
    "Open file descriptors of this agent, including sockets. Near `process_max_fds`, new connections fail.",
)
PROCESS_FILES_MAX = _process("process_max_fds", "Limit on this agent's open file descriptors.")
PROCESS_START = _process(
    "process_start_time_seconds", "When this agent started, in seconds since 1970. A change means a restart."
)

# Certificates
TLS_EXPIRY = _gauge(
    "agent.tls.cert.expiry",
    "Seconds until the TLS certificate that this agent has loaded for RPC expires. If it stays low after you renewed "
    "the file, the agent has not reloaded it.",
)
ROOT_EXPIRY = _gauge(
    "mesh.active-root-ca.expiry",
    "Seconds until the active root certificate of the service mesh's CA expires. Leader only.",
)

# Consensus
RAFT_APPLY = _counter(
    "raft.apply",
    "Commands that were appended to the Raft log. Its rate is the write load of the datacenter. Leader only.",
)
RAFT_COMMIT_TIME = _sample(
    "raft.commitTime",
    "How long it takes to commit a Raft log entry on a quorum, in milliseconds. High values point to slow disks, a "
    "slow network or overloaded servers. Leader only.",
)
RAFT_COMMIT_LOGS = _gauge("raft.commitNumLogs", "Raft log entries in the batch that was committed last. Leader only.")
RAFT_DISPATCH = _sample(
    "raft.leader.dispatchLog",
    "How long it takes to write a batch of Raft log entries to disk, in milliseconds. High values point to a slow "
    "disk. Leader only.",
)
RAFT_DISPATCH_LOGS = _gauge(
    "raft.leader.dispatchNumLogs", "Raft log entries in the batch that was last written to disk. Leader only."
)
RAFT_LAST_CONTACT = _sample(
    "raft.leader.lastContact",
    "Time since the leader last heard from each voting follower, minus the heartbeat interval, in milliseconds. It is "
    "0 in a healthy cluster, and above 200 a follower or the network is slow. Leader only.",
)
RAFT_OLDEST_LOG = _gauge(
    "raft.leader.oldestLogAge",
    "Age of the oldest entry in the Raft log, in milliseconds. A follower that lags by more needs a whole snapshot to "
    "catch up. Leader only.",
)
RAFT_FSM_APPLY = _sample(
    "raft.fsm.apply", "How long the state machine takes to apply a Raft log entry, in milliseconds. Servers only."
)
RAFT_APPLIED = _gauge(
    "raft.applied_index",
    "Index of the last Raft log entry that this server has applied. If it stays below the leader's, the server is "
    "lagging. Servers only.",
)
RAFT_LAST = _gauge("raft.last_index", "Index of the last entry in this server's Raft log. Servers only.")
IS_LEADER = _gauge(
    "server.isLeader",
    "1 if this server is the Raft leader, otherwise 0. If no server of a datacenter reports 1, writes fail. Servers "
    "only.",
)
RAFT_PEERS = _gauge("raft.peers", "Servers in the Raft configuration, including this one and non-voters. Servers only.")
RAFT_LEADER = _counter(
    "raft.state.leader",
    "How often this server became the Raft leader. Frequent increases mean unstable leadership. Servers only.",
)
RAFT_CANDIDATE = _counter(
    "raft.state.candidate",
    "Raft elections that this server started, including failed pre-votes, the trial rounds that precede an election. "
    "A steady rise means that the server reaches neither a leader nor a quorum. Servers only.",
)
RAFT_FOLLOWER = _counter("raft.state.follower", "How often this server became a Raft follower. Servers only.")
RAFT_TIMEOUT = _counter(
    "raft.transition.heartbeat_timeout",
    "How often this server started an election because the leader's heartbeats stopped. Servers only.",
)
RAFT_LEASE_TIMEOUT = _counter(
    "raft.transition.leader_lease_timeout",
    "How often this server stepped down as the leader because it could not reach a quorum. Servers only.",
)
MAIN_SATURATION = _sample(
    "raft.thread.main.saturation",
    "Share of one CPU core, from 0 to 1, used by the event loop, which runs Raft and all requests. Near 1, the server "
    "is at its capacity. Servers only.",
)
FSM_SATURATION = _sample(
    "raft.thread.fsm.saturation",
    "Share of the time, from 0 to 1, spent applying Raft log entries. High values mean that writes leave little time "
    "for other work. Servers only.",
)
SNAPSHOT_PERSIST = _sample(
    "raft.snapshot.persist", "How long it takes to write a Raft snapshot to disk, in milliseconds. Servers only."
)
SNAPSHOT_INSTALL = _sample(
    "raft.rpc.installSnapshot",
    "How long a follower takes to receive and restore a Raft snapshot, in milliseconds. Repeated installs mean that "
    "it cannot keep up with the leader's log. Servers only.",
)
RESTORE_DURATION = _gauge(
    "raft.fsm.lastRestoreDuration",
    "How long this server last took to restore a Raft snapshot, in milliseconds; 0 if it has restored none. Servers "
    "only.",
)
AUTOPILOT_HEALTHY = _gauge(
    "autopilot.healthy",
    "1 while autopilot considers all servers healthy; 0 while one is unhealthy, or while this server knows no leader. "
    "Servers only.",
)
AUTOPILOT_TOLERANCE = _gauge(
    "autopilot.failure_tolerance",
    "How many more voters can fail without a loss of the quorum. At 0, the next failure stops all writes. The value "
    "is also 0 while this server knows no leader. Servers only.",
)

# The health state of a server
HEALTH_READS = _gauge(
    "server.health.reads_problem",
    "1 while this server cannot serve fresh reads because it knows no leader, lags behind the leader or is in "
    "quarantine; otherwise 0. Servers only.",
)
HEALTH_STORAGE = _gauge(
    "server.health.storage_problem",
    "1 while this server cannot store log entries in time because its disk is full or stalled, or it is starved of "
    "CPU; otherwise 0. Servers only.",
)
HEALTH_STALENESS = _gauge(
    "server.health.staleness_seconds",
    "Seconds since this server's state was last known to be current. Its stale reads may be that far behind. Servers "
    "only.",
)

# Capacity: disk space, memory and quota
CAPACITY_WARNING = _gauge(
    "server.capacity.warning",
    "1 while this server has a capacity warning of this kind, otherwise 0. The kinds `disk`, `memory` and `quota` "
    "mean that this resource is nearly used up. `snapshot` means that the last Raft snapshot has failed. `data-dir` "
    "means that the server cannot measure its disk. `refusal` means that the leader already refuses writes that add "
    "data. Servers only.",
    "kind",
)
DISK_FREE = _gauge("server.capacity.disk_free_bytes", "Free space on this server's data disk, in bytes. Servers only.")
DISK_NEEDED = _gauge(
    "server.capacity.disk_needed_bytes",
    "Free space that this server must keep for its next Raft snapshot, in bytes. Servers only.",
)
MEMORY_LIMIT = _gauge(
    "server.capacity.memory_limit_bytes",
    "Memory limit of this server's cgroup, or else the memory of its host, in bytes. Servers only.",
)
QUOTA_BYTES = _gauge("server.capacity.quota_bytes", "This server's `limits.quota_bytes`; 0 without one. Servers only.")

# Verification that all servers have the same replicated state
VERIFICATION_DIFFERING = _gauge(
    "raft.verification.differing_servers",
    "Number of servers whose replicated state differed in the last verification. Above 0, servers disagree about the "
    "data. Servers only.",
)
VERIFICATION_UNVERIFIED = _gauge(
    "raft.verification.unverified_servers",
    "Number of servers whose replicated state the last verification could not compare. Servers only.",
)
VERIFICATION_AGE = _gauge(
    "raft.verification.age_seconds",
    "Seconds since the servers last compared their replicated state. Far above `raft_verification.interval`, "
    "verifications are not completing. Servers only.",
)
VERIFICATION_OUT_OF_SERVICE = _gauge(
    "raft.verification.out_of_service",
    "1 while this server is in quarantine because its state differs from the majority's; otherwise 0. In quarantine, "
    "a server forwards requests to the leader, instead of answering from its own state. Servers only.",
)
VERIFICATION_REPAIRS = _gauge(
    "raft.verification.repairs",
    "How often this server's state was replaced by the majority's since its start. Each repair means that its data "
    "had diverged. Servers only.",
)
VERIFICATION_HASH = _gauge(
    "raft.verification.hash_seconds",
    "CPU time that this server took to hash its replicated state for the last verification, in seconds. Servers only.",
)

REPLICATED = {
    name: (
        _gauge(
            f"leader.replication.{name}.status",
            f"1 while the replication of {what} from the primary datacenter works, and 0 while it fails. "
            "Leader of a secondary datacenter only.",
        ),
        _gauge(
            f"leader.replication.{name}.index",
            f"Raft index of the primary datacenter up to which {what} have been replicated. "
            "Leader of a secondary datacenter only.",
        ),
    )
    for name, what in (
        ("acl-policies", "ACL policies"),
        ("acl-roles", "ACL roles"),
        ("acl-tokens", "ACL tokens"),
        ("config-entries", "config entries"),
    )
}
"""Status and index of each kind of replication from the primary datacenter."""

# Write latency at the leader, from appending to the log until the result
KVS_APPLY = _at_leader("kvs.apply", "a KV write")
TXN_APPLY = _at_leader("txn.apply", "a transaction")
SESSION_APPLY = _at_leader("session.apply", "the creation or destruction of a session")
CATALOG_REGISTER = _at_leader("catalog.register", "a registration in the catalog")
CATALOG_DEREGISTER = _at_leader("catalog.deregister", "a deregistration from the catalog")
PREPARED_QUERY_APPLY = _at_leader("prepared-query.apply", "a change of a prepared query")
ACL_APPLY = _at_leader("acl.apply", "a change of ACL records")

# Time spent in the state machine
FSM_KVS = _in_state("fsm.kvs", "a KV write", "op")
FSM_TXN = _in_state("fsm.txn", "a transaction")
FSM_SESSION = _in_state("fsm.session", "the creation or destruction of a session", "op")
FSM_REGISTER = _in_state("fsm.register", "a registration in the catalog")
FSM_DEREGISTER = _in_state("fsm.deregister", "a deregistration from the catalog")
FSM_PREPARED_QUERY = _in_state("fsm.prepared-query", "a change of a prepared query", "op")
FSM_ACL = _in_state("fsm.acl", "a change of ACL records", "op")
FSM_TOMBSTONE = _in_state("fsm.tombstone", "the removal of old KV tombstones", "op")
FSM_AUTOPILOT = _in_state("fsm.autopilot", "a change of the autopilot configuration")
FSM_COORDINATES = _in_state("fsm.coordinate.batch-update", "an update of network coordinates")

# Requests
API_HTTP = _sample(
    "api.http",
    "Latency of the HTTP requests to this agent, in milliseconds. It includes the time for which blocking queries "
    "wait.",
    "method path",
)
TXN_READ = _sample("txn.read", "Latency of a read-only transaction, in milliseconds. Servers only.")
SESSION_RENEW = _sample("session.renew", "Latency of a session renewal, in milliseconds. Servers only.")
PREPARED_QUERY_EXECUTE = _sample(
    "prepared-query.execute", "How long it takes to execute a prepared query, in milliseconds. Servers only."
)
PREPARED_QUERY_EXPLAIN = _sample(
    "prepared-query.explain",
    "Latency of `/v1/query/NAME/explain`, which shows the prepared query that a name resolves to, in "
    "milliseconds. Servers only.",
)
DNS_DOMAIN = _sample(
    "dns.domain_query",
    "How long this agent takes to answer a DNS query for a name in its own domain, in milliseconds. `node` is this "
    "agent's node name.",
    "node",
)
DNS_REVERSE = _sample(
    "dns.ptr_query",
    "How long this agent takes to answer a reverse (PTR) DNS query, in milliseconds. `node` is this agent's node name.",
    "node",
)
ACL_RESOLVE = _sample(
    "acl.ResolveToken", "How long this agent takes to resolve an ACL token, including cache hits, in milliseconds."
)
SYNC_FAILING = _gauge(
    "agent.sync.failing",
    "1 while this agent cannot sync a change of its node, services or checks to the catalog, or cannot save the "
    "change in its data directory; otherwise 0. The cause is a refused ACL token, another agent with its node name, "
    "an unreachable leader, or a stalled or failing disk.",
)
ACL_BLOCKED = {
    (what, action): _counter(
        f"acl.blocked.{what}.{action}",
        f"How often ACLs denied a {what} {action} that this agent tried to sync to the catalog. "
        "A rise means that its token lacks write permission. Client agents only.",
    )
    for what in ("node", "service", "check")
    for action in ("registration", "deregistration")
    if (what, action) != ("node", "deregistration")
}
ACL_CACHE_HIT = _counter(
    "acl.token.cache_hit",
    "ACL token lookups that were answered from the cache. Client agents and servers of secondary datacenters only.",
)
ACL_CACHE_MISS = _counter(
    "acl.token.cache_miss",
    "ACL token lookups that needed a request to a server or to the primary datacenter; a higher `acl.token_ttl` "
    "reduces them. Client agents and servers of secondary datacenters only.",
)
CLIENT_RPC = _counter(
    "client.rpc",
    "Requests that read or write the servers' data. A client agent counts the requests that it sends to servers. A "
    "server counts those that it receives over HTTP.",
)
CLIENT_RPC_FAILED = _declare(
    "client.rpc.failed",
    COUNTER,
    "Requests to a server that failed after all retries, or that ACLs denied. Client agents only.",
    "server",
)
CLIENT_RPC_EXCEEDED = _counter(
    "client.rpc.exceeded",
    "HTTP requests that this agent refused with status 429 because they exceeded `limits.rpc_rate`.",
)
RPC_REQUEST = _counter("rpc.request", "RPC requests that this server received from other agents. Servers only.")
RATE_LIMIT_EXCEEDED = _counter(
    "rpc.rate_limit.exceeded",
    "Requests that exceeded a rate of `limits.request_limits`. They were refused in the mode `enforcing`, and served "
    "in the mode `permissive`. `limit_type` is `global/read` or `global/write`, and `op` is the operation, such as "
    "`Health.ServiceNodes`. Servers only.",
    "limit_type op mode",
)
RPC_REQUEST_ERROR = _counter(
    "rpc.request_error",
    "RPC requests from other agents with an unknown method or an argument that could not be decoded. A rise may point "
    "to an agent of an incompatible version. Servers only.",
)
RPC_FORWARDED = _counter(
    "rpc.forwarded",
    "Requests that this server forwarded to the leader because it was too unhealthy to serve them itself. If it "
    "rises, see `server.health.*`. Servers only.",
)
RPC_CROSS_DC = _counter(
    "rpc.cross-dc", "RPC requests that this server sent to other datacenters. Servers only.", "datacenter"
)
RPC_QUERY = _counter(
    "rpc.query",
    "Reads of the replicated state that this server handled. Its rate is the server's read load. Servers only.",
)
QUERIES_BLOCKING = _gauge("rpc.queries_blocking", "Blocking queries that are waiting at this server. Servers only.")
BLOCKING_WOKEN = _counter(
    "blocking_query.woken",
    "Blocking queries that waited at this agent and returned because their data changed. A client agent does not "
    "count the queries that it forwards to a server, or answers from a materialized view.",
)
BLOCKING_EVALUATED = _counter(
    "blocking_query.evaluated",
    "How often a result was computed for blocking queries. Identical queries can share one computation. Servers only.",
)

# Subscriptions
SUBSCRIPTIONS = _gauge(
    "subscriptions.active", "Open streaming subscriptions to this server's change feed. Servers only."
)
FEED_FILTERED = _counter(
    "subscriptions.filtered",
    "Records for which this server checked whether a streaming subscriber may read them. Both changes and the records "
    "of an initial snapshot count. The rate shows the work that ACLs add to streaming. Servers only.",
)
FEED_ENCODED = _counter(
    "subscriptions.encoded",
    "Records that this server serialized for streaming subscribers. Both changes and the records of an initial "
    "snapshot count. Subscribers that get the same data share this work. Servers only.",
)
FEED_DELIVERED = _counter(
    "subscriptions.delivered",
    "Events that were sent to streaming subscribers, counted once for each subscriber. Servers only.",
)
FEED_SNAPSHOTS = _counter(
    "subscriptions.snapshots", "Snapshots of a topic that were built for new streaming subscribers. Servers only."
)
FEED_RESUMED = _counter(
    "subscriptions.resumed",
    "Streaming subscriptions that resumed from their last index, without a new snapshot. Servers only.",
)
FEED_RESET = _counter(
    "subscriptions.reset",
    "Streaming subscriptions that this server ended because permissions changed, a snapshot was restored, or the "
    "subscriber was too slow. Servers only.",
)

# The size of the state
STATE_NODES = _renamed("state.nodes", "Number of nodes in the catalog. Servers only.")
STATE_SERVICES = _renamed("state.services", "Number of distinct service names in the catalog. Servers only.")
STATE_INSTANCES = _renamed("state.service_instances", "Number of service instances in the catalog. Servers only.")
STATE_KEYS = _renamed("state.kv_entries", "Number of keys in the KV store. Servers only.")
EXPIRING_KEYS = _gauge("state.kv_expiring_entries", "Number of keys with a TTL. Servers only.")
KEYS_OVERDUE = _gauge(
    "state.kv_overdue_seconds",
    "For how long the oldest key whose TTL has ended has been waiting for its deletion. It stays below a second unless "
    "very many keys are due at once, or the leader cannot write. Leader only.",
)
TABLE_BYTES = _gauge(
    "state.table_bytes",
    "Encoded size of each kind of record (table) in the state, such as `keys` or `sessions`, in bytes. The quota "
    "`limits.quota_bytes` applies to their sum. Servers only.",
    "table",
)
STATE_CONFIG_ENTRIES = _renamed(
    "state.config_entries", "Number of config entries of each kind. Servers only.", "datacenter kind"
)
SESSIONS_ACTIVE = _gauge(
    "session_ttl.active", "Number of sessions with a TTL that the leader is tracking; 0 at followers. Servers only."
)
SNAPSHOT_AGE = _gauge(
    "snapshot.age_seconds",
    "Seconds since `snapshot agent` last saved a backup successfully. Until the first backup, the time counts from "
    "the first start of `snapshot agent`. The metric keeps rising after that process has stopped. To remove the "
    "metric, delete the key `consul-snapshot/last-backup`. Runs with `-interval=0` do not count. Leader only.",
)

# Gossip
MEMBERS_SERVERS = _renamed("members.servers", "Number of servers that this agent sees as alive in the LAN pool.")
MEMBERS_CLIENTS = _renamed("members.clients", "Number of client agents that this agent sees as alive in the LAN pool.")
MEMBER_JOIN = _of_pool("serf.member.join", COUNTER, "Members that this agent saw join or rejoin the gossip pool.")
MEMBER_FAILED = _of_pool(
    "serf.member.failed",
    COUNTER,
    "Members of the gossip pool that this agent saw fail: they stopped answering without leaving.",
)
MEMBER_LEFT = _of_pool("serf.member.left", COUNTER, "Members that this agent saw leave the gossip pool gracefully.")
MEMBER_FLAP = _of_pool(
    "serf.member.flap",
    COUNTER,
    "Members that this agent saw return within a minute after they had failed. A rise points to packet loss, "
    "overloaded hosts or restarts.",
)
SERF_EVENTS = _of_pool("serf.events", COUNTER, "User events that this agent received by gossip.")
QUEUE_EVENT = _of_pool(
    "serf.queue.Event",
    SAMPLE,
    "User events in this agent's gossip queue. A queue that stays long means that events are fired faster than gossip "
    "spreads them.",
)
QUEUE_INTENT = _of_pool(
    "serf.queue.Intent", SAMPLE, "Join and leave announcements (intents) in this agent's gossip queue."
)
QUEUE_QUERY = _of_pool(
    "serf.queue.Query", SAMPLE, "Serf queries, such as keyring operations, in this agent's gossip queue."
)
HEALTH_SCORE = _of_pool(
    "memberlist.health.score",
    GAUGE,
    "This agent's estimate of its own gossip health, from 0 (healthy) to 7. Higher values mean that its probes go "
    "unanswered or others suspect it, as with packet loss or a lack of CPU.",
)
MEMBER_UPDATE = _of_pool("serf.member.update", COUNTER, "Changes of a gossip member's tags that this agent saw.")
SERF_RECEIVED = _of_pool(
    "serf.msgs.received",
    SAMPLE,
    "Size of each Serf message that this agent receives, in bytes. Serf's messages are user events, queries, and "
    "announcements of joins and leaves.",
)
SERF_SENT = _of_pool(
    "serf.msgs.sent",
    SAMPLE,
    "Size of each Serf message that this agent gossips, in bytes. Serf's messages are user events, queries, and "
    "announcements of joins and leaves.",
)
SERF_APPEND = _of_pool(
    "serf.snapshot.appendLine",
    SAMPLE,
    "How long this agent takes to append a line to Serf's snapshot, its file of known members, in milliseconds.",
)
SERF_COMPACT = _of_pool(
    "serf.snapshot.compact",
    SAMPLE,
    "How long this agent takes to compact Serf's snapshot, its file of known members, in milliseconds.",
)
COORDINATE_ADJUSTMENT = _of_pool(
    "serf.coordinate.adjustment-ms",
    SAMPLE,
    "How far each probe moves this agent's network coordinate, in milliseconds. Values that stay high mean unsteady "
    "round-trip times.",
)
COORDINATE_REJECTED = _of_pool(
    "serf.coordinate.rejected",
    COUNTER,
    "Updates of this agent's network coordinate that were rejected because a probe had an invalid coordinate or "
    "round-trip time.",
)
GOSSIP_ROUND = _of_pool(
    "memberlist.gossip",
    SAMPLE,
    "How long this agent takes to send one round of gossip, in milliseconds. With nothing to send, it counts a round "
    "only every 10 s.",
)
PROBE = _of_pool(
    "memberlist.probeNode",
    SAMPLE,
    "How long this agent's failure detector takes to probe a member, in milliseconds. High values point to slow or "
    "failed members, or to packet loss.",
)
PUSH_PULL = _of_pool(
    "memberlist.pushPullNode",
    SAMPLE,
    "How long this agent takes to exchange the full member list with another member over TCP (a push/pull), in "
    "milliseconds.",
)
DEGRADED_PROBE = _of_pool(
    "memberlist.degraded.probe",
    COUNTER,
    "Gossip probes for which this agent allowed more time because its `memberlist.health.score` was above 0.",
)
DEGRADED_TIMEOUT = _of_pool(
    "memberlist.degraded.timeout",
    COUNTER,
    "Suspected members that this agent declared failed, although fewer other members than expected had confirmed the "
    "suspicion. A rise can mean that this agent itself is cut off from the others.",
)
CLAIMS_ALIVE = _of_pool(
    "memberlist.msg.alive", COUNTER, "Gossip messages, accepted by this agent, that declare a member alive."
)
CLAIMS_SUSPECT = _of_pool(
    "memberlist.msg.suspect",
    COUNTER,
    "Gossip messages, accepted by this agent, that suspect a member of having failed. A rise without real failures "
    "points to packet loss or overloaded hosts.",
)
CLAIMS_DEAD = _of_pool(
    "memberlist.msg.dead",
    COUNTER,
    "Gossip messages, accepted by this agent, that declare that a member has failed or left.",
)
TCP_ACCEPT = _of_pool("memberlist.tcp.accept", COUNTER, "TCP connections that this agent accepted on its gossip port.")
TCP_CONNECT = _of_pool(
    "memberlist.tcp.connect",
    COUNTER,
    "TCP connections that this agent opened to exchange the full member list (a push/pull).",
)
TCP_SENT = _of_pool("memberlist.tcp.sent", COUNTER, "Bytes of gossip that this agent sent over TCP.")
UDP_SENT = _of_pool("memberlist.udp.sent", COUNTER, "Bytes of gossip that this agent sent over UDP.")
UDP_RECEIVED = _of_pool(
    "memberlist.udp.received",
    COUNTER,
    "Bytes of gossip that this agent received over UDP. If it stops rising in a pool of several members, a firewall "
    "may be blocking UDP.",
)
