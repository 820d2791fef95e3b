"""The SWIM membership protocol: the state of each member, and how claims about it are merged. Probing is in probe.py.

A claim says that a member is alive, suspect or dead. It has an incarnation number that only the member itself
increases. So a member can refute false claims, and old claims do not replace newer ones. Source: "SWIM" (Das, Gupta,
Motivala 2002).

- An alive claim needs a higher incarnation than the record. It updates tags and versions, and ends a suspicion.
- An alive claim from another address is a name conflict, unless the member has left or has been dead long enough.
  Then it replaces the record whatever its incarnation, because it may come from a new process.
- A suspect claim needs at least the same incarnation. It starts a suspicion of an alive member, or confirms that of
  another accuser.
- A dead claim needs at least the same incarnation. If the member made the claim itself, it has left.

An accepted claim is rebroadcast (queue.py), and replaces a queued one about the same member. Addresses and tags are
passed on as their original bytes, because members compare bytes.
"""

import math
from collections.abc import Callable, Iterator, Sequence
from typing import Protocol

import msgspec

from pyconsul.gossip.awareness import Awareness
from pyconsul.gossip.context import BroadcastDone, Datagram, GossipContext, Timer
from pyconsul.gossip.foreign import sentinel_records
from pyconsul.gossip.member import VERSIONS, SwimNode, address_text, endpoint_text
from pyconsul.gossip.messages import (
    STATE_ALIVE,
    STATE_DEAD,
    STATE_LEFT,
    STATE_SUSPECT,
    Alive,
    Dead,
    NodeState,
    Suspect,
    UserMessage,
    encode_push_pull,
)
from pyconsul.gossip.packet import (
    COMPOUND_ENTRY,
    COMPOUND_HEADER,
    COMPOUND_PARTS_MAX,
    PACKET_BUDGET,
    Security,
    encode_packet,
)
from pyconsul.gossip.queue import BroadcastQueue
from pyconsul.gossip.suspicion import Suspicion, bounds
from pyconsul.gossip.timings import Timings

LOGGER = "memberlist"
MEMBERS_MAX = 64 * 1024
CLAIMS_SIZE_MAX = 32 * 1024 * 1024
"""The size limit of the broadcast queue, in bytes. It has room for one claim about every member."""
DRAWS_MAX = 64
"""How many random draws ``random_nodes`` makes. If too few succeed, as when most nodes have failed, it scans all."""


class SwimConfig(msgspec.Struct, kw_only=True):
    """The settings of the SWIM layer.

    ``address`` is the advertised IP address, of 4 or 16 bytes. ``allowed(address)`` says whether a member may have an
    address; None allows all. ``compression`` applies to outgoing messages; incoming ones may always be compressed.
    """

    name: str
    address: bytes
    port: int
    timings: Timings
    security: Security
    compression: bool = True
    allowed: Callable[[bytes], bool] | None = None
    keeps_apart: bool = False
    """Whether this is a LAN pool that must not merge with one that has servers of Consul."""


class SwimDelegate(Protocol):
    """The callbacks from SWIM to Serf. They run within the core's entry points, and may call SWIM in turn."""

    def node_joined(self, node: SwimNode) -> None: ...

    def node_left(self, node: SwimNode) -> None: ...

    def node_updated(self, node: SwimNode) -> None: ...

    def name_conflict(self, node: SwimNode, claim: Alive) -> None: ...

    def is_contested(self, name: str) -> bool:
        """Returns whether a running agent at another address claims the name of the member ``name``."""

    def refuse_alive(self, node: NodeState) -> str | None:
        """Returns a reason to ignore the claim that this node is alive, or None to accept it."""

    def refuse_merge(self, nodes: Sequence[NodeState]) -> str | None:
        """Returns a reason not to join the cluster that has these nodes, or None to allow the join."""

    def user_message(self, payload: bytes) -> None: ...

    def local_state(self) -> bytes: ...

    def merge_state(self, state: bytes, ignore_old_events: bool) -> Iterator[None]:
        """Merges the user state of a push/pull, yielding between steps."""

    def broadcasts(self, overhead: int, limit: int) -> list[bytes]: ...

    def ack_payload(self) -> bytes: ...

    def ping_complete(self, node: SwimNode, seconds: float, payload: bytes) -> None: ...


