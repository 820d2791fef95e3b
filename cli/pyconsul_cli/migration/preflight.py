"""The preflight checks of a cutover: inspects both clusters for blockers and warnings."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from pyconsul.client.http.client import Client
from pyconsul.client.http.errors import StatusError
from pyconsul.codec.host_port import join_host_port
from pyconsul.rpc.consul.unsupported import KINDS, unsupported_feature
from pyconsul.version import BUILD_MARK
from pyconsul_cli.command import CommandError

ALIVE, LEFT = 1, 3
SERVERS_MIN = 3
"""The target's minimum of servers, because its leadership is transferred during the cutover."""
AGENTS_SINCE = (1, 16)
"""Client agents of this version of Consul work with both sides."""


@dataclass(slots=True)
class Cluster:
    """A cluster as one of its servers sees it.

    ``servers``: the RPC addresses of live servers, by name. ``agents``: the gossip addresses of live client agents.
    """

    url: str
    name: str
    datacenter: str
    is_leader: bool
    term: str
    access_control: str
    tls: dict[str, bool]
    """The TLS verification settings of the server port."""
    configures_agents: bool
    is_ours: bool = False
    servers: dict[str, tuple[str, int]] = field(default_factory=dict)
    agents: dict[str, str] = field(default_factory=dict)
    builds: dict[str, str] = field(default_factory=dict)
    """Version of each client agent."""


def inspect_cluster(client: Client) -> Cluster:
    """Raises ClientError."""
    itself = client.get("/v1/agent/self").json_object()
    config, stats, settings = itself["Config"], itself["Stats"], itself["DebugConfig"]
    if not config["Server"]:
        raise CommandError(f"{_url(client)} is a client agent: name a server")
    found = Cluster(
        _url(client),
        config["NodeName"],
        config["Datacenter"],
        stats["consul"]["leader"] == "true",
        stats["raft"]["term"],
        stats["consul"]["acl"],
        {name: settings["TLS"]["InternalRPC"][name] for name in ("VerifyIncoming", "VerifyOutgoing")},
        settings["AutoConfig"]["Authorizer"]["Enabled"],
    )
    for member in client.get("/v1/agent/members").json_objects():
        if member["Status"] != ALIVE:
            continue
        name, tags = member["Name"], member["Tags"]
        if tags.get("role") == "consul":
            found.servers[name] = member["Addr"], int(tags["port"])
            found.is_ours = tags["build"].endswith(BUILD_MARK)
        else:
            found.agents[name] = join_host_port(member["Addr"], member["Port"])
            found.builds[name] = tags.get("build", "").partition(":")[0]
    return found


def check_preconditions(source: Client, target: Client, old: Cluster, new: Cluster) -> None:
    """Raises CommandError if a cutover is impossible, or ClientError."""
    if old.is_ours == new.is_ours:
        raise CommandError("-agents moves them between Consul and pyconsul, and both clusters are of the same kind")
    if not old.is_leader:
        leader = source.get("/v1/status/leader").json()
        raise CommandError(f"{old.url} is not the leader of its cluster: name the one at {leader or '(none)'}")
    voters = [one for one in source.get("/v1/operator/raft/configuration").json_object()["Servers"] if one["Voter"]]
    if {one["Node"] for one in voters} != set(old.servers):
        raise CommandError(f"{old.url} has {len(voters)} voting servers, and {len(old.servers)} are alive: all must be")
    if len(new.servers) < SERVERS_MIN:
        raise CommandError(f"{new.url} has {len(new.servers)} servers: a hand-over needs at least {SERVERS_MIN}")
    if not target.get("/v1/status/leader").json():
        raise CommandError(f"{new.url} has no leader yet")
    if old.datacenter != new.datacenter:
        raise CommandError(f"{old.url} is in datacenter {old.datacenter!r}, {new.url} in {new.datacenter!r}")
    if old.access_control != new.access_control:
        raise CommandError(f"only one of {old.url} and {new.url} has access control: start the new servers as the old")
    if old.tls != new.tls:
        raise CommandError(
            f"{old.url} and {new.url} differ in verify_incoming or verify_outgoing: agents could not follow"
        )
    taken = sorted((old.servers.keys() | old.agents.keys()) & new.servers.keys())
    if taken:
        raise CommandError(f"both clusters have a node {taken[0]!r}: start the new server with another -node")
    theirs, ours = _gossip_keys(source), _gossip_keys(target)
    if theirs != ours:
        raise CommandError(
            f"the gossip keys of {old.url} and {new.url} differ: start the new servers with those of the old"
        )


def _gossip_keys(client: Client) -> set[str]:
    """The LAN keyring; empty without encryption."""
    response = client.request("GET", "/v1/operator/keyring")
    if response.status == 500 and b"Keyring is empty" in response.body:
        return set()
    return {key for ring in response.expect_ok().json_objects() if not ring["WAN"] for key in ring["Keys"]}


def unsupported_features(source: Client, old: Cluster, new: Cluster) -> list[str]:
    """One line for each feature that will not work at the target. Raises ClientError."""
    found = [
        f"datacenter {datacenter!r} cannot be asked until the new servers join it: see the command join -wan"
        for datacenter in source.get("/v1/catalog/datacenters").json_strings()
        if datacenter != old.datacenter
    ]
    if not new.is_ours:
        return found
    found += [
        f"{kind} {entry['Name']!r}: {what}"
        for kind in KINDS
        for entry in _entries(source, kind)
        if (what := unsupported_feature(entry))
    ]
    if old.configures_agents and not new.configures_agents:
        found.append(
            "agents with auto_config get no configuration when they start: set auto_config.authorization here, too"
        )
    peerings = source.request("GET", "/v1/peerings")
    if peerings.status == 200:  # early versions have no peering
        found += [f"peering {peering['Name']!r} does not work" for peering in peerings.json() or ()]
    for name, build in sorted(old.builds.items()):
        if tuple(int(part) for part in build.split(".")[:2] if part.isdigit()) != AGENTS_SINCE:
            found.append(f"agent {name!r} is of version {build}: start it with 1.16 before")
    return found


def _entries(client: Client, kind: str) -> list[dict[str, Any]]:
    try:
        return client.get(f"/v1/config/{kind}").json_objects()
    except StatusError as error:
        if error.code == 400:  # a kind that this version does not know
            return []
        raise


def _url(client: Client) -> str:
    return f"{client.settings.scheme}://{client.settings.authority}"
