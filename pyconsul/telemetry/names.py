"""Every metric, declared once: its name in Consul, its kind, its labels and its help text.

The reference page (docs/reference/metrics.md) is generated from this table. Labels take values from fixed sets only, so
that clients cannot exhaust memory through their cardinality.
"""

from __future__ import annotations

import msgspec

GAUGE, COUNTER, SAMPLE = "gauge", "counter", "sample"


class Metric(msgspec.Struct, frozen=True, eq=False):
    """``of_process``: a standard process metric, exported to Prometheus only and without the prefix."""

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
    return _sample(name, f"How long {what} takes at the leader, in milliseconds.")


def _in_state(name: str, what: str, labels: str = "") -> Metric:
    return _sample(name, f"How long {what} takes in the state, in milliseconds.", labels)


def _renamed(name: str, help_text: str) -> tuple[Metric, Metric]:
    """The metric, and the same under its old name, which older dashboards query."""
    return _gauge(name, help_text, "datacenter"), _gauge(f"consul.{name}", f"{help_text} Old name.", "datacenter")


def _process(name: str, help_text: str) -> Metric:
    return _declare(name, GAUGE, help_text, of_process=True)


# The process
VERSION = _gauge("version", "1, with the version of Consul whose API is served.", "version")
ALLOC_BYTES = _gauge("runtime.alloc_bytes", "Memory in use, in bytes.")
SYS_BYTES = _gauge("runtime.sys_bytes", "The most memory that was in use since the start, in bytes.")
HEAP_OBJECTS = _gauge("runtime.heap_objects", "Blocks of memory in use by Python.")
THREADS = _gauge("runtime.num_goroutines", "Threads.")
GC_RUNS = _gauge("runtime.total_gc_runs", "Runs of the garbage collector since the start.")
GC_PAUSE = _gauge("runtime.total_gc_pause_ns", "What the garbage collector took since the start, in nanoseconds.")
LOOP_BLOCKS = _gauge("runtime.loop_blocks", "How often the event loop was blocked for over 50 ms since the start.")
LOOP_BLOCKED_MAX = _gauge(
    "runtime.loop_blocked_ms_max", "The longest time that the event loop was blocked, in milliseconds."
)
PROCESS_CPU = _process("process_cpu_seconds_total", "Processor time of the agent, in seconds.")
PROCESS_RESIDENT = _process("process_resident_memory_bytes", "Memory in use, in bytes.")
PROCESS_FILES = _process("process_open_fds", "Open files and connections.")
PROCESS_FILES_MAX = _process("process_max_fds", "How many files and connections may be open.")
PROCESS_START = _process("process_start_time_seconds", "When the agent started, in seconds since 1970.")

# Consensus
RAFT_APPLY = _counter("raft.apply", "Entries that the leader wrote to the log.")
RAFT_COMMIT_TIME = _sample("raft.commitTime", "From the leader's log to a majority of the disks, in milliseconds.")
RAFT_COMMIT_LOGS = _gauge("raft.commitNumLogs", "Entries that were committed together last.")
RAFT_DISPATCH = _sample("raft.leader.dispatchLog", "How long the leader took to write to its disk, in milliseconds.")
RAFT_DISPATCH_LOGS = _gauge("raft.leader.dispatchNumLogs", "Entries that the leader wrote together last.")
RAFT_LAST_CONTACT = _sample("raft.leader.lastContact", "Since a majority last answered the leader, in milliseconds.")
RAFT_OLDEST_LOG = _gauge(
    "raft.leader.oldestLogAge", "Age of the oldest entry in the log, or time since the start, in milliseconds."
)
RAFT_FSM_APPLY = _sample("raft.fsm.apply", "How long committed entries took to change the state, in milliseconds.")
RAFT_APPLIED = _gauge("raft.applied_index", "The last entry of the log that changed the state.")
RAFT_LAST = _gauge("raft.last_index", "The last entry of the log.")
IS_LEADER = _gauge("server.isLeader", "1 at the leader, 0 at other servers.")
RAFT_PEERS = _gauge("raft.peers", "Servers in the cluster.")
RAFT_LEADER = _counter("raft.state.leader", "How often this server became the leader.")
RAFT_CANDIDATE = _counter("raft.state.candidate", "How often this server asked for votes.")
RAFT_FOLLOWER = _counter("raft.state.follower", "How often this server became a follower.")
RAFT_TIMEOUT = _counter("raft.transition.heartbeat_timeout", "How often this server missed the leader's heartbeats.")
AUTOPILOT_HEALTHY = _gauge("autopilot.healthy", "1 while all servers are healthy. Leader only.")
AUTOPILOT_TOLERANCE = _gauge("autopilot.failure_tolerance", "How many servers may fail. Leader only.")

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
        _gauge(f"leader.replication.{name}.status", f"1 while the primary's {what} are taken over. Leader only."),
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
CATALOG_DEREGISTER = _at_leader("catalog.deregister", "a deregistration")
PREPARED_QUERY_APPLY = _at_leader("prepared-query.apply", "a change of a prepared query")
ACL_APPLY = _at_leader("acl.apply", "a change of access control")