def push_pull_interval(interval: float, members: int) -> float:
    """Scales the push/pull interval up for pools of more than 32 members, whose exchanges are larger."""
    if members <= 32:
        return interval
    return interval * (math.ceil(math.log2(members) - math.log2(32)) + 1)


class Swim:
    """The SWIM layer of a gossip member, which keeps a record of every node, including itself.

    ``nodes`` holds the records by name, and ``order`` the same records in probe order.
    """

    def __init__(self, config: SwimConfig, context: GossipContext, delegate: SwimDelegate) -> None:
        self.config = config
        self.timings = config.timings
        self.context = context
        self.delegate = delegate
        self.nodes: dict[str, SwimNode] = {}
        self.order: list[SwimNode] = []
        self.incarnation = 0
        self.leaving = False
        self.gossip_rounds = 0
        self.awareness = Awareness(config.timings.awareness_max_multiplier)
        self.queue = BroadcastQueue(
            config.timings.retransmit_mult,
            lambda: len(self.order),
            lambda token: context.emit(BroadcastDone(token)),
            CLAIMS_SIZE_MAX,
        )
        self._suspicions: dict[str, tuple[Suspicion, Timer]] = {}

    # --- ourselves ---------------------------------------------------------------------------------------------

    @property
    def me(self) -> str:
        return self.config.name

    def announce(self, meta: bytes) -> None:
        """Broadcasts this member's alive message with the encoded tags ``meta``, at the start and when they change."""
        self.incarnation = _next_incarnation(self.incarnation)
        config = self.config
        self.alive(Alive(self.incarnation, config.name, config.address, config.port, meta, VERSIONS), own=True)

    def own_claim(self) -> Alive:
        return _alive_claim(self.nodes[self.me])

    def leave(self) -> int | None:
        """Broadcasts our own dead message. Returns the broadcast's token; None if no other member is alive."""
        self.leaving = True
        me = self.nodes.get(self.me)
        if me is None or me.gone:
            return None
        token = self.context.token() if self.others_alive() else None
        self._dead(Dead(me.incarnation, self.me, self.me), token)
        return token

    def others_alive(self) -> bool:
        return any(not node.gone and node.name != self.me for node in self.order)

    def _refute(self, node: SwimNode, accused: int) -> None:
        self.incarnation = _next_incarnation(max(self.incarnation, accused))
        node.update(self.incarnation, node.state, self.context.now)
        self.awareness.apply(1)
        self.queue.push(_alive_claim(node).encode(), node.name)

    # --- claims ------------------------------------------------------------------------------------------------

    def alive(self, claim: Alive, own: bool = False) -> None:
        """Handles an alive claim: accepts, ignores or refutes it, or reports a name conflict.

        ``own`` marks the claim that this member has just made about itself.
        """
        is_me = claim.node == self.me
        if is_me and self.leaving:
            return
        versions = claim.versions
        if len(versions) >= 3 and (versions[0] == 0 or versions[1] == 0 or versions[0] > versions[1]):
            self.context.warn(LOGGER, f"memberlist: ignoring alive message for '{claim.node}': bad protocol versions")
            return
        port = claim.port or self.config.port
        node = self.nodes.get(claim.node)
        known = node is not None and (node.address, node.port) == (claim.address, port)
        if known and node is not None and not is_me and claim.incarnation <= node.incarnation:
            return  # Most claims are duplicates, so they are dropped before their tags are decoded.
        if not own:
            candidate = NodeState(
                claim.node, claim.address, port, claim.meta, claim.incarnation, STATE_ALIVE, claim.versions
            )
            reason = self.delegate.refuse_alive(candidate) if len(versions) >= 6 else "no delegate versions"
            if reason is not None:
                self.context.warn(LOGGER, f"memberlist: ignoring alive message for '{claim.node}': {reason}")
                return
        takeover = False
        if node is None:
            if not own and not (self._has_room(claim) and self._address_allowed(claim)):
                return
            node = SwimNode(claim.node, claim.address, port, self.context.now)
            self._insert(node)
        elif node.address != claim.address or node.port != port:
            if not self._address_allowed(claim):
                return
            takeover = self._may_take_over(node)
            if not takeover:
                self._report_conflict(node, msgspec.structs.replace(claim, port=port))
                return
        if not is_me and not takeover and claim.incarnation <= node.incarnation:
            return
        if is_me and not own and claim.incarnation < node.incarnation:
            return
        self._cancel_suspicion(node.name)
        if is_me and not own:
            same = claim.incarnation == node.incarnation and claim.meta == node.meta and claim.versions == node.versions
            if not same:
                endpoint = endpoint_text(claim.address, port)
                self.context.warn(LOGGER, f"memberlist: Refuting an alive message for '{node.name}' ({endpoint})")
                self._refute(node, claim.incarnation)
            return
        self._accept_alive(node, claim, port)

    def _accept_alive(self, node: SwimNode, claim: Alive, port: int) -> None:
        self.queue.push(claim.encode(), node.name)
        self.context.metrics.alive.total += 1
        was_gone = node.gone
        meta_changed = node.meta != claim.meta
        node.meta = claim.meta
        node.address = claim.address
        node.port = port
        node.versions = claim.versions
        node.update(claim.incarnation, STATE_ALIVE, self.context.now)
        if was_gone:
            self.delegate.node_joined(node)
        elif meta_changed:
            self.delegate.node_updated(node)

    def move(self, node: SwimNode, claim: Alive) -> None:
        """Moves a member to the address in ``claim``, an alive message that was rejected only for that address.

        The member is declared failed at its old address, and joins again at the new one.
        """
        old, new = endpoint_text(node.address, node.port), endpoint_text(claim.address, claim.port)
        self.context.info(LOGGER, f"memberlist: {node.name} has moved to {new}, no acks received from {old}")
        if node.name not in self.nodes:  # ``forget_gone`` may have dropped the record meanwhile.
            self._insert(node)
        self._dead(Dead(node.incarnation, node.name, self.me), None)
        self._accept_alive(node, claim, claim.port)

    def _has_room(self, claim: Alive) -> bool:
        if len(self.order) < MEMBERS_MAX:
            return True
        self.context.warn(LOGGER, f"memberlist: ignoring alive message for '{claim.node}': {MEMBERS_MAX} are known")
        return False

    def _address_allowed(self, claim: Alive) -> bool:
        allowed = self.config.allowed
        if allowed is None or allowed(claim.address):
            return True
        self.context.warn(
            LOGGER, f"memberlist: Rejected node {claim.node} ({address_text(claim.address)}): address is not allowed"
        )
        return False

    def _may_take_over(self, node: SwimNode) -> bool:
        """Returns whether another address may take the node's name: the node has left, or has been dead long enough."""
        if node.state == STATE_LEFT:
            return True
        reclaim = self.timings.dead_node_reclaim_time
        return node.state == STATE_DEAD and reclaim > 0 and self.context.now - node.state_change > reclaim

    def _report_conflict(self, node: SwimNode, claim: Alive) -> None:
        mine = endpoint_text(node.address, node.port)
        theirs = endpoint_text(claim.address, claim.port)
        self.context.log(
            LOGGER,
            40,
            f"memberlist: Conflicting address for {node.name}. Mine: {mine} Theirs: {theirs} Old state: {node.state}",
        )
        self.delegate.name_conflict(node, claim)

    def suspect(self, claim: Suspect) -> None:
        node = self.nodes.get(claim.node)
        if node is None or claim.incarnation < node.incarnation:
            return
        running = self._suspicions.get(node.name)
        if running is not None:
            if running[0].confirm(claim.sender):
                self._watch_suspicion(node, running[0])
                self.queue.push(claim.encode(), node.name)
            return
        if node.state != STATE_ALIVE:
            return
        if node.name == self.me:
            self.context.warn(LOGGER, f"memberlist: Refuting a suspect message (from: {claim.sender})")
            self._refute(node, claim.incarnation)
            return
        self.queue.push(claim.encode(), node.name)
        self.context.metrics.suspect.total += 1
        node.update(claim.incarnation, STATE_SUSPECT, self.context.now)
        wanted, shortest, longest = bounds(self.timings, len(self.order))
        self._watch_suspicion(node, Suspicion(claim.sender, wanted, shortest, longest, self.context.now))

    def _watch_suspicion(self, node: SwimNode, suspicion: Suspicion) -> None:
        self._cancel_suspicion(node.name)
        since = node.state_change

        def fire() -> None:
            del self._suspicions[node.name]
            if node.state != STATE_SUSPECT or node.state_change != since:
                return
            self.context.info(
                LOGGER,
                f"memberlist: Marking {node.name} as failed, suspect timeout reached "
                f"({suspicion.confirmations} peer confirmations)",
            )
            self.context.metrics.degraded_timeouts.total += suspicion.lacks_confirmations
            self.dead(Dead(node.incarnation, node.name, self.me))

        timer = self.context.after(max(0.0, suspicion.deadline - self.context.now), fire)
        self._suspicions[node.name] = (suspicion, timer)

    def _cancel_suspicion(self, name: str) -> None:
        running = self._suspicions.pop(name, None)
        if running is not None:
            running[1].cancel()

    def dead(self, claim: Dead, source: tuple[bytes, int] | None = None) -> None:
        """Handles a claim that a member is dead or has left. ``source`` is the origin of the datagram, if any."""
        node = self.nodes.get(claim.node)
        if node is not None and not node.gone and claim.incarnation < node.incarnation and not self.leaving:
            self._resend_refutation(node, claim, source)
            return
        if claim.node == claim.sender and self.delegate.is_contested(claim.node):
            # Two agents claim this name, and the one that leaves may not be the member. So the member gets time to
            # refute, instead of being removed with all that it has registered.
            self.suspect(Suspect(claim.incarnation, claim.node, self.me))
            return
        self._dead(claim, None)

    def _resend_refutation(self, node: SwimNode, claim: Dead, source: tuple[bytes, int] | None) -> None:
        """Sends a node's newer alive message to a member that still declares the node dead.

        The stale dead message is not rebroadcast, so the node is unlikely to see it, and would stay dead for the
        accuser until the next push/pull. Only members that get the message directly from the accuser reply, so the
        retransmit limit bounds the replies.
        """
        accuser = self.nodes.get(claim.sender)
        if accuser is not None and source == (accuser.address, accuser.port):
            self.send(accuser.address, accuser.port, [_alive_claim(node).encode()], crc=accuser.protocol_max >= 5)

    def _dead(self, claim: Dead, token: int | None) -> None:
        node = self.nodes.get(claim.node)
        if node is None or claim.incarnation < node.incarnation:
            return
        self._cancel_suspicion(node.name)
        if node.gone:
            return
        if node.name == self.me and not self.leaving:
            self.context.warn(LOGGER, f"memberlist: Refuting a dead message (from: {claim.sender})")
            self._refute(node, claim.incarnation)
            return
        self.queue.push(claim.encode(), node.name, token)
        self.context.metrics.dead.total += 1
        node.update(claim.incarnation, STATE_LEFT if claim.node == claim.sender else STATE_DEAD, self.context.now)
        self.delegate.node_left(node)

    # --- the list ----------------------------------------------------------------------------------------------

    def _insert(self, node: SwimNode) -> None:
        """Inserts a new node at a random position, so that members probe it at different times."""
        self.nodes[node.name] = node
        self.order.append(node)
        position = self.context.random.randrange(len(self.order))
        self.order[position], self.order[-1] = self.order[-1], self.order[position]

    def forget_gone(self) -> None:
        """Drops the nodes that died or left over ``gossip_to_the_dead_time`` ago. Serf still knows them."""
        limit = self.context.now - self.timings.gossip_to_the_dead_time
        kept = [node for node in self.order if node.name == self.me or not node.gone or node.state_change > limit]
        if len(kept) != len(self.order):
            self.order = kept
            self.nodes = {node.name: node for node in kept}

    def random_nodes(self, count: int, wanted: Callable[[SwimNode], bool]) -> list[SwimNode]:
        """Returns up to ``count`` random nodes for which ``wanted`` is true, never including this member."""
        found: list[SwimNode] = []
        size, me = len(self.order), self.me
        for _ in range(DRAWS_MAX if size > DRAWS_MAX else 0):
            if len(found) >= count:
                return found
            node = self.order[self.context.random.randrange(size)]
            if node.name != me and node not in found and wanted(node):
                found.append(node)
        candidates = [node for node in self.order if node.name != me and wanted(node)]
        return candidates if len(candidates) <= count else self.context.random.sample(candidates, count)

    # --- sending -----------------------------------------------------------------------------------------------

    def send(self, address: bytes, port: int, messages: Sequence[bytes], crc: bool = False) -> None:
        """Sends one datagram with exactly these messages."""
        config = self.config
        data = encode_packet(messages, config.security, crc, config.compression)
        self.context.metrics.udp_sent.total += len(data)
        self.context.emit(Datagram(address, port, data))

    def send_with_gossip(self, address: bytes, port: int, message: bytes) -> None:
        """Sends one datagram with the message and piggybacked broadcasts."""
        self.send(address, port, [message, *self.fetch(len(message) + COMPOUND_ENTRY, 1)])

    def send_to(self, name: str, address: bytes, port: int, message: bytes) -> None:
        """Sends a message that a peer has requested, with piggybacked broadcasts only if ``name`` is a member.

        Any other recipient may belong to another cluster.
        """
        if name in self.nodes:
            self.send_with_gossip(address, port, message)
        else:
            self.send(address, port, [message])

    def send_user(self, address: bytes, port: int, payload: bytes) -> None:
        """Sends a Serf message in a datagram of its own."""
        self.send(address, port, [UserMessage(payload).encode()])

    def fetch(self, used: int = 0, parts_used: int = 0) -> list[bytes]:
        """Returns the broadcasts that fit into one datagram: first SWIM's, and then Serf's.

        The datagram already contains ``parts_used`` messages, which take ``used`` bytes.
        """
        limit = PACKET_BUDGET - COMPOUND_HEADER - used - self.config.security.overhead
        messages = self.queue.fetch(COMPOUND_ENTRY, limit)
        limit -= sum(len(message) + COMPOUND_ENTRY for message in messages)
        messages += self.delegate.broadcasts(COMPOUND_ENTRY, limit)
        return messages[: COMPOUND_PARTS_MAX - parts_used]

    def gossip(self) -> None:
        """Sends queued broadcasts to a few random members, including recently dead ones, which may still refute."""
        self.gossip_rounds += 1
        limit = self.context.now - self.timings.gossip_to_the_dead_time

        def wanted(node: SwimNode) -> bool:
            return not node.gone or (node.state == STATE_DEAD and node.state_change > limit)

        for node in self.random_nodes(self.timings.gossip_nodes, wanted):
            messages = self.fetch()
            if not messages:
                return
            self.send(node.address, node.port, messages, crc=node.protocol_max >= 5)

    # --- push/pull ---------------------------------------------------------------------------------------------

    def state(self, join: bool, to_stranger: bool = False) -> bytes:
        """Serializes the local state as a push/pull message.

        With ``to_stranger``, a pool that keeps apart from Consul adds records that make Consul refuse the join.
        """
        records = [node.encoded() for node in self.order]
        if to_stranger and self.config.keeps_apart:
            records += sentinel_records(self.config.address, self.config.port)
        return encode_push_pull(join, records, self.delegate.local_state())


def _next_incarnation(incarnation: int) -> int:
    """Returns the next incarnation. It wraps at 32 bits and skips 0, with which peers would not accept a member."""
    return incarnation % 0xFFFFFFFF + 1


def _alive_claim(node: SwimNode) -> Alive:
    return Alive(node.incarnation, node.name, node.address, node.port, node.meta, node.versions)
