"""Serf on top of SWIM: distinguishes leaving members from failed ones, and adds tags and events.

This module keeps the members, and carries out what intents, push/pulls and SWIM's events mean for them. The rules for a
member's status are in member_status.py, user events in user_events.py, and queries in queries.py.
"""

import logging
from collections.abc import Iterator, Sequence

import msgspec

from pyconsul.errors import ConfigError, DecodeError, OverBudgetError
from pyconsul.gossip.admission import member_of, reason_to_refuse, reason_to_refuse_name
from pyconsul.gossip.context import BroadcastDone, GossipContext, GossipEvent
from pyconsul.gossip.coordinate import distance
from pyconsul.gossip.coordinates import Coordinates
from pyconsul.gossip.lamport import LamportClock
from pyconsul.gossip.member import ALIVE, FAILED, LEAVING, LEFT, Member, SwimNode, endpoint_text
from pyconsul.gossip.member_status import (
    STATUS_AFTER_LEAVE_INTENT,
    accepts_join_intent,
    judge_leave_intent,
    status_when_dead,
)
from pyconsul.gossip.members import Members
from pyconsul.gossip.messages import STATE_LEFT, Alive, NodeState
from pyconsul.gossip.name_conflicts import NameConflicts
from pyconsul.gossip.queries import Queries
from pyconsul.gossip.queue import BroadcastQueue
from pyconsul.gossip.recent_intents import RecentIntent, RecentIntents
from pyconsul.gossip.reconnect import Reconnect, ReconnectTarget
from pyconsul.gossip.serf_base import SerfBase, SerfConfig
from pyconsul.gossip.serf_messages import (
    META_MAX,
    JoinIntent,
    LeaveIntent,
    QueryResponse,
    Relay,
    SerfQuery,
    SerfState,
    UserEventMessage,
    decode_serf,
    decode_tags,
    encode_tags,
    read_state,
)
from pyconsul.gossip.serf_queues import USER, SerfQueues
from pyconsul.gossip.snapshot import Recorder, Restored
from pyconsul.gossip.swim import Swim
from pyconsul.gossip.user_events import SeenEvents

LOGGER = "serf"
MESSAGE_SIZE_MAX = 10 * 1024
"""The size limit of a received message, in bytes. Serf allows events of 9 KiB at most, by default far less."""
INTENTS_AT_ONCE = 512
FLAP_SECONDS = 60.0


