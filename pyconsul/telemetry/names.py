"""Every metric, declared once: its name in Consul, its kind, its labels and its help text.

The reference page (docs/reference/metrics.md) is generated from this table. Labels take values from fixed sets only, so
that clients cannot exhaust memory through their cardinality.
A metric with a name of Consul has its meaning, unit, kind and labels, except as differences.py says.
"""

from __future__ import annotations

import msgspec

GAUGE, COUNTER, SAMPLE = "gauge", "counter", "sample"
NETWORK = "network"
"""The label of a gossip pool: ``lan`` or ``wan``."""


class Metric(msgspec.Struct, frozen=True, eq=False):
    """``of_process``: a standard process metric, exported to Prometheus only and without the prefix.

    ``has_new_label``: up to 0.3.0 it lacked its last label, and so had a shorter name for statsd.
    """

    name: str
    kind: str
    help: str
    labels: tuple[str, ...] = ()
    of_process: bool = False
    has_new_label: bool = False


ALL: list[Metric] = []


def _declare(name: str, kind: str, help_text: str, labels: str = "", **flags: bool) -> Metric:
    metric = Metric(name, kind, help_text, tuple(labels.split()), **flags)
    ALL.append(metric)
    return metric


def _gauge(name: str, help_text: str, labels: str = "") -> Metric:
    return _declare(name, GAUGE, help_text, labels)


def _counter(name: str, help_text: str, labels: str = "") -> Metric:
    return _declare(name, COUNTER, help_text, labels)


def _sample(name: str, help_text: str, labels: str = "") -> Metric:
    return _declare(name, SAMPLE, help_text, labels)


def _at_leader(name: str, what: str) -> Metric:
    return _sample(name, f"How long {what} takes at the leader, in milliseconds.")


def _in_state(name: str, what: str, labels: str = "") -> Metric:
    return _sample(name, f"How long {what} takes in the state machine, in milliseconds.", labels)


def _renamed(name: str, help_text: str, labels: str = "datacenter") -> tuple[Metric, Metric]:
    """The metric, and the same under its old name, which older dashboards query."""
    return _gauge(name, help_text, labels), _gauge(f"consul.{name}", f"{help_text} The old name of {name}.", labels)


def _of_pool(name: str, kind: str, help_text: str, has_new_label: bool = False) -> Metric:
    return _declare(name, kind, help_text, NETWORK, has_new_label=has_new_label)


def _process(name: str, help_text: str) -> Metric:
    return _declare(name, GAUGE, help_text, of_process=True)


# The process
VERSION = _declare(
    "version", GAUGE, "1, with the version of Consul whose API is served.", "version pre_release", has_new_label=True
)
ALLOC_BYTES = _gauge("runtime.alloc_bytes", "Resident memory of the agent, in bytes.")
SYS_BYTES = _gauge("runtime.sys_bytes", "The most resident memory that the agent has had since its start, in bytes.")
HEAP_OBJECTS = _gauge("runtime.heap_objects", "Blocks of memory in use by Python.")
THREADS = _gauge("runtime.num_goroutines", "Threads of the agent's process.")
GC_PAUSES = _sample("runtime.gc_pause_ns", "How long a run of the garbage collector takes, in nanoseconds.")
GC_RUNS = _gauge("runtime.total_gc_runs", "Runs of the garbage collector since the start.")
GC_PAUSE = _gauge("runtime.total_gc_pause_ns", "Time spent in garbage collection since the start, in nanoseconds.")
LOOP_BLOCKS = _gauge("runtime.loop_blocks", "How often the event loop was blocked for over 50 ms since the start.")
LOOP_BLOCKED_MAX = _gauge(
    "runtime.loop_blocked_ms_max", "The longest time that the event loop was blocked, in milliseconds."
)
PROCESS_CPU = _process("process_cpu_seconds_total", "Processor time of the agent, in seconds.")
PROCESS_RESIDENT = _process("process_resident_memory_bytes", "Resident memory of the agent, in bytes.")
PROCESS_VIRTUAL = _process("process_virtual_memory_bytes", "Virtual memory of the agent, in bytes.")
PROCESS_FILES = _process("process_open_fds", "Open files and connections.")
PROCESS_FILES_MAX = _process("process_max_fds", "How many files and connections may be open.")
PROCESS_START = _process("process_start_time_seconds", "When the agent started, in seconds since 1970.")

