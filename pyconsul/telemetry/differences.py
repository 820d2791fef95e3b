"""Lists the metrics that differ from those of Consul 1.16.1 or are absent, with reasons, for the reference page.

Each key of the two tables holds metric names, separated by spaces, in which ``*`` is a wildcard.
"""

DIFFERENT = {
    "raft.leader.lastContact": (
        "The heartbeat interval is subtracted, because an idle leader of pyconsul contacts its followers less often "
        "than Consul's does. So a healthy cluster shows 0, and an alert at 200 ms, as is usual for Consul, still "
        "fits. The resolution is 50 ms times `raft_multiplier`."
    ),
    "raft.leader.oldestLogAge": "Log entries have no timestamp, so the age is at most the server's uptime.",
    "raft.thread.main.saturation": (
        "Raft shares its thread with all requests, so the time for requests counts too. Time spent waiting for a "
        "processor does not count."
    ),
    "raft.peers members.*": (
        "Every server reports `raft.peers`, and every agent reports `members.*`. In Consul, only the leader reports "
        "`raft.peers`, and only servers report `members.*`."
    ),
    "autopilot.*": "A follower reports the leader's values, or none if the leader is too old to send them.",
    "runtime.alloc_bytes runtime.sys_bytes runtime.num_goroutines": (
        "Python has neither Go's heap nor goroutines. These metrics show resident memory and threads instead, and "
        "need other thresholds."
    ),
    "catalog.register catalog.deregister session.apply": (
        "They are measured at the Raft log, so they include the leader's own writes for members and expired sessions."
    ),
    "session.renew": "It is measured at the server that received the request, not at the leader.",
    "fsm.prepared-query": (
        "The label `op` is `set` both when a query is created and when it is updated, because the Raft log has one "
        "kind of entry for both."
    ),
    "fsm.acl acl.apply": "They cover all kinds of ACL records, for which Consul 1.16.1 has separate metrics.",
    "rpc.query client.rpc": (
        "These metrics do not count the DNS queries that are sent directly to a server, because the server answers "
        "them without an RPC."
    ),
    "agent.tls.cert.expiry": "It covers only `cert_file`: a certificate of `auto_encrypt` is renewed automatically.",
    "mesh.active-root-ca.expiry": (
        "It is missing until the service mesh's CA is first used, because the CA has no root certificate before that."
    ),
    "memberlist.*.sent memberlist.udp.received": (
        "In the JSON, `Count` is the number of bytes, like `Sum`, and not that of the messages."
    ),
}

ABSENT = {
    "raft.boltdb.* raft.wal.* raft.logstore.*": (
        "The log has its own storage engine. See `raft.leader.dispatchLog` and `raft.verification.*`."
    ),
    "rpc.rate_limit.log_dropped": "An exceeded limit is logged once in 10 s, so no log lines are dropped.",
    "go_* runtime.malloc_count runtime.free_count": "They describe Go's runtime.",
    "*peering* *federation* xds.* leader.replication.namespaces.* *billable_service_instances": (
        "pyconsul has no cluster peering, federation states, xDS, namespaces or licences."
    ),
    "catalog.service.* catalog.connect.* health.service.* health.connect.* serf.events.*": (
        "The labels or names of these metrics contain names that users choose, such as those of services and events. "
        "So the number of series would have no limit. See `api.http` and `serf.events`."
    ),
    "client.api.* client.rpc.error.* rpc.server.call rpc.consistentRead config_entry.* *intention.apply "
    "discovery_chain.get prepared-query.execute_remote acl.login acl.logout acl.*.upsert acl.*.delete "
    "acl.token.clone": "Requests are measured once, by method and path, in `api.http`.",
    "fsm.acl.* *fsm.ca *fsm.ca.* *fsm.intention fsm.config_entry.* fsm.system_metadata fsm.persist": (
        "pyconsul's Raft log has different kinds of entries. See `fsm.acl`, `raft.fsm.apply` and "
        "`raft.snapshot.persist`."
    ),
    "raft.barrier raft.verify_leader raft.fsm.enqueue raft.net.* raft.replication.* raft.rpc.appendEntries* "
    "raft.rpc.requestVote raft.rpc.processHeartbeat raft.candidate.* rpc.raft_handoff leader.barrier": (
        "They measure steps of Consul's Raft library. Here, Raft sends one-way messages and handles them in batches. "
        "See `raft.commitTime` and `raft.leader.lastContact`."
    ),
    "cache.* consul.cache.* leaf-certs.* grpc.* rpc.accept_conn dns.stale_queries leader.reconcile* "
    "leader.reapTombstones "
    "session_ttl.invalidate *state.connect_instances mesh.active-signing-ca.expiry memberlist.node.instances "
    "memberlist.size.* memberlist.queue.broadcasts serf.quer* process_virtual_memory_max_bytes": (
        "pyconsul has these features, but does not measure them."
    ),
}
