"""Finds out, before a server recovers with ``peers.json``, whether its cluster still has a leader.

A recovered server makes the servers that it has left out stop (recovery_watch.py). Without this check, a forgotten
``peers.json`` would therefore stop a healthy cluster at the next restart. See docs/design/server-life.md, "Before a
recovery".
"""

from __future__ import annotations

import asyncio
from contextlib import closing

from pyconsul.raft.core import Raft
from pyconsul.raft.messages import Configuration, Server
from pyconsul.server.connections import Connections
from pyconsul.server.lineage import has_leader_for
from pyconsul.server.lineage_rpc import ask_lineage

ASK_SECONDS_MAX = 2.0
"""How long a recovery waits for the servers that it leaves out. In a real outage, their hosts may never answer."""


async def find_server_with_leader(connections: Connections, core: Raft, wanted: Configuration) -> Server | None:
    """Returns a server that ``wanted`` leaves out, and whose cluster has a leader and counts this server as a member.

    ``core`` has this server's log before the recovery, and ``wanted`` is the content of ``peers.json``. A server that
    has another address than its log says asks nobody: it may be a copy, and its recovery stops no server.
    """
    stored = core.configuration
    if not any(each.id == core.id and each.address == connections.own_address for each in stored.servers):
        return None
    left_out = [each for each in stored.servers if not wanted.has(each.id)]
    with closing(connections.new_pool()) as pool:
        answers = await asyncio.gather(
            *(ask_lineage(pool.client(each.address), stored, each.id, ASK_SECONDS_MAX) for each in left_out)
        )
    for server, (lineage, _) in zip(left_out, answers, strict=True):
        if lineage is not None and has_leader_for(lineage, core.id, core.term):
            return server
    return None