class Serf(SerfBase):
    """The Serf layer of a gossip member. It tracks each member's status, and implements ``SwimDelegate``."""

    def __init__(
        self, config: SerfConfig, context: GossipContext, recorder: Recorder | None, restored: Restored
    ) -> None:
        self.config = config
        self.context = context
        self.members = Members()
        """The members that have not been reaped, including this agent. None of them has the status NONE."""
        self.clock = LamportClock()
        """The Lamport clock of intents. It has witnessed the ``status_ltime`` of every member."""
        self.leaving = False
        """Whether this agent has begun to leave. It is never reset, and the agent issues no join intent afterwards."""
        self.recorder = recorder
        self.coordinates = Coordinates(context.random)
        self.name_conflicts = NameConflicts(self)
        self._recent_intents = RecentIntents()
        """The intents about unknown nodes. No name is both here and in ``members``."""
        self._own_meta = b""
        """The encoding of ``config.tags`` that SWIM has announced; empty until the first ``set_tags``."""
        self.queues = SerfQueues(
            config.timings.retransmit_mult,
            lambda: len(self.members),
            lambda token: self.context.emit(BroadcastDone(token)),
        )
        self.events: SeenEvents
        self.queries: Queries
        self._restored = restored
        self.reconnect: Reconnect

    def attach(self, swim: Swim) -> None:
        """Completes the initialization. This is a separate step because Serf and Swim refer to each other."""
        self.swim = swim
        self.events = SeenEvents(self.context, self.recorder, self.config.timings.event_size_max)
        self.queries = Queries(self)
        self.reconnect = Reconnect(self._restored)
        self.clock.witness(self._restored.clock)
        self.events.restore(self._restored.event_clock)
        self.queries.restore(self._restored.query_clock)

    def remembers(self, name: str) -> bool:
        """Returns whether the node is a member in any status, or is still missing since this agent's restart."""
        return name in self.members or self.reconnect.misses(name) is not None

    # --- local operations --------------------------------------------------------------------------------------

    def set_tags(self, tags: dict[str, str]) -> None:
        """Sets this member's tags, and announces any change. Raises ConfigError if they take more than 512 bytes."""
        meta = encode_tags(tags)
        if len(meta) > META_MAX:
            raise ConfigError(f"Encoded length of tags exceeds limit of {META_MAX} bytes")
        self.config.tags = dict(tags)
        if meta != self._own_meta:
            self._own_meta = meta
            self.swim.announce(meta)

    def join_intent(self) -> None:
        """Broadcasts a join intent for this member, after a join or to refute a leave intent.

        Does nothing once this member is leaving, because the intent would undo the leave.
        """
        if self.leaving:
            return
        intent = JoinIntent(self.clock.time, self.me)
        self.clock.witness(intent.ltime)
        self._join_intent(intent.node, intent.ltime)
        self.queues.intents.push(intent.encode())

    def begin_leave(self) -> int | None:
        """Broadcasts this member's leave intent. ``Swim.leave`` must follow to complete the leave.

        Returns the token of the broadcast, or None if no other member is alive.
        """
        self.leaving = True
        if self.recorder is not None:
            self.recorder.leave()
        return self._send_leave_intent(self.me, prune=False)

    def force_leave(self, name: str, prune: bool) -> int | None:
        """Broadcasts a leave intent on behalf of another member. With ``prune``, that member is also reaped."""
        return self._send_leave_intent(name, prune)

    def _send_leave_intent(self, name: str, prune: bool) -> int | None:
        intent = LeaveIntent(self.clock.time, name, prune)
        self.clock.increment()
        others = any(member.status == ALIVE and member.name != self.me for member in self.members.values())
        self._leave_intent(intent)
        if not others:
            return None
        token = self.context.token()
        self.queues.intents.push(intent.encode(), token=token)
        return token

    def fire_event(self, name: str, payload: bytes) -> None:
        """Delivers a user event locally and broadcasts it. Raises CallerError if it is too large."""
        self.queues.events.push(self.events.fire(name, payload))

    # --- messages from peers -----------------------------------------------------------------------------------

    def user_message(self, payload: bytes) -> None:
        """Handles a Serf message from a peer, and rebroadcasts new intents, events and queries. Raises DecodeError."""
        if len(payload) > MESSAGE_SIZE_MAX:
            raise OverBudgetError(f"Serf message of {len(payload)} bytes")
        self.context.metrics.serf_received.add(len(payload))
        message = decode_serf(payload)
        if isinstance(message, LeaveIntent):
            self._rebroadcast(self.queues.intents, self._leave_intent(message), payload)
        elif isinstance(message, JoinIntent):
            fresh = self._join_intent(message.node, message.ltime, first_hand=True)
            self._rebroadcast(self.queues.intents, fresh, payload)
        elif isinstance(message, UserEventMessage):
            fresh = self.events.receive(message.ltime, message.name, message.payload)
            self._rebroadcast(self.queues.events, fresh, payload)
        elif isinstance(message, SerfQuery):
            self._rebroadcast(self.queues.queries, self.queries.receive(message), payload)
        elif isinstance(message, QueryResponse):
            self.queries.receive_response(message)
        elif isinstance(message, Relay):
            self.swim.send_user(message.to.address, message.to.port, message.message)
        else:
            raise DecodeError(f"Serf message of type {message.TYPE} outside its place")

    def _rebroadcast(self, queue: BroadcastQueue, fresh: bool, payload: bytes) -> None:
        if fresh:
            queue.push(payload)

    def _leave_intent(self, intent: LeaveIntent) -> bool:
        """Handles a leave intent. Returns whether to rebroadcast it."""
        self.clock.witness(intent.ltime)
        member = self.members.get(intent.node)
        if member is None:
            fresh = self._recent_intents.add(intent.node, RecentIntent(True, intent.ltime, self.context.now))
            if fresh and self.reconnect.settle(intent.node):
                self._record_gone(intent.node)
            return fresh
        verdict = judge_leave_intent(member, intent.ltime, member.name == self.me and not self.leaving)
        if verdict == "accept":
            self._accept_leave_intent(member, intent)
        elif verdict == "refute":
            self.context.log(LOGGER, logging.DEBUG, "serf: Refuting an older leave intent")
            self.join_intent()
        elif verdict == "defer":
            self._change(member, tied_leave_ltime=intent.ltime)
        return verdict == "accept"

    def _accept_leave_intent(self, member: Member, intent: LeaveIntent) -> None:
        changed = self._change(member, status=STATUS_AFTER_LEAVE_INTENT[member.status], status_ltime=intent.ltime)
        if member.status == FAILED:
            self._record_gone(member.name)
            self.context.info(LOGGER, f"serf: EventMemberLeave (forced): {member.name} {member.address_text}")
            self._emit("member-leave", changed)
        if intent.prune:
            self._prune(changed)

    def _join_intent(self, name: str, ltime: int, first_hand: bool = False) -> bool:
        """Handles a join intent. Returns whether it was accepted, and so is worth rebroadcasting.

        ``first_hand`` says that the intent is the member's own broadcast, and was not derived from a push/pull.
        """
        self.clock.witness(ltime)
        member = self.members.get(name)
        if member is None:
            early = RecentIntent(False, ltime, self.context.now)
            fresh = self._recent_intents.add(name, early, first_hand)
            node = self.swim.nodes.get(name)
            if fresh and node is not None and node.alive:
                self.node_joined(node)  # The member was pruned before its refutation arrived.
            return fresh
        if not accepts_join_intent(member, ltime, first_hand):
            return False
        if member.status == LEAVING:
            self._emit("member-update", self._change(member, status=ALIVE, status_ltime=ltime))
        else:
            self._change(member, status_ltime=ltime)
        return True

    def _prune(self, member: Member) -> None:
        """Erases a member after a force-leave with prune. A member that is only leaving first gets time to refute."""
        if member.status != LEAVING:
            self._erase(member)
            return
        timings = self.config.timings

        def check() -> None:
            current = self.members.get(member.name)
            if current is not None and current.status in (LEAVING, LEFT, FAILED):
                self._erase(current)

        self.context.after(timings.broadcast_timeout + timings.leave_propagate_delay, check)

    def _erase(self, member: Member) -> None:
        del self.members[member.name]
        self._record_gone(member.name)
        self.coordinates.forget(member.name)
        self.context.info(LOGGER, f"serf: EventMemberReap: {member.name}")
        self._emit("member-reap", member)

    def _record_gone(self, name: str) -> None:
        if self.recorder is not None:
            self.recorder.gone(name)

    def _change(self, member: Member, **fields: object) -> Member:
        changed = msgspec.structs.replace(member, **fields)
        self.members[member.name] = changed
        return changed

    def _emit(self, kind: str, member: Member, flaps: bool = False) -> None:
        metrics = self.context.metrics
        if kind in metrics.member_events:
            metrics.member_events[kind].total += 1
        metrics.flaps.total += flaps
        self.context.emit(GossipEvent(kind, (member,), flaps=flaps))

    # --- events from SWIM --------------------------------------------------------------------------------------

    def node_joined(self, node: SwimNode) -> None:
        known = self.members.get(node.name)
        status, ltime = ALIVE, known.status_ltime if known is not None else 0
        intent = self._recent_intents.take(node.name)
        if known is None and intent is not None:
            ltime = intent.ltime
            if intent.leaving:
                status = LEAVING
        member = msgspec.structs.replace(member_of(node, status), status_ltime=ltime)
        self.members[node.name] = member
        self.reconnect.joined(node.name)
        if self.recorder is not None:
            self.recorder.alive(node.name, endpoint_text(node.address, node.port))
        self.context.info(LOGGER, f"serf: EventMemberJoin: {node.name} {member.address_text}")
        flaps = known is not None and known.status == FAILED and self.context.now - known.leave_time < FLAP_SECONDS
        self._emit("member-join", member, flaps)

    def node_left(self, node: SwimNode) -> None:
        member = self.members.get(node.name)
        if member is None or member.status not in (ALIVE, LEAVING):
            return
        announced = node.state == STATE_LEFT
        status = status_when_dead(member, announced)
        changed = self._change(member, status=status, leave_time=self.context.now, announced_dead=announced)
        if status == LEFT:
            self._record_gone(node.name)
        elif self.recorder is not None:
            self.recorder.failed(node.name, endpoint_text(node.address, node.port))
        kind = "Leave" if status == LEFT else "Failed"
        self.context.info(LOGGER, f"serf: EventMember{kind}: {node.name} {member.address_text}")
        self._emit("member-leave" if status == LEFT else "member-failed", changed)

    def node_updated(self, node: SwimNode) -> None:
        member = self.members.get(node.name)
        if member is None:
            return
        tags = decode_tags(node.meta)
        changed = self._change(member, tags=tags, address=node.address, port=node.port, versions=node.versions)
        self.context.info(LOGGER, f"serf: EventMemberUpdate: {node.name}")
        self._emit("member-update", changed)

    def is_contested(self, name: str) -> bool:
        return any(each == name for each, _ in self.name_conflicts.rivals(running=True))

    def name_conflict(self, node: SwimNode, claim: Alive) -> None:
        self.name_conflicts.add(claim)
        other = endpoint_text(claim.address, claim.port)
        if node.name != self.me:
            self.context.warn(
                LOGGER,
                f"serf: Name conflict for '{node.name}' both {endpoint_text(node.address, node.port)} "
                f"and {other} are claiming. If the node has moved to another address, it joins by itself within a "
                "minute, when the old one counts as failed",
            )
            return
        self.context.log(
            LOGGER,
            logging.ERROR,
            f"serf: Node name conflicts with another node at {other}. "
            "Names must be unique! (Resolution enabled: false)",
        )

    def refuse_alive(self, node: NodeState) -> str | None:
        return reason_to_refuse_name(node.name) or self.refuse_merge([node])

    def refuse_merge(self, nodes: Sequence[NodeState]) -> str | None:
        return reason_to_refuse(nodes, self.config.merge_check)

    def broadcasts(self, overhead: int, limit: int) -> list[bytes]:
        messages = self.queues.fetch(overhead, limit)
        for message in messages:
            self.context.metrics.serf_sent.add(len(message) - len(USER))
        return messages

    # --- push/pull ---------------------------------------------------------------------------------------------

    def local_state(self) -> bytes:
        left = tuple(member.name for member in self.members.values() if member.status == LEFT)
        status = {member.name: member.status_ltime for member in self.members.values()}
        state = SerfState(
            self.clock.time, status, left, self.events.clock.time, self.events.slots(), self.queries.clock.time
        )
        return state.encode()

    def merge_state(self, state: bytes, ignore_old_events: bool) -> Iterator[None]:
        """Merges Serf's part of a push/pull, yielding between steps. Raises DecodeError.

        With ``ignore_old_events``, user events from before this member's join are not delivered.
        """
        remote = yield from read_state(state)
        for clock, time in (
            (self.clock, remote.ltime),
            (self.events.clock, remote.event_ltime),
            (self.queries.clock, remote.query_ltime),
        ):
            if time > 0:
                clock.witness(time - 1)
        if ignore_old_events:
            self.events.ignore_before(remote.event_ltime)
        left = dict.fromkeys(remote.left_members)
        stayed = [name for name in remote.status_ltimes if name not in left]
        for count, name in enumerate([*left, *stayed]):
            if count and not count % INTENTS_AT_ONCE:
                yield
            # The Lamport time of a left member is used unchanged. The member's refutation may be only one tick later,
            # and must still win.
            ltime = remote.status_ltimes.get(name, 0)
            if name in left:
                self._leave_intent(LeaveIntent(ltime, name))
            elif self._join_intent(name, ltime) and name == self.me and not self.leaving:
                # We missed a leave intent about us, from a peer or from before a restart. Members that have it see us
                # as leaving until we broadcast a newer join intent.
                self.join_intent()
        events = [(slot.ltime, *event) for slot in remote.events if slot is not None for event in slot.events]
        for count, (ltime, name, payload) in enumerate(events):
            if count and not count % INTENTS_AT_ONCE:
                yield
            self.events.receive(ltime, name, payload)

    # --- coordinates -------------------------------------------------------------------------------------------

    def ack_payload(self) -> bytes:
        return self.coordinates.own.encode()

    def ping_complete(self, node: SwimNode, seconds: float, payload: bytes) -> None:
        before, metrics = self.coordinates.own, self.context.metrics
        try:
            self.coordinates.observe(node.name, payload, seconds, node.name in self.members)
        except DecodeError as error:
            self.context.log(LOGGER, logging.DEBUG, f"serf: Rejected coordinate from {node.name}: {error}")
            metrics.rejected_coordinates.total += 1
        if self.coordinates.own is not before:
            metrics.adjustments.add(distance(before, self.coordinates.own) * 1000)

    # --- timers ------------------------------------------------------------------------------------------------

    def reap(self) -> None:
        """Reaps failed and left members after their timeouts, and stale intents about unknown nodes.

        Also repeats the leave intent of each leaving member. A running member that has missed the intent would
        otherwise never refute it, and would stay in that status.
        """
        now = self.context.now
        timings = self.config.timings
        override = self.config.reconnect_timeout_of
        expired: list[Member] = []
        for member in self.members.values():
            if member.status == LEAVING:
                self.queues.intents.push(LeaveIntent(member.status_ltime, member.name).encode())
            if member.status not in (FAILED, LEFT):
                continue
            limit = timings.reconnect_timeout if member.status == FAILED else timings.tombstone_timeout
            if override is not None:
                limit = override(member, limit)
            if now - member.leave_time > limit:
                expired.append(member)
        self.context.in_steps(expired, self._erase_unchanged)
        self._recent_intents.forget_before(now - timings.recent_intent_timeout)

    def _erase_unchanged(self, member: Member) -> None:
        if self.members.get(member.name) is member:  # The member may have come back since it expired.
            self._erase(member)

    def reconnect_target(self) -> ReconnectTarget | None:
        """Returns the member to reconnect to now, if any."""
        target = self.reconnect.target(self.members.values(), self.context.random)
        if target is not None:
            self.context.info(
                LOGGER, f"serf: attempting reconnect to {target.name} {endpoint_text(target.address, target.port)}"
            )
        return target

    def reap_missing(self) -> None:
        """Reaps the members from the snapshot that were not seen within the reconnect timeout."""
        self.context.in_steps(self.reconnect.give_up(), self._forget_missing)

    def _forget_missing(self, name: str) -> None:
        if name not in self.members:
            self._record_gone(name)

    def check_queues(self) -> None:
        limit = max(self.config.timings.queue_length_max, 2 * len(self.members))
        for kind, dropped in self.queues.prune(limit):
            self.context.warn(LOGGER, f"serf: {kind} queue depth over {limit}, dropped {dropped} messages")

    def poll_clock(self) -> None:
        if self.recorder is not None:
            self.recorder.clock(self.clock.time)