# Certificates
TLS_EXPIRY = _gauge("agent.tls.cert.expiry", "Seconds until the certificate that the agent has loaded for RPC expires.")
ROOT_EXPIRY = _gauge(
    "mesh.active-root-ca.expiry", "Seconds until the active root of the Connect CA expires. Leader only."
)

# Consensus
RAFT_APPLY = _counter("raft.apply", "Commands that this server appended to the Raft log as the leader.")
RAFT_COMMIT_TIME = _sample("raft.commitTime", "How long the leader takes to commit a log entry, in milliseconds.")
RAFT_COMMIT_LOGS = _gauge("raft.commitNumLogs", "Log entries in the batch that was committed last. Leader only.")
RAFT_DISPATCH = _sample(
    "raft.leader.dispatchLog", "How long the leader takes to write a batch of log entries to its disk, in milliseconds."
)
RAFT_DISPATCH_LOGS = _gauge("raft.leader.dispatchNumLogs", "Log entries in the last write to the disk. Leader only.")
RAFT_LAST_CONTACT = _sample(
    "raft.leader.lastContact",
    "How long each voting follower has been silent to the leader beyond the heartbeat interval, in milliseconds.",
)
RAFT_OLDEST_LOG = _gauge(
    "raft.leader.oldestLogAge", "Age of the oldest entry in the Raft log, in milliseconds. Leader only."
)
RAFT_FSM_APPLY = _sample("raft.fsm.apply", "How long the state machine takes to apply a log entry, in milliseconds.")
RAFT_APPLIED = _gauge("raft.applied_index", "Index of the last log entry that this server has applied.")
RAFT_LAST = _gauge("raft.last_index", "Index of the last entry in this server's Raft log.")
IS_LEADER = _gauge("server.isLeader", "1 at the leader, 0 at other servers.")
RAFT_PEERS = _gauge("raft.peers", "Servers in the Raft configuration, including this one and non-voters.")
RAFT_LEADER = _counter("raft.state.leader", "How often this server became the leader.")
RAFT_CANDIDATE = _counter("raft.state.candidate", "Elections that this server began, including failed pre-votes.")
RAFT_FOLLOWER = _counter("raft.state.follower", "How often this server became a follower.")
RAFT_TIMEOUT = _counter("raft.transition.heartbeat_timeout", "How often this server missed the leader's heartbeats.")
RAFT_LEASE_TIMEOUT = _counter(
    "raft.transition.leader_lease_timeout", "How often this server gave up leadership because it reached no quorum."
)
MAIN_SATURATION = _sample(
    "raft.thread.main.saturation", "Share of a processor that a server's event loop, which runs Raft, uses: 0 to 1."
)
FSM_SATURATION = _sample(
    "raft.thread.fsm.saturation", "Share of the time in which a server applies log entries: 0 to 1."
)
SNAPSHOT_PERSIST = _sample(
    "raft.snapshot.persist", "How long writing a Raft snapshot to the disk takes, in milliseconds."
)
SNAPSHOT_INSTALL = _sample(
    "raft.rpc.installSnapshot", "How long a follower takes to receive and restore a Raft snapshot, in milliseconds."
)
RESTORE_DURATION = _gauge(
    "raft.fsm.lastRestoreDuration",
    "How long this server last took to restore a Raft snapshot, in milliseconds; 0 if it has restored none.",
)
AUTOPILOT_HEALTHY = _gauge(
    "autopilot.healthy", "1 while all servers are healthy; 0 while one is not, or while this server knows no leader."
)
AUTOPILOT_TOLERANCE = _gauge(
    "autopilot.failure_tolerance",
    "Voters that may fail without a loss of the quorum; 0 while this server knows no leader.",
)

# The health state of a server
HEALTH_READS = _gauge(
    "server.health.reads_problem", "1 while this server knows no leader, is behind it or is out of service, else 0."
)
HEALTH_STORAGE = _gauge(
    "server.health.storage_problem", "1 while this server's disk is full or stalled or it is starved, else 0."
)
HEALTH_STALENESS = _gauge(
    "server.health.staleness_seconds", "Seconds since this server's state was last known to be current."
)

