"""Recognizes the agents of Consul in a LAN pool, and makes them refuse a join.

Consul's client agents may join pyconsul's servers, but the servers of the two cannot work together. See
docs/design/gossip.md, "Clusters of Consul stay apart".

pyconsul's agents hide their members from a cluster of Consul as follows (core.py, swim.py, pool/exchanges.py):

- Each join, rejoin and reconnect contains the *sentinel*, a fake member that Consul refuses. If the reply shows an
  agent of Consul without servers, the join is repeated without the sentinel. That is how ``pyconsul migrate -agents``
  moves agents to other servers.
- A peer that knows servers of Consul gets the sentinel in reply to a join, and an empty state in reply to a periodic
  push/pull. Nothing of its state is merged.
- An ack to an agent that is not a member carries no gossip.
- The join of an unknown agent that has ``restarted_alone`` is delayed, and is refused if the agent finds its former
  servers meanwhile. Serf flushes its snapshot only with a later change, so an agent that was killed may not be
  recognized.
"""

from collections.abc import Iterable, Mapping

from pyconsul.errors import DecodeError
from pyconsul.gossip.member import VERSIONS, normal_address
from pyconsul.gossip.messages import STATE_ALIVE, STATE_DEAD, STATE_SUSPECT, Alive, NodeState, PushPull
from pyconsul.gossip.serf_messages import decode_state, decode_tags, encode_tags
from pyconsul.version import BUILD_MARK, BUILD_TAG

SERVER_ROLE, CLIENT_ROLE = "consul", "node"
SENTINEL = "pyconsul"
SENTINEL_ID = "servers of Consul and pyconsul cannot share a cluster; see pyconsul migrate"
"""The node ID of the sentinel member. It is a sentence, because Consul quotes the ID when it refuses the join."""
LONE_STATE_MAX = 4096
"""The largest Serf state, in bytes, that is expected in the push/pull of an agent that has just started."""

Endpoint = tuple[bytes, int]

_SENTINEL_META = encode_tags({"id": SENTINEL_ID, "build": BUILD_TAG})
_OURS = BUILD_MARK.encode()


def is_ours(tags: Mapping[str, str]) -> bool:
    """Returns whether the tags belong to an agent of pyconsul rather than of Consul."""
    return tags.get("build", "").endswith(BUILD_MARK)


def role_in_consul(node: NodeState | Alive) -> str:
    """Returns the ``role`` tag of an agent of Consul. The result is empty for pyconsul, and for invalid tags."""
    # Searching the bytes is much faster than decoding the tags, and a push/pull has thousands of records.
    if _OURS in node.meta:
        return ""
    try:
        return decode_tags(node.meta).get("role", "")
    except DecodeError:
        return ""  # The admission check reports invalid tags.


def living(nodes: Iterable[NodeState]) -> list[NodeState]:
    return [node for node in nodes if node.state in (STATE_ALIVE, STATE_SUSPECT)]


def consul_servers(nodes: Iterable[NodeState]) -> list[NodeState]:
    """Returns the nodes that are alive or suspect servers of Consul."""
    role = SERVER_ROLE.encode()
    return [node for node in living(nodes) if role in node.meta and role_in_consul(node) == SERVER_ROLE]


def has_servers(nodes: Iterable[NodeState]) -> bool:
    """Returns whether any node is an alive or suspect server, of Consul or pyconsul. Raises DecodeError."""
    return any(decode_tags(node.meta).get("role") == SERVER_ROLE for node in living(nodes))


def endpoint_of(node: NodeState | Alive) -> Endpoint:
    return normal_address(node.address), node.port


def server_refusal(name: str) -> str:
    return (
        f"Member '{name}' is a server of Consul, not of pyconsul. The two cannot share a cluster: move with "
        "pyconsul migrate (see pyconsul migrate -h, or docs/operate/replace-consul.md)"
    )


def sentinel_records(address: bytes, port: int) -> list[bytes]:
    """Returns push/pull records that make every agent of Consul refuse the join, but no agent of pyconsul.

    The records list one dead member twice. Consul takes that for two members with one node ID, whereas pyconsul
    compares the names. Their incarnation is 0, so they cannot override a real member of the same name.
    """
    return [NodeState(SENTINEL, address, port, _SENTINEL_META, 0, STATE_DEAD, VERSIONS).body()] * 2


def may_be_consul(peer: Endpoint, nodes: Iterable[NodeState]) -> bool:
    """Returns whether the peer that sent these records may be an agent of Consul.

    A peer may advertise another address than ``peer``. If no record has that address, any live node may be the peer.
    """
    alive = living(nodes)
    own = [node for node in alive if endpoint_of(node) == peer]
    return any(_OURS not in node.meta for node in own or alive)


def restarted_alone(state: PushPull) -> NodeState | None:
    """Returns the sender of a push/pull if it is a restarted client agent of Consul that knows no other member yet.

    A Lamport clock above 1 shows that such an agent was in a cluster before, because the value can only come from
    Serf's snapshot. Raises DecodeError.
    """
    if len(state.nodes) != 1 or not 0 < len(state.user_state) <= LONE_STATE_MAX:
        return None
    (node,) = state.nodes
    return node if role_in_consul(node) == CLIENT_ROLE and decode_state(state.user_state).ltime > 1 else None
