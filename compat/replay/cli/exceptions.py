"""Recordings that are not played, and those that do not hold, each with its reason."""

import re

from compat.replay.cli.recordings import Recording

GROUPS_NOT_PLAYED = {
    "agent": "test_cli_agent.py plays them",
    "acl": "test_cli_access.py plays them",
    "login": "test_cli_access.py plays them",
    "logout": "test_cli_access.py plays them",
}
"""Whole groups that this file leaves out."""

EXCEPTIONS = {
    "validate: byte order mark": "files with byte order marks are read",
    **dict.fromkeys(
        (
            "validate: log level is not checked",
            "validate: stanza tls",
            "validate: tls stanza with parts",
            "validate: old TLS keys",
            "validate: verify_incoming without CA, tls stanza",
            "validate: checks with udp and os_service",  # without systemctl
        ),
        "validate refuses what the agent would not start with",
    ),
    "kv import: stops at the first error": "nothing of a file with a mistake is written",
    "kv put: -base64 with invalid data": "nothing is written, and the exit code says so",
    "config: write broken HCL": "the error says only once what failed, and names another column",
}
"""By title: why we differ."""

ONE_SERVER = "one server s1 of dc1 on 127.0.0.41, no ACLs"
ONE_SERVER_GROUPS = (
    "kv put",
    "kv get",
    "kv delete",
    "kv export",
    "kv import",
    "http options",
    "lock",
    "watch",
    "event",
)
NOT_ALONE = re.compile(
    r"SIG(INT|TERM)|another process|slots taken|is killed|meanwhile|is destroyed|twice|added and removed"
)
"""Setups that need something to happen meanwhile: tests/unit/cli plays those situations."""
ONE_SERVER_EXCEPTIONS = {
    **EXCEPTIONS,
    "http options: -http-addr with trailing slash": "the slash does no harm here; Consul asks for a wrong path",
    "lock: the session is destroyed": "the exit code is 2, with a message, because the command has lost its lock",
    "watch: service": "the test's store registers the service consul without metadata",
    "watch: -filter on services by name": "the metadata has no grpc_tls_port, because that port is closed",
}

OTHER_WORDS = "the same in other words"
ACL_EXCEPTIONS = {
    "acl: token read -expanded": OTHER_WORDS,
    "acl: policy create with bad rules": OTHER_WORDS,
    "acl: auth-method create unknown type": "aws-iam is not supported",
    "acl: binding-rule create bad selector": OTHER_WORDS,
    "login: with a token that is no JWT": OTHER_WORDS,
    "login: with a JWT": "the recorded token has expired; tests/unit/api/test_logins.py logs in",
    "logout: of a login token": "nobody could log in",
    "acl: policy delete of global-management": "Consul loses the error's text",
    "acl: policy delete by id": "Consul loses the error's text",
    "acl: members with a token": "the test's store has another node",
}

INTERFACES = "needs its own network interfaces; unit tests cover the banner"
NAME = "agent: {}".format
AGENT_EXCEPTIONS = {
    NAME("HTTP address in use only"): "the log has the same errors on one line",
    NAME("retry-join unknown provider"): "the error also names the providers that there are, and `exec=`",
    NAME("leave that takes too long"): "a single server becomes the leader at once, so it can leave in time",
    NAME("raft.db is damaged"): "the log has another format; the error names the file, the position and the remedy",
    NAME("data directory in use by another server"): "the agent refuses at once and says why; Consul's waits for ever",
    NAME("server, second signal during the leave"): "a single server leaves gossip at once; in Consul, that takes 6 s",
    NAME("TLS in the banner"): "the certificates of the recorded agent were not kept",
    NAME("same node name and another id joining"): "pyconsul's agent leaves before it ends, as its exit code says",
}
AGENT_NOT_PLAYED = {
    NAME("one private IPv4 address is chosen"): INTERFACES,
    NAME("only loopback is up: 127.0.0.1 is chosen"): INTERFACES,
    NAME("bind template GetInterfaceIP"): INTERFACES,
    NAME("bind template GetPrivateIP"): INTERFACES,
    NAME("advertise template"): INTERFACES,
    NAME("client template with a fixed part"): INTERFACES,
    NAME("advertise differs from bind"): "binds 0.0.0.0, which disturbs other tests; unit tests cover the banner",
}

MESH_EXCEPTIONS = {
    **EXCEPTIONS,
    "intention: delete beside an intention with meta": "it is deleted; Consul fails to write the others back",
}

PLAIN_EXCEPTIONS = {
    "debug: with metrics": "the recorded agent failed to write its metrics as JSON",
}

NO_GRPC = "the tag of the gRPC port is missing, because that port is closed"
OWN_WORDS = "the parser says in its own words what it expected"
THREE_SERVER_EXCEPTIONS = {
    "members: unknown flag -filter": "Consul 1.16 and pyconsul have this flag",
    "operator raft: list-peers -stale without leader": "-stale works without a leader, with this server's data",
    "snapshot: save without leader": "its file is not recorded",
    "rtt: one node: the agent is the other": "depends on how soon a new client agent is known",
    "catalog: nodes -near=_agent": "depends on the current round-trip times",
    "operator raft: list-peers shortly after the join": "depends on how soon the third server gets its vote",
    "members: detailed": NO_GRPC,
    "members: -detailed with a client": NO_GRPC,
    "members: -segment= with a client": "clients come in order of their names, not last",
    "members: -filter invalid": OWN_WORDS,
    "catalog: nodes -filter invalid": OWN_WORDS,
    "catalog: nodes -filter unknown field": "a follower looks at the expression itself, so no RPC fails",
    "operator autopilot: state right after a change of leader": "a new leader has a state at once",
}

ALREADY_MISSED = "gossip has missed the server before somebody asks, so the error says that nobody is there"
TWO_DATACENTER_EXCEPTIONS = {
    "kv get: -datacenter that is down": ALREADY_MISSED,
    "kv put: -datacenter that is down": ALREADY_MISSED,
}


def lacking(recording: Recording) -> str:
    """Which feature that is not served the recording needs; empty for none."""
    if recording.argv[:2] == ["services", "export"]:
        return "clusters that share services are not served"
    return ""


def reason(recording: Recording) -> str:
    """Why the recording need not hold; empty when it must."""
    if recording.title in EXCEPTIONS:
        return EXCEPTIONS[recording.title]
    if "Available commands" in recording.stdout + recording.stderr:
        return (
            "our command list is grouped by task, and has other rows; tests/unit/cli/test_dispatch.py checks its shape"
        )
    if lacking(recording):
        return lacking(recording)
    if recording.group == "snapshot":
        return "its files are not recorded; tests/unit/cli/test_snapshot_commands.py compares the texts"
    if recording.group in GROUPS_NOT_PLAYED:
        return GROUPS_NOT_PLAYED[recording.group]
    return ""