# Verification that all servers have the same replicated state
VERIFICATION_DIFFERING = _gauge(
    "raft.verification.differing_servers", "Servers whose replicated state differed in the last verification."
)
VERIFICATION_UNVERIFIED = _gauge(
    "raft.verification.unverified_servers", "Servers whose replicated state the last verification could not compare."
)
VERIFICATION_AGE = _gauge(
    "raft.verification.age_seconds", "Seconds since the servers last compared their replicated state."
)
VERIFICATION_OUT_OF_SERVICE = _gauge(
    "raft.verification.out_of_service", "1 while this server serves nothing because its state differs, else 0."
)
VERIFICATION_REPAIRS = _gauge(
    "raft.verification.repairs", "How often this server's state was replaced by the majority's since its start."
)
VERIFICATION_HASH = _gauge(
    "raft.verification.hash_seconds", "CPU time that this server last took to hash its replicated state, in seconds."
)

REPLICATED = {
    name: (
        _gauge(f"leader.replication.{name}.status", f"1 while the primary's {what} are replicated. Leader only."),
        _gauge(f"leader.replication.{name}.index", f"The primary's index up to which {what} are here. Leader only."),
    )
    for name, what in (
        ("acl-policies", "policies"), ("acl-roles", "roles"), ("acl-tokens", "tokens"),
        ("config-entries", "config entries"),
    )
}  # fmt: skip
"""Status and index of each kind of replication from the primary datacenter."""

# Write latency at the leader, from appending to the log until the result
KVS_APPLY = _at_leader("kvs.apply", "a write of a key")
TXN_APPLY = _at_leader("txn.apply", "a transaction")
SESSION_APPLY = _at_leader("session.apply", "creating or ending a session")
CATALOG_REGISTER = _at_leader("catalog.register", "a registration in the catalog")
CATALOG_DEREGISTER = _at_leader("catalog.deregister", "a deregistration from the catalog")
PREPARED_QUERY_APPLY = _at_leader("prepared-query.apply", "a change of a prepared query")
ACL_APPLY = _at_leader("acl.apply", "a change of access control")

# Time spent in the state machine
FSM_KVS = _in_state("fsm.kvs", "a write of a key", "op")
FSM_TXN = _in_state("fsm.txn", "a transaction")
FSM_SESSION = _in_state("fsm.session", "creating or ending a session", "op")
FSM_REGISTER = _in_state("fsm.register", "a registration in the catalog")
FSM_DEREGISTER = _in_state("fsm.deregister", "a deregistration from the catalog")
FSM_PREPARED_QUERY = _in_state("fsm.prepared-query", "a change of a prepared query", "op")
FSM_ACL = _in_state("fsm.acl", "a change of access control", "op")
FSM_TOMBSTONE = _in_state("fsm.tombstone", "reaping tombstones", "op")
FSM_AUTOPILOT = _in_state("fsm.autopilot", "a change of the autopilot configuration")
FSM_COORDINATES = _in_state("fsm.coordinate.batch-update", "an update of network coordinates")

