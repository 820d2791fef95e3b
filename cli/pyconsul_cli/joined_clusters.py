"""Finds servers of another cluster in this one's gossip pools, for ``doctor``.

The leader adds each server of its datacenter to Raft as soon as it joins, unless that server has a cluster of its own,
or does not answer.
"""

import time
from collections.abc import Mapping
from typing import Any

from pyconsul.client.http.client import Client
from pyconsul.client.http.dial import connect_tcp
from pyconsul.client.http.errors import ClientError, Failure
from pyconsul.codec.host_port import join_host_port
from pyconsul.gossip.member import ALIVE
from pyconsul_cli.diagnostics import RPC_PORT, Finding
from pyconsul_cli.hint_tools import TIMEOUT_SECONDS, lookup_client

MEMBERS, PEERS = "/v1/agent/members", "/v1/operator/raft/configuration"
RECHECK_SECONDS = 3.0
"""The delay before a second look, since a server that joins or leaves is briefly in gossip but not in Raft."""
SEPARATE = 'Follow "Separate two clusters" in docs/operate/recovery.md.'
LAN_REMEDY = (
    f'{SEPARATE} If a recovery with peers.json has made two clusters out of one, follow "If the lost servers return" '
    "there instead. If there is no other cluster, the leader's log says why it adds no server."
)
OPEN_PORT = "Open it between all servers. If it is open, the leader's log says why it does not add this server."


def examine(client: Client, datacenter: str, *, has_wan: bool) -> tuple[list[Finding], list[str]]:
    """Returns findings and notes about servers that are alive in gossip, but are not Raft peers.

    The cluster must have a leader. ``has_wan`` says that the queried agent is a server, and so knows the WAN pool.
    """
    try:
        lan, wan, closed = _outsiders(client, datacenter, has_wan)
        if lan or wan or closed:
            time.sleep(RECHECK_SECONDS)
            still_lan, still_wan, still_closed = _outsiders(client, datacenter, has_wan)
            lan, wan, closed = lan & still_lan, wan & still_wan, closed & still_closed
    except ClientError as error:
        return [], [f"Whether another cluster has joined this one could not be checked: {error}"]
    unreached = [
        Finding(f"A server is alive, but not in Raft: {each} is closed.", OPEN_PORT) for each in sorted(closed)
    ]
    return unreached + [
        Finding(
            f"Two clusters seem to be joined. These servers of {datacenter} are alive in the {pool} gossip pool, but "
            f"are no Raft peers of this cluster: {', '.join(sorted(servers))}.",
            remedy,
        )
        for pool, servers, remedy in (("LAN", lan, LAN_REMEDY), ("WAN", wan, SEPARATE))
        if servers
    ], []


def _outsiders(client: Client, datacenter: str, has_wan: bool) -> tuple[set[str], set[str], set[str]]:
    """Describes the datacenter's alive servers that are not Raft peers, in three sets.

    The first has those in the LAN pool, and the second those that are only in the WAN pool. A LAN server goes into the
    third set instead if its RPC port is closed, although this host can reach the RPC port of a Raft peer.
    """
    with lookup_client(client) as lookup:
        lan = _servers(lookup.get(MEMBERS).json_objects(), datacenter)
        wan = _servers(lookup.get(MEMBERS, [("wan", "1")]).json_objects(), datacenter) if has_wan else {}
        peers = lookup.get(PEERS).json_object()["Servers"] if lan or wan else []
    ids, addresses = {peer["ID"] for peer in peers}, {peer["Address"] for peer in peers}
    # Count a WAN-only server only if it still listens, at an address that no peer has. The WAN pool takes a minute to
    # notice that a removed server has stopped, and its replacement may have the same address.
    only_wan = [wan[id_] for id_ in wan.keys() - lan.keys() - ids]
    running = [each for each in only_wan if join_host_port(*_rpc_address(each)) not in addresses and _listens(each)]
    closed = {id_ for id_ in lan.keys() - ids if not _listens(lan[id_])}
    if closed and not any(_listens(lan[id_]) for id_ in lan.keys() & ids):
        closed.clear()
    ports = {f"port {_rpc_address(lan[id_])[1]} of {_described(lan[id_])}" for id_ in closed}
    return {_described(lan[id_]) for id_ in lan.keys() - ids - closed}, set(map(_described, running)), ports


def _servers(members: list[dict[str, Any]], datacenter: str) -> dict[str, Mapping[str, Any]]:
    """Returns the gossip members that are alive servers of the datacenter, by node ID."""
    return {
        tags["id"]: member
        for member in members
        if (tags := member.get("Tags") or {}).get("role") == "consul"
        if member["Status"] == ALIVE and tags.get("dc") == datacenter and "id" in tags
    }


def _rpc_address(server: Mapping[str, Any]) -> tuple[str, int]:
    return server["Addr"], int(server["Tags"].get("port", RPC_PORT))


def _listens(server: Mapping[str, Any]) -> bool:
    try:
        with connect_tcp(*_rpc_address(server), TIMEOUT_SECONDS):
            return True
    except Failure, OSError:
        return False


def _described(server: Mapping[str, Any]) -> str:
    return f"{server['Name']} ({server['Addr']})"
