"""Joins the client agents to the new servers, and finds out whose calls arrive there.

An agent that learns of a new server compares its node in the catalog with its own, within seconds, and corrects it. So
each node gets a mark in its metadata before: when that is gone, the agent has read and written by RPC.
"""

from __future__ import annotations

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
"""Every agent writes this into its node's metadata, and servers do not."""
AT_ONCE = 32
POLL_SECONDS = 0.1
JOIN_TIMEOUT_SECONDS = 30.0
PATIENCE_SECONDS = 45.0
"""How long to wait for one more agent. One whose sync has failed tries again within 30 s."""


def is_synced(node: Mapping[str, Any]) -> bool:
    """Whether its agent was the last to write this node of the catalog."""
    meta = node.get("Meta") or {}
    return SEGMENT in meta and MARK not in meta


def mark_nodes(target: Client, agents: Collection[str]) -> None:
    """Raises ClientError."""
    steps = [
        {"Node": {"Verb": "set", "Node": {**node, "Meta": {**node["Meta"], MARK: "waiting"}}}}
        for node in target.get("/v1/catalog/nodes").json_objects()
        if node["Node"] in agents and is_synced(node)
    ]
    for first in range(0, len(steps), STEPS_MAX):
        target.put("/v1/txn", body=json.dumps(steps[first : first + STEPS_MAX]).encode())


def join_members(target: Settings, members: Mapping[str, ClusterMember]) -> tuple[list[float], dict[str, str]]:
    """Returns the times at which members joined, and the last error for each of the others.

    Each is joined explicitly, since gossip may take half a minute in a small cluster. An agent is refused until it
    knows that the old servers are gone.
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
    """Returns the agents of which no call has arrived. ``old_api``: where the old servers served HTTP."""
    waiting, deadline = set(agents), time.monotonic() + PATIENCE_SECONDS
    while True:
        with suppress(ClientError):  # as during an election: nobody has arrived meanwhile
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
    """For an agent that may not write its node: it answers this by a call to a server."""
    if any(agent.host == server.host for server in new.servers.values()):
        return False  # the server might answer
    agent.token = ""
    with Client(agent) as client:
        client.timeout_s = OTHER_HOST_TIMEOUT_SECONDS
        try:
            return client.get("/v1/status/leader").json() in [server.rpc_address for server in new.servers.values()]
        except ClientError:
            return False