# Requests
API_HTTP = _sample("api.http", "How long requests over HTTP take, in milliseconds.", "method path")
TXN_READ = _sample("txn.read", "How long a transaction that only reads takes, in milliseconds.")
SESSION_RENEW = _sample("session.renew", "How long renewing a session takes, in milliseconds.")
PREPARED_QUERY_EXECUTE = _sample("prepared-query.execute", "Time to execute a prepared query, in milliseconds.")
PREPARED_QUERY_EXPLAIN = _sample("prepared-query.explain", "Time to explain a prepared query, in milliseconds.")
DNS_DOMAIN = _sample(
    "dns.domain_query", "Time to answer a DNS question about Consul's domain, in milliseconds.", "node"
)
DNS_REVERSE = _sample("dns.ptr_query", "Time to answer a DNS question for an address's name, in milliseconds.", "node")
ACL_RESOLVE = _sample(
    "acl.ResolveToken", "How long resolving an ACL token takes, from a cache or otherwise, in milliseconds."
)
SYNC_FAILING = _gauge(
    "agent.sync.failing",
    "1 while the catalog lacks a change of this agent's node, services or checks: its token is refused, another "
    "agent has its node name, or it reaches no leader. Otherwise 0.",
)
ACL_BLOCKED = {
    (what, action): _counter(f"acl.blocked.{what}.{action}", f"How often ACLs denied a {what} {action}.")
    for what in ("node", "service", "check")
    for action in ("registration", "deregistration")
    if (what, action) != ("node", "deregistration")
}
ACL_CACHE_HIT = _counter("acl.token.cache_hit", "ACL tokens that were found in the cache of remotely resolved tokens.")
ACL_CACHE_MISS = _counter(
    "acl.token.cache_miss", "ACL tokens that had to be resolved by a server, or by the primary datacenter."
)
CLIENT_RPC = _counter(
    "client.rpc", "Requests that need a server: sent by this client agent, or made to this server over HTTP."
)
CLIENT_RPC_FAILED = _declare(
    "client.rpc.failed",
    COUNTER,
    "Requests of this client agent to a server that failed after all retries, or that ACLs denied.",
    "server",
    has_new_label=True,
)
CLIENT_RPC_EXCEEDED = _counter("client.rpc.exceeded", "Requests that were refused because of limits.rpc_rate.")
RPC_REQUEST = _counter("rpc.request", "Requests of other agents to this server.")
RATE_LIMIT_EXCEEDED = _counter(
    "rpc.rate_limit.exceeded",
    "Requests above a rate of limits.request_limits. In the mode permissive, they were served all the same.",
    "limit_type op mode",
)
RPC_REQUEST_ERROR = _counter(
    "rpc.request_error", "Requests of other agents to this server with an unknown method or an unreadable argument."
)
RPC_FORWARDED = _counter("rpc.forwarded", "Requests that this server forwarded to the leader because it was sick.")
RPC_CROSS_DC = _counter("rpc.cross-dc", "Calls to servers of other datacenters.", "datacenter")
RPC_QUERY = _counter("rpc.query", "Reads of the cluster's state at this server.")
QUERIES_BLOCKING = _gauge("rpc.queries_blocking", "Blocking queries that are waiting at this server.")
BLOCKING_WOKEN = _counter("blocking_query.woken", "Blocking queries that waited, and returned after a change.")
BLOCKING_EVALUATED = _counter("blocking_query.evaluated", "Results that were evaluated for blocking queries.")

# Subscriptions
SUBSCRIPTIONS = _gauge("subscriptions.active", "Subscriptions to the change feed of this server.")
FEED_FILTERED = _counter("subscriptions.filtered", "Changes and items of snapshots that went through the ACL filter.")
FEED_ENCODED = _counter("subscriptions.encoded", "Changes and items of snapshots that were encoded for subscribers.")
FEED_DELIVERED = _counter("subscriptions.delivered", "Events that were sent, counted for each subscriber.")
FEED_SNAPSHOTS = _counter("subscriptions.snapshots", "Snapshots of a topic that were built for new subscribers.")
FEED_RESUMED = _counter("subscriptions.resumed", "Subscriptions that continued from their index, without a snapshot.")
FEED_RESET = _counter(
    "subscriptions.reset", "Subscriptions that were ended by changed permissions, a restore, or for being too slow."
)

# The size of the state
STATE_NODES = _renamed("state.nodes", "Nodes in the catalog.")
STATE_SERVICES = _renamed("state.services", "Distinct service names in the catalog.")
STATE_INSTANCES = _renamed("state.service_instances", "Service instances in the catalog.")
STATE_KEYS = _renamed("state.kv_entries", "Keys in the KV store.")
STATE_CONFIG_ENTRIES = _renamed("state.config_entries", "Config entries of each kind.", "datacenter kind")
SESSIONS_ACTIVE = _gauge("session_ttl.active", "Sessions with a running TTL at the leader; 0 at other servers.")
SNAPSHOT_AGE = _gauge("snapshot.age_seconds", "Seconds since the last good snapshot of 'snapshot agent'. Leader only.")