# Time spent in the state machine
FSM_KVS = _in_state("fsm.kvs", "a write of a key", "op")
FSM_TXN = _in_state("fsm.txn", "a transaction")
FSM_SESSION = _in_state("fsm.session", "creating or ending a session", "op")
FSM_REGISTER = _in_state("fsm.register", "a registration in the catalog")
FSM_DEREGISTER = _in_state("fsm.deregister", "a deregistration")
FSM_PREPARED_QUERY = _in_state("fsm.prepared-query", "a change of a prepared query", "op")
FSM_ACL = _in_state("fsm.acl", "a change of access control", "op")
FSM_TOMBSTONE = _in_state("fsm.tombstone", "dropping traces of deletes", "op")
FSM_AUTOPILOT = _in_state("fsm.autopilot", "a change of the autopilot configuration")
FSM_COORDINATES = _in_state("fsm.coordinate.batch-update", "an update of network coordinates")

# Requests
API_HTTP = _sample("api.http", "How long requests over HTTP take, in milliseconds.", "method path")
TXN_READ = _sample("txn.read", "How long a transaction that only reads takes, in milliseconds.")
SESSION_RENEW = _sample("session.renew", "How long renewing a session takes, in milliseconds.")
PREPARED_QUERY_EXECUTE = _sample("prepared-query.execute", "Time to find instances for a query, in milliseconds.")
PREPARED_QUERY_EXPLAIN = _sample("prepared-query.explain", "Time to explain a prepared query, in milliseconds.")
DNS_DOMAIN = _sample(
    "dns.domain_query", "Time to answer a DNS question about Consul's domain, in milliseconds.", "node"
)
DNS_REVERSE = _sample("dns.ptr_query", "Time to answer a DNS question for an address's name, in milliseconds.", "node")
ACL_RESOLVE = _sample(
    "acl.ResolveToken", "Time to find out what a token may do, in milliseconds; at client agents: to ask a server."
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
ACL_CACHE_HIT = _counter("acl.token.cache_hit", "How often a client agent knew what a token may do.")
ACL_CACHE_MISS = _counter("acl.token.cache_miss", "How often a client agent did not know what a token may do.")
CLIENT_RPC = _counter(
    "client.rpc", "Requests that need a server: sent by this client agent, or made to this server over HTTP."
)
CLIENT_RPC_FAILED = _counter("client.rpc.failed", "Requests of this client agent that a server did not answer.")
CLIENT_RPC_EXCEEDED = _counter("client.rpc.exceeded", "Requests that were refused because of limits.rpc_rate.")
RPC_REQUEST = _counter("rpc.request", "Requests of other agents to this server.")
RPC_FORWARDED = _counter("rpc.forwarded", "Requests that this server forwarded to the leader because it was sick.")
RPC_CROSS_DC = _counter("rpc.cross-dc", "Calls to servers of other datacenters.", "datacenter")
RPC_QUERY = _counter("rpc.query", "Reads of the cluster's state at this server.")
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
STATE_SERVICES = _renamed("state.services", "Services, by name.")
STATE_INSTANCES = _renamed("state.service_instances", "Instances of services.")
STATE_KEYS = _renamed("state.kv_entries", "Keys.")
SESSIONS_ACTIVE = _gauge("session_ttl.active", "Sessions with a TTL that runs. Leader only.")
SNAPSHOT_AGE = _gauge("snapshot.age_seconds", "Seconds since the last good snapshot of 'snapshot agent'. Leader only.")

# Gossip
MEMBERS_SERVERS = _renamed("members.servers", "Servers that are alive.")
MEMBERS_CLIENTS = _renamed("members.clients", "Client agents that are alive.")
MEMBER_JOIN = _counter("serf.member.join", "Members that joined or came back.")
MEMBER_FAILED = _counter("serf.member.failed", "Members that failed.")
MEMBER_LEFT = _counter("serf.member.left", "Members that left.")
MEMBER_FLAP = _counter("serf.member.flap", "Members that came back within a minute after they had failed.")
SERF_EVENTS = _counter("serf.events", "User events that were received.")
QUEUE_EVENT = _sample("serf.queue.Event", "User events that wait to be told to other members.")
QUEUE_INTENT = _sample("serf.queue.Intent", "News of members that wait to be told to others.")
QUEUE_QUERY = _sample("serf.queue.Query", "Queries that wait to be told to other members.")
HEALTH_SCORE = _gauge("memberlist.health.score", "0: this agent keeps up with gossip. The higher, the less it does.")
