"""Joins the client agents to the new servers, and confirms that each agent's RPC calls reach them.

An agent that learns of a new server runs anti-entropy within seconds, which corrects its node in the catalog. So a
marker is first added to each node's metadata. When the marker disappears, that agent has read and written by RPC. A
node that lacks the ``SEGMENT`` key gets no marker, because its agent's token presumably may not write it. Such an agent
is asked for the leader's address instead.
"""

import json
import time
from collections.abc import Collection, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

from pyconsul.client.http.client import Client
from pyconsul.client.http.errors import ClientError
from pyconsul.client.http.settings import Settings
from pyconsul_cli.migration.cluster import OTHER_HOST_TIMEOUT_SECONDS, ClusterMember, ClusterView, at_host
from pyconsul_cli.migration.diff import STEPS_MAX

MARK = "pyconsul-migrate"
SEGMENT = "consul-network-segment"
"""A node metadata key that each agent writes when it syncs.

Consul's servers do not write the key when they register a node, but pyconsul's do.
"""
AT_ONCE = 32
POLL_SECONDS = 0.1
JOIN_TIMEOUT_SECONDS = 30.0
PATIENCE_SECONDS = 45.0
"""How long to keep waiting after the last agent has moved. An agent whose sync has failed retries within 30 s."""


def is_synced(node: Mapping[str, Any]) -> bool:
    """Returns whether a catalog node looks synced by its agent: it has the ``SEGMENT`` key and no migration marker."""
    meta = node.get("Meta") or {}
    return SEGMENT in meta and MARK not in meta


def mark_nodes(target: Client, agents: Collection[str]) -> None:
    """Adds a marker to the agents' node metadata, which each agent removes at its next sync.

    Nodes for which ``is_synced`` is false are skipped. Raises ClientError if a request fails.
    """
    steps = [
        {"Node": {"Verb": "set", "Node": {**node, "Meta": {**node["Meta"], MARK: "waiting"}}}}
        for node in target.get("/v1/catalog/nodes").json_objects()
        if node["Node"] in agents and is_synced(node)
    ]
    for first in range(0, len(steps), STEPS_MAX):
        target.put("/v1/txn", body=json.dumps(steps[first : first + STEPS_MAX]).encode())


def join_members(target: Settings, members: Mapping[str, ClusterMember]) -> tuple[list[float], dict[str, str]]:
    """Makes the target server join each of the members, with retries.

    Returns the times of the successful joins, and the last error for each member that did not join.

    Each member is joined explicitly, since gossip may take half a minute in a small cluster. The join of an agent is
    refused until the agent knows that the old servers are gone.
    """
    times: list[float] = []
    errors = dict.fromkeys(members, "")

    def join(name: str) -> None:
        with Client(target) as client:
            client.timeout_s = JOIN_TIMEOUT_SECONDS
            try:
                client.put(f"/v1/agent/join/{members[name].address}")
            except ClientError as error:
                errors[name] = str(error)
                return
        times.append(time.monotonic())
        del errors[name]

    begun = time.monotonic()
    pool = ThreadPoolExecutor(AT_ONCE)
    try:
        while True:
            list(pool.map(join, list(errors)))
            if not errors or time.monotonic() - max(times, default=begun) > PATIENCE_SECONDS:
                return times, errors
            time.sleep(POLL_SECONDS)
    finally:
        pool.shutdown(cancel_futures=True)


def await_calls(target: Client, new: ClusterView, agents: Mapping[str, ClusterMember], old_api: Settings) -> set[str]:
    """Waits until each agent has made an RPC call to the new servers, and returns the agents that did not in time.

    ``old_api`` has the settings of the old servers' HTTP API, which are also used to query agents directly.
    """
    waiting, deadline = set(agents), time.monotonic() + PATIENCE_SECONDS
    while True:
        with suppress(ClientError):  # After an error, such as during an election, keep polling.
            for node in target.get("/v1/catalog/nodes").json_objects():
                if (name := node["Node"]) not in waiting:
                    continue
                may_write = SEGMENT in (node.get("Meta") or {})
                if is_synced(node) if may_write else _knows_leader(at_host(old_api, agents[name].host), new):
                    waiting.remove(name)
                    deadline = time.monotonic() + PATIENCE_SECONDS
        if not waiting or time.monotonic() > deadline:
            return waiting
        time.sleep(POLL_SECONDS)


def _knows_leader(agent: Settings, new: ClusterView) -> bool:
    """Returns whether a client agent names one of the new servers as the leader.

    The agent needs an RPC call to answer. So this confirms the move of an agent whose token may not write its node.
    """
    if any(agent.host == server.host for server in new.servers.values()):
        return False  # On a shared host, the answer might come from the server instead of the agent.
    agent.token = ""
    with Client(agent) as client:
        client.timeout_s = OTHER_HOST_TIMEOUT_SECONDS
        try:
            return client.get("/v1/status/leader").json() in [server.rpc_address for server in new.servers.values()]
        except ClientError:
            return False