# Gossip
MEMBERS_SERVERS = _renamed("members.servers", "Servers that are alive.")
MEMBERS_CLIENTS = _renamed("members.clients", "Client agents that are alive.")
MEMBER_JOIN = _of_pool("serf.member.join", COUNTER, "Members that joined or came back.", has_new_label=True)
MEMBER_FAILED = _of_pool("serf.member.failed", COUNTER, "Members that failed.", has_new_label=True)
MEMBER_LEFT = _of_pool("serf.member.left", COUNTER, "Members that left.", has_new_label=True)
MEMBER_FLAP = _of_pool(
    "serf.member.flap", COUNTER, "Members that came back within a minute after they had failed.", has_new_label=True
)
SERF_EVENTS = _of_pool("serf.events", COUNTER, "User events that were received.", has_new_label=True)
QUEUE_EVENT = _of_pool("serf.queue.Event", SAMPLE, "User events that wait to be gossiped.", has_new_label=True)
QUEUE_INTENT = _of_pool(
    "serf.queue.Intent", SAMPLE, "Join and leave intents that wait to be gossiped.", has_new_label=True
)
QUEUE_QUERY = _of_pool("serf.queue.Query", SAMPLE, "Serf queries that wait to be gossiped.", has_new_label=True)
HEALTH_SCORE = _of_pool(
    "memberlist.health.score",
    GAUGE,
    "0 while this agent keeps up with gossip; the higher, the less it does.",
    has_new_label=True,
)
MEMBER_UPDATE = _of_pool("serf.member.update", COUNTER, "Changes of a member's tags.")
SERF_RECEIVED = _of_pool("serf.msgs.received", SAMPLE, "Size of a received Serf message, in bytes.")
SERF_SENT = _of_pool("serf.msgs.sent", SAMPLE, "Size of a gossiped Serf message, in bytes.")
SERF_APPEND = _of_pool(
    "serf.snapshot.appendLine", SAMPLE, "How long appending a line to Serf's snapshot takes, in milliseconds."
)
SERF_COMPACT = _of_pool("serf.snapshot.compact", SAMPLE, "How long rewriting Serf's snapshot takes, in milliseconds.")
COORDINATE_ADJUSTMENT = _of_pool(
    "serf.coordinate.adjustment-ms", SAMPLE, "How far a probe moves this agent's network coordinate, in milliseconds."
)
COORDINATE_REJECTED = _of_pool(
    "serf.coordinate.rejected", COUNTER, "Probes whose network coordinate or round-trip time was invalid."
)
GOSSIP_ROUND = _of_pool("memberlist.gossip", SAMPLE, "How long a round of gossip takes, in milliseconds.")
PROBE = _of_pool("memberlist.probeNode", SAMPLE, "How long the probe of a member takes, in milliseconds.")
PUSH_PULL = _of_pool("memberlist.pushPullNode", SAMPLE, "How long a push/pull with a member takes, in milliseconds.")
DEGRADED_PROBE = _of_pool(
    "memberlist.degraded.probe", COUNTER, "Probes that got more time because this agent's health score was above 0."
)
DEGRADED_TIMEOUT = _of_pool(
    "memberlist.degraded.timeout", COUNTER, "Members that were declared failed with fewer confirmations than expected."
)
CLAIMS_ALIVE = _of_pool("memberlist.msg.alive", COUNTER, "Accepted claims that a member is alive.")
CLAIMS_SUSPECT = _of_pool("memberlist.msg.suspect", COUNTER, "Accepted claims that a member is suspect.")
CLAIMS_DEAD = _of_pool("memberlist.msg.dead", COUNTER, "Accepted claims that a member is dead or has left.")
TCP_ACCEPT = _of_pool("memberlist.tcp.accept", COUNTER, "TCP connections that were accepted at the gossip port.")
TCP_CONNECT = _of_pool("memberlist.tcp.connect", COUNTER, "TCP connections that were opened for a push/pull.")
TCP_SENT = _of_pool("memberlist.tcp.sent", COUNTER, "Bytes of gossip that were sent over TCP.")
UDP_SENT = _of_pool("memberlist.udp.sent", COUNTER, "Bytes of gossip that were sent over UDP.")
UDP_RECEIVED = _of_pool("memberlist.udp.received", COUNTER, "Bytes of gossip that were received over UDP.")
