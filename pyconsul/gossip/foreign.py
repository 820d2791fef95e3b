"""Recognizes the agents of Consul in a LAN pool, and makes them refuse a join.

Consul's client agents may join our servers, but the servers of the two cannot work together. Source:
docs/design/gossip.md, "Clusters of Consul stay apart".

How our agents hide their members from a cluster of Consul (core.py, swim.py, pool/exchanges.py):

- Each join, rejoin and reconnect has the sentinel. If the reply shows an agent of Consul without servers, the join is
  repeated without it. That is how ``pyconsul migrate -agents`` gives agents other servers.
- A peer that knows servers of Consul gets the sentinel in reply to a join, and an empty state in reply to a periodic
  push/pull. Nothing of its state is merged.
- The ack to an agent that is no member carries no gossip.
- The join of an unknown agent that has ``restarted_alone`` is held, and is refused if it finds its former servers
  meanwhile. Serf flushes its snapshot only with a later change, so an agent that was killed may not be recognized.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from pyconsul.errors import DecodeError
from pyconsul.gossip.member import VERSIONS, normal_address
from pyconsul.gossip.messages import STATE_ALIVE, STATE_DEAD, STATE_SUSPECT, Alive, NodeState, PushPull
from pyconsul.gossip.serf_messages import decode_state, decode_tags, encode_tags
from pyconsul.version import BUILD_MARK, BUILD_TAG

SERVER_ROLE, CLIENT_ROLE = "consul", "node"
SENTINEL = "pyconsul"
SENTINEL_ID = "servers of Consul and pyconsul cannot share a cluster; see pyconsul migrate"
"""Consul quotes it in its refusal."""
LONE_STATE_MAX = 4096
"""Bytes of Serf's state of an agent that has just started."""

Endpoint = tuple[bytes, int]

_SENTINEL_META = encode_tags({"id": SENTINEL_ID, "build": BUILD_TAG})
_OURS = BUILD_MARK.encode()


def is_ours(tags: Mapping[str, str]) -> bool:
    """Whether it is an agent of pyconsul rather than of Consul."""
    return tags.get("build", "").endswith(BUILD_MARK)


def role_in_consul(node: NodeState | Alive) -> str:
    """The tag ``role`` of an agent of Consul; empty for all others."""
    if _OURS in node.meta:  # much faster than decoding, and a state has thousands of records
        return ""
    try:
        return decode_tags(node.meta).get("role", "")
    except DecodeError:
        return ""  # admission reports it


def living(nodes: Iterable[NodeState]) -> list[NodeState]:
    return [node for node in nodes if node.state in (STATE_ALIVE, STATE_SUSPECT)]


def consul_servers(nodes: Iterable[NodeState]) -> list[NodeState]:
    """The living servers of Consul among them."""
    role = SERVER_ROLE.encode()
    return [node for node in living(nodes) if role in node.meta and role_in_consul(node) == SERVER_ROLE]


def has_servers(nodes: Iterable[NodeState]) -> bool:
    """Whether a server is alive among them, of Consul or ours. Raises DecodeError."""
    return any(decode_tags(node.meta).get("role") == SERVER_ROLE for node in living(nodes))


def endpoint_of(node: NodeState | Alive) -> Endpoint:
    return normal_address(node.address), node.port


def server_refusal(name: str) -> str:
    return (
        f"Member '{name}' is a server of Consul, not of pyconsul. The two cannot share a cluster: move with "
        "pyconsul migrate (see pyconsul migrate -h, or docs/tutorial/replace-consul.md)"
    )


def sentinel_records(address: bytes, port: int) -> list[bytes]:
    """Records for a push/pull with which every agent of Consul refuses the join, and no agent of pyconsul.

    They name one dead member twice. Consul takes that for two members with one node ID; ours compare the names.
    Incarnation 0: a real member with this name has a later one, and stays.
    """
    return [NodeState(SENTINEL, address, port, _SENTINEL_META, 0, STATE_DEAD, VERSIONS).body()] * 2


def may_be_consul(peer: Endpoint, nodes: Iterable[NodeState]) -> bool:
    """Whether the peer that sent these records may be an agent of Consul. It may advertise another address."""
    alive = living(nodes)
    own = [node for node in alive if endpoint_of(node) == peer]
    return any(_OURS not in node.meta for node in own or alive)


def restarted_alone(state: PushPull) -> NodeState | None:
    """The sender, if it is a client agent of Consul that knows nobody yet, but was in a cluster before its start.

    Only Serf's snapshot makes the Lamport clock of such an agent exceed 1. Raises DecodeError.
    """
    if len(state.nodes) != 1 or not 0 < len(state.user_state) <= LONE_STATE_MAX:
        return None
    (node,) = state.nodes
    return node if role_in_consul(node) == CLIENT_ROLE and decode_state(state.user_state).ltime > 1 else None
