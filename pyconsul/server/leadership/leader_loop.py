"""The leader loop: reconciles gossip members with the catalog and the Raft configuration, and runs autopilot."""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Iterable, Sequence

from pyconsul.errors import InvariantError, PyconsulError, RetryError
from pyconsul.gossip.member import ALIVE, FAILED, LEFT
from pyconsul.model.autopilot import DEFAULTS
from pyconsul.model.catalog import CRITICAL
from pyconsul.model.server_health import Problem
from pyconsul.raft.config import AddNonVoter, AddVoter, RemoveServer
from pyconsul.server.config import ServerConfig
from pyconsul.server.leadership.autopilot_runner import (
    FIRST_UPDATE_SECONDS,
    NEWCOMER_UPDATE_SECONDS,
    UNKNOWN_GRACE_SECONDS,
    AutopilotRunner,
)
from pyconsul.server.leadership.lost_members import PAUSE_SECONDS, find_lost
from pyconsul.server.leadership.reconcile import (
    Action,
    AddServer,
    DropServer,
    MemberView,
    failed_actions,
    gone_actions,
    holder_of,
    member_actions,
    raft_only_actions,
    reaped_actions,
)
from pyconsul.server.membership import Membership
from pyconsul.server.replication.raft_loop import RaftLoop
from pyconsul.server.tags import ServerInfo
from pyconsul.state.fsm.commands import AutopilotConfigSet, Command, Deregister, Register
from pyconsul.system.clock import Clock
from pyconsul.system.log import pairs
from pyconsul.system.retry import RetryPolicy
from pyconsul.system.time_slices import in_steps

RECONCILE_SECONDS = 60.0
NODE_CONFLICT = (
    "two living members are one node for the catalog, which keeps the first: give the other one another name, and "
    "delete the file node-id in its data directory if that was copied"
)
RETRY = RetryPolicy(0.2)
"""The delay before a postponed action is retried."""

FAILED_GRACE_SECONDS = 10.0
"""How long a new leader waits before it marks members critical that had failed before its election.

After an outage, such members are often back, and gossip is about to hear of it. If they were marked critical, healthy
hosts would lose their sessions and locks.
"""


