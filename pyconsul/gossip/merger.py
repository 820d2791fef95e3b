"""Merges the full state of another member in small steps.

There can be thousands of new members, for example after a partition, and handling them at once would block everything
else.
"""

from collections import deque
from collections.abc import Iterator, Sequence

from pyconsul.errors import PeerError
from pyconsul.gossip.context import AT_ONCE, PAUSE, GossipContext
from pyconsul.gossip.member import SwimNode
from pyconsul.gossip.messages import STATE_ALIVE, STATE_LEFT, Alive, Dead, NodeState, PushPull, Suspect
from pyconsul.gossip.swim import LOGGER, Swim
from pyconsul.system.limits import limit_reached

WAITING_MAX = 128 * 1024
"""The limit for the number of node records in all pending merges together."""


class Merger:
    """A queue of received push/pulls, which take turns to be merged one step at a time."""

    def __init__(self, swim: Swim, context: GossipContext) -> None:
        self._swim = swim
        self._context = context
        self._pending: deque[tuple[Iterator[None], int]] = deque()
        self._pending_nodes = 0

    @property
    def busy(self) -> bool:
        return bool(self._pending)

    def merge(self, remote: PushPull, join: bool, ignore_old_events: bool) -> None:
        """Merges a push/pull, at once if it is small and otherwise in steps. ``join`` says that it is part of a join.

        Raises PeerError if versions are incompatible, the merge is vetoed, or too many are pending: then nothing was
        merged. Invalid user state raises DecodeError if the first step finds it, and is only logged in a later step.
        """
        if self._pending and self._pending_nodes + len(remote.nodes) > WAITING_MAX:
            limit_reached("gossip.states", WAITING_MAX, "further joins and state exchanges fail")
            raise PeerError("too many member states are waiting")
        self._check_versions(remote.nodes)
        if join:
            reason = self._swim.delegate.refuse_merge(remote.nodes)
            if reason is not None:
                raise PeerError(reason)
        steps = self._steps(remote, ignore_old_events)
        if next(steps, steps) is steps:
            return
        self._pending.append((steps, len(remote.nodes)))
        self._pending_nodes += len(remote.nodes)
        if len(self._pending) == 1:
            self._context.after(PAUSE, self._resume)

    def _resume(self) -> None:
        """Runs one step of the merge that has waited longest."""
        steps, size = self._pending.popleft()
        finished = True  # An unexpected exception also ends this merge, so that it does not hold up the others.
        try:
            finished = next(steps, steps) is steps
        except PeerError as error:
            self._context.warn(LOGGER, f"memberlist: Failed push/pull merge: {error}")
        finally:
            if finished:
                self._pending_nodes -= size
            else:
                self._pending.append((steps, size))
            if self._pending:
                self._context.after(PAUSE, self._resume)

    def _steps(self, remote: PushPull, ignore_old_events: bool) -> Iterator[None]:
        for count, node in enumerate(remote.nodes):
            if count and not count % AT_ONCE:
                yield
            self._merge_node(node)
        if remote.user_state:
            yield from self._swim.delegate.merge_state(remote.user_state, ignore_old_events)

    def _merge_node(self, node: NodeState) -> None:
        swim = self._swim
        if node.state == STATE_ALIVE:
            swim.alive(Alive(node.incarnation, node.name, node.address, node.port, node.meta, node.versions))
        elif node.state == STATE_LEFT:
            swim.dead(Dead(node.incarnation, node.name, node.name))
        else:
            # A peer's dead state counts only as a suspicion: we do not know what it is based on.
            swim.suspect(Suspect(node.incarnation, node.name, swim.me))

    def _check_versions(self, remote: Sequence[NodeState]) -> None:
        # There are many members and few distinct versions, so the versions are checked instead of each member.
        everybody: list[NodeState | SwimNode] = [*remote, *self._swim.order]
        versions = {node.versions for node in everybody}
        alive = {node.versions for node in everybody if node.state == STATE_ALIVE}
        for low, high, current, kind in ((0, 1, 2, "protocol"), (3, 4, 5, "delegate protocol")):
            least = max((_version(numbers, low) for numbers in alive), default=0)
            most = min((_version(numbers, high) for numbers in alive), default=255)
            bad = {numbers for numbers in versions if not least <= _version(numbers, current) <= most}
            for node in everybody if bad else ():
                if node.versions in bad:
                    version = _version(node.versions, current)
                    raise PeerError(f"Node '{node.name}' {kind} version ({version}) is incompatible: [{least}, {most}]")


def _version(versions: bytes, index: int) -> int:
    return versions[index] if index < len(versions) else 0
