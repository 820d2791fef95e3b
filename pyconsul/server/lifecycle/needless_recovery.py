"""Finds out, before a server recovers with ``peers.json``, whether its cluster still has a quorum.

A recovery beside a healthy cluster makes a second one, with outdated data. See docs/design/server-life.md, "Before a
recovery".
"""

import asyncio
from contextlib import closing

from pyconsul.raft.core import Raft
from pyconsul.raft.messages import Configuration
from pyconsul.server.lifecycle.lineage import Lineage, quorum_without
from pyconsul.server.lifecycle.lineage_rpc import ask_lineage
from pyconsul.server.peer_rpc.connections import Connections

ASK_SECONDS_MAX = 2.0
"""How long a recovery waits for the servers that it leaves out. In a real outage, their hosts may never answer."""


async def find_quorum(connections: Connections, core: Raft, origin: str, wanted: Configuration) -> list[str]:
    """Returns the addresses of the running servers that show this server's cluster to have a quorum, if it has one.

    ``core`` has this server's log before the recovery, ``origin`` is that log's, and ``wanted`` is the content of
    ``peers.json``. Only the servers that the file leaves out are asked: the others may have finished the same recovery.
    Nobody is asked if this server has another address than its log says, because it may be a copy.
    """
    stored = core.configuration
    addresses = {each.id: each.address for each in stored.servers}
    if addresses.get(core.id) != connections.own_address:
        return []
    left_out = [each for each in stored.servers if not wanted.has(each.id)]
    with closing(connections.new_pool()) as pool:
        answers = await asyncio.gather(
            *(ask_lineage(pool.client(each.address), each.id, ASK_SECONDS_MAX) for each in left_out)
        )
    own = Lineage(core.id, list(addresses), list(core.voters), origin=origin, last_term=core.term)
    return [addresses[each] for each in quorum_without(own, [each.lineage for each in answers if each.lineage])]