class LeaderLoop:
    """The loop that reconciles gossip members and runs autopilot, during one term of leadership.

    Create it when this server becomes the leader, and cancel ``run`` when leadership ends.

    - ``may_join`` returns whether a server may be added to the Raft configuration now.
    - ``format_of`` returns the data format of a server in the Raft configuration, given its ID.
    - ``problems`` returns the problems of the sick servers, by server ID.
    - ``since`` is the monotonic time at which this server became the leader; None means now.
    """

    def __init__(
        self,
        config: ServerConfig,
        raft: RaftLoop,
        clock: Clock,
        logger: logging.Logger,
        membership: Callable[[], Membership | None],
        write: Callable[[Command[bool]], Awaitable[bool]],
        may_join: Callable[[ServerInfo], bool],
        format_of: Callable[[str], int],
        problems: Callable[[], dict[str, list[Problem]]],
        since: float | None = None,
    ) -> None:
        self.autopilot = AutopilotRunner(
            raft, clock, logger.getChild("autopilot"), membership, format_of, problems
        )  # fmt: skip
        self._config = config
        self._raft = raft
        self._clock = clock
        self._logger = logger
        self._membership = membership
        self._write = write
        self._may_join = may_join
        self._wanted = asyncio.Event()
        self._changed: dict[str, None] = {}
        self._lost: set[str] = set()
        self._full_reconcile_at = 0.0
        self.since = clock.monotonic() if since is None else since
        self._gone_from = self.since + UNKNOWN_GRACE_SECONDS
        self._failed_from = self.since + FAILED_GRACE_SECONDS

    def reconcile_soon(self, names: Iterable[str] | None = None) -> None:
        """Schedules the reconciliation of the named members, which changed or disappeared. None means all members."""
        if names is None:
            self._full_reconcile_at = 0.0
        else:
            self._changed.update(dict.fromkeys(names))
        self._wanted.set()

    async def run(self) -> None:
        await self._init_autopilot()
        membership = self._membership()
        if membership is not None:
            membership.leader_elected(self._config.node_name)
        update_at = self._clock.monotonic() + FIRST_UPDATE_SECONDS
        while True:
            now = self._clock.monotonic()
            if self._wanted.is_set() or now >= self._full_reconcile_at:
                self._wanted.clear()
                await self._init_autopilot()
                await self._reconcile()
                update_at = min(update_at, now + NEWCOMER_UPDATE_SECONDS)
            if now >= update_at:
                update_at = now + await self.autopilot.update()
            pause = max(0.0, min(update_at, self._full_reconcile_at) - self._clock.monotonic())
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(pause):
                    await self._wanted.wait()

    async def fail_lost_members(self) -> None:
        """Finds the members that have not returned since this server's restart, for ``run`` to mark them as failed.

        Run this concurrently with ``run``. The writes are left to ``run``, so that the write for a member's failure
        cannot overtake the write for its return. The search is in lost_members.py.
        """
        while True:  # a single server may lead before its gossip starts
            if (membership := self._membership()) is not None and membership.pool.running:
                break
            await asyncio.sleep(PAUSE_SECONDS)
        if lost := await find_lost(membership.pool, lambda: self._raft.machine.store, self._clock):
            self._lost = set(lost)
            self.reconcile_soon(lost)

    async def _init_autopilot(self) -> None:
        """Writes autopilot's initial configuration, unless there is one. A failure is retried."""
        if self._raft.machine.store.autopilot.config is None:
            await self._act(AutopilotConfigSet({**DEFAULTS, **self._config.autopilot}, 0), "")

    async def members_reaped(self, members: Sequence[MemberView]) -> None:
        """Removes members that Serf has reaped from the catalog and the Raft configuration."""
        core, store, membership = self._raft.core, self._raft.machine.store, self._membership()
        for member in members:
            holder = None if membership is None else holder_of(member, store, membership.view)
            if holder is None:
                actions = reaped_actions(member, store, core.configuration, core.id)
            else:
                actions = raft_only_actions(member, holder, store, core.configuration, core.id)
            for action in actions:
                await self._act(action, "")

    async def _reconcile(self) -> None:
        """Reconciles the members that have changed. Once a minute, reconciles all, including those that disappeared."""
        now = self._clock.monotonic()
        is_full = now >= self._full_reconcile_at
        settled = now >= self._failed_from
        if is_full:
            self._full_reconcile_at = now + RECONCILE_SECONDS if settled else self._failed_from
        changed, self._changed = self._changed, {}
        membership = self._membership()
        if membership is None:
            return
        for name in changed:
            if name in self._lost and membership.view(name) is None:
                for action in failed_actions(name, self._raft.machine.store):
                    await self._act(action, name)
        if not is_full:
            await self._reconcile_members(
                (view for view in map(membership.view, changed) if view is not None), membership.view
            )
            return
        known = await self._reconcile_members(
            (view for view in membership.views() if settled or view.status != FAILED or view.name in changed),
            membership.view,
        )
        if now >= self._gone_from:
            for action in gone_actions(known, self._raft.machine.store, self._raft.core.id):
                await self._act(action, "")

    async def _reconcile_members(
        self, members: Iterable[MemberView], view: Callable[[str], MemberView | None]
    ) -> set[str]:
        """Updates catalog and Raft configuration for these members. Returns their names."""
        core = self._raft.core
        names: set[str] = set()
        async for member in in_steps(members):
            names.add(member.name)
            store = self._raft.machine.store
            holder = holder_of(member, store, view)
            if holder is not None:
                if member.status == ALIVE:
                    self._logger.error(NODE_CONFLICT, extra=pairs(member=member.name, other=holder.name, id=holder.id))
                    # The host was renamed, and its old member will be gone in a moment: check again in the next round.
                    if member.host == holder.host:
                        self._changed[member.name] = None
                elif member.status == LEFT:
                    for action in raft_only_actions(member, holder, store, core.configuration, core.id):
                        await self._act(action, member.name)
                continue
            actions = member_actions(member, store, core.configuration, core.id, self._config.datacenter)
            changes_raft = any(isinstance(action, AddServer) for action in actions)
            if changes_raft and member.server is not None and not self._may_join(member.server):
                # A server that may not join does not displace the former server at its address either.
                actions = [action for action in actions if not isinstance(action, AddServer | DropServer)]
            for action in actions:
                await self._act(action, member.name)
        return names

    async def _act(self, action: Action | AutopilotConfigSet, member: str) -> None:
        try:
            if isinstance(action, AddServer):
                server = action.server
                self._logger.info("adding server to raft", extra=pairs(id=server.id, address=server.address))
                change = AddVoter(server.id, server.address) if server.voter else AddNonVoter(server.id, server.address)
                self._raft.propose_configuration(change)
            elif isinstance(action, DropServer):
                self._logger.info("removing server from raft", extra=pairs(id=action.id))
                self._raft.propose_configuration(RemoveServer(action.id))
            else:
                self._log_catalog_change(action, member)
                await self._write(action)
        except RetryError as error:
            # Raft allows one configuration change at a time, and a leader may be deposed at any moment. The next round
            # of reconciliation finds what is still to be done.
            self._logger.debug("reconciliation postponed", extra=pairs(action=type(action).__name__, error=error))
            names = [member] if member else None
            asyncio.get_running_loop().call_later(RETRY.delay(), self.reconcile_soon, names)
        except InvariantError:
            raise
        except PyconsulError as error:  # The action was rejected, and a retry would fail the same way.
            self._logger.error("failed to reconcile member", extra=pairs(member=member, error=error))

    def _log_catalog_change(self, action: Register | Deregister | AutopilotConfigSet, member: str) -> None:
        """Logs a change of the catalog in Consul's words, which operators search for.

        ``member`` is the member's name, or empty if gossip no longer knows the member.
        """
        if isinstance(action, Deregister):
            reason = "left" if member else "reaped"
            self._logger.info("deregistering member", extra=pairs(member=action.node, reason=reason))
        elif isinstance(action, Register):
            has_failed = any(check.status == CRITICAL for check in action.checks)
            text = "member failed, marking health critical" if has_failed else "member joined, marking health alive"
            self._logger.info(text, extra=pairs(member=member))
