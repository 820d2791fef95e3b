"""Orders the writes of one sync, because watchers see the catalog after each write.

No failing instance should pass for a moment, and no healthy service should be empty for a moment. For this, the removal
of an instance waits for its successor: a healthy instance of the same service that the sync writes.

This module does no IO. See "The order of writes" in docs/design/agent-services.md.
"""

from collections import defaultdict
from collections.abc import Iterator, Set
from enum import IntEnum
from typing import NamedTuple

from pyconsul.local.catalog_diff import mark_synced, subject_of
from pyconsul.local.state import LocalState
from pyconsul.local.sync_status import Subject
from pyconsul.model.catalog import CRITICAL, PASSING, Check, Node, severity
from pyconsul.state.fsm.commands import Deregister, Register
from pyconsul.system.time_slices import in_steps

CHECKS_PER_WRITE, OUTPUT_PER_WRITE = 256, 256 << 10
WRITES_PER_PLAN_MIN, PLAN_SHARE_MIN = 16, 0.05


class NameChange(IntEnum):
    """How an instance's service name compares with the one that the catalog lists for its ID."""

    NEW = 0
    NONE = 1
    RENAMED = 2


class Rank(NamedTuple):
    """The sort key that lets a sync write healthy service instances first.

    Among equally healthy instances, new ones come first, and those whose service name changes come last.
    """

    severity: int
    """The severity of the instance's worst check. 0 is passing."""
    naming: NameChange


class Place(NamedTuple):
    """The main sort key for the writes of a service instance within a sync. ``Rank`` breaks ties."""

    turn: int
    """The instance's position in the round robin under a rate limit. It is 0 without a rate limit."""
    waits: bool
    """Whether the instance's order among the registrations matters. If so, it follows those whose order does not."""
    yields_to_successors: bool
    """Whether ``waits`` is set and no removal waits for this instance, so that successors of removed ones go first."""


class Turns:
    """What successive sync plans remember after a rate limit error, so that service instances are written in turn."""

    def __init__(self) -> None:
        self.written: dict[str, None] = {}
        """The IDs of the instances that were written, the latest last."""
        self.released: set[str] = set()
        """The IDs of removed instances whose replacement was written, so that their removal need not wait."""


class SyncPlan:
    """The ordered catalog writes for the changes that are pending when ``make`` runs.

    The local state must not change during that call.
    """

    def __init__(self, state: LocalState, node: Node, turns: Turns | None = None) -> None:
        self.commands: list[Register | Deregister] = []
        self.writes_min = 0
        """How many commands are sent before a new plan may replace this one and let later changes overtake. This
        minimum keeps the cost of planning linear, and lets no write starve. An outdated command ends the plan sooner.
        """
        self._state = state
        self._node = node
        self._turns = turns
        self._changed: defaultdict[str, list[Check]] = defaultdict(list)
        """The checks to write, by service ID."""
        self._removed: defaultdict[str, list[Deregister]] = defaultdict(list)
        """The checks to remove, by the ID of their service in the catalog, in lower case."""
        self._replaced: dict[str, list[str]] = {}
        """The IDs of removed instances, by the ID of the healthy instance that replaces them."""
        self._written: set[Subject] = set()
        self._deleted: set[Subject] = set()
        """The services and checks that this plan has successfully written and deleted, with IDs in lower case."""

    async def make(self) -> None:
        """Fills ``commands`` with the writes for all pending changes, in the order in which they must be sent."""
        state, commands = self._state, self.commands
        await self._group_changes()
        of_node = sorted(self._changed.pop("", ()), key=severity, reverse=True)
        # The node goes first: if the catalog refuses it, the services and checks there belong to another agent.
        if state.dirty_node:
            commands.append(Register(self._node))
        commands += [self._alone(check) for check in of_node if check.status != PASSING]
        changed = (state.dirty_services | self._changed.keys()) - state.withheld
        ranks = {each: self._rank(each) async for each in in_steps(sorted(changed))}
        ranked = [*sorted(ranks, key=ranks.__getitem__), *sorted(state.removed_services)]
        added = {state.services[each].service.lower() for each in state.dirty_services}
        # Under a rate limit, registrations may take minutes. So a removal waits only for one healthy instance.
        if self._turns is not None:
            added = await self._without_healthy_instance(added, changed)
        waits = {each: self._waits_for(added, each) async for each in in_steps(ranked)}
        successors = await self._find_successors(ranks)
        for removed, successor in successors.items():
            self._replaced.setdefault(successor, []).append(removed)
        turn_of = self._order_of_turns(successors, waits)
        places = {
            each: Place(turn_of.get(each, 0), waits[each], waits[each] and each not in self._replaced)
            async for each in in_steps(ranked)
        }
        ranked.sort(key=lambda each: places[successors.get(each) or each])
        async for service_id in in_steps(self._former_owners_first(ranked)):
            commands += self._of_service(service_id)
            if service_id in ranks and not waits[service_id]:
                self.writes_min = len(commands)
        commands += [self._alone(check) for check in of_node if check.status == PASSING]
        commands += [command for rest in self._removed.values() for command in rest]
        self.writes_min += max(WRITES_PER_PLAN_MIN, int(PLAN_SHARE_MIN * len(commands)))

    def is_outdated(self, command: Register | Deregister) -> bool:
        """Returns whether a later registration or deregistration contradicts the command, so a new plan is needed."""
        state = self._state
        if isinstance(command, Deregister):
            return command.service_id in state.services if command.service_id else command.check_id in state.checks
        is_replaced = command.service is not None and state.services.get(command.service.id) != command.service
        return is_replaced or any(check.check_id not in state.checks for check in command.checks)

    def skip(self, command: Register | Deregister) -> bool:
        """Returns whether a command is a removal that must not or need not be sent, and if so, marks it as synced.

        That is the case if this plan has written the same ID in different letter case, which shares the catalog's row,
        or if a check was already removed with its service.
        """
        if isinstance(command, Register):
            return False
        kind, id_ = subject_of(command)
        if (kind, id_.lower()) not in self._written:
            if kind != "check" or ("service", self._listed_owner(id_).lower()) not in self._deleted:
                return False
            self.accepted(command)
        mark_synced(self._state, command, self._node)
        return True

    def accepted(self, command: Register | Deregister) -> None:
        """Records that the catalog has applied the command."""
        state = self._state
        kind, id_ = subject_of(command)
        if isinstance(command, Deregister):
            self._deleted.add((kind, id_.lower()))
            (state.listed_checks if kind == "check" else state.listed_services).pop(id_.lower(), None)
            return
        if self._turns is not None and kind != "node":
            service_id = id_ if command.service is not None else command.checks[0].service_id
            self._turns.written[service_id] = self._turns.written.pop(service_id, None)
            self._turns.released.discard(service_id)
            self._turns.released.update(self._replaced.get(service_id, ()))
        if command.service is not None:
            self._written.add((kind, id_.lower()))
            state.listed_services[id_.lower()] = command.service
        for check in command.checks:
            self._written.add(("check", check.check_id.lower()))
            state.listed_checks[check.check_id.lower()] = check

    async def _group_changes(self) -> None:
        """Groups the changed and the removed checks by their service.

        IDs that differ only in case share a row in the catalog. If one is removed, the others are marked as changed, so
        that the row is written again before the removal is due.
        """
        state = self._state
        async for service_id in in_steps(sorted(state.removed_services)):
            state.dirty_services.update(state.service_spellings.of(service_id))
        async for check_id in in_steps(sorted(state.removed_checks)):
            state.dirty_checks.update(others := state.check_spellings.of(check_id))
            owner = "" if others else self._listed_owner(check_id)
            self._removed[owner.lower()].append(Deregister(state.node, check_id=check_id))
            for service_id in state.service_spellings.of(owner):
                self._changed.setdefault(service_id, [])
        async for check_id in in_steps(sorted(state.dirty_checks)):
            record = state.checks[check_id].record
            self._changed[record.service_id].append(record)

    def _rank(self, service_id: str) -> Rank:
        state = self._state
        worst = max((severity(check.record) for check in state.checks_of(service_id)), default=0)
        listed = state.listed_services.get(service_id.lower())
        if listed is None:
            return Rank(worst, NameChange.NEW)
        is_renamed = listed.service != state.services[service_id].service
        return Rank(worst, NameChange.RENAMED if is_renamed else NameChange.NONE)

    def _waits_for(self, added_names: set[str], service_id: str) -> bool:
        """Returns whether this instance's writes must be ordered relative to the registrations of ``added_names``."""
        state = self._state
        if (service := state.services.get(service_id)) is not None:
            return service_id in state.dirty_services or service.service.lower() in added_names
        listed = state.listed_services.get(service_id.lower())
        return listed is None or listed.service.lower() in added_names or bool(state.service_spellings.of(service_id))

    async def _without_healthy_instance(self, names: set[str], changed: Set[str]) -> set[str]:
        """Returns those of the service names that have no healthy local instance apart from the ``changed`` ones."""
        state, left = self._state, set(names)
        async for each in in_steps(state.services.keys() - changed - state.withheld if left else ()):
            if (name := state.services[each].service.lower()) in left and not self._rank(each).severity:
                left.remove(name)
        return left

    async def _find_successors(self, ranks: dict[str, Rank]) -> dict[str, str]:
        """Maps removed instances to successors: healthy instances of the same service that are written first.

        A removal waits only for its successor. Each removed instance gets its own, so that the service never has fewer
        instances than both before and after the sync. If successors run out, the remaining removals share the first
        one.
        """
        state, released = self._state, () if self._turns is None else self._turns.released
        leaving: defaultdict[str, list[str]] = defaultdict(list)
        async for each in in_steps(sorted(state.removed_services.difference(released))):
            if not state.service_spellings.of(each) and (listed := state.listed_services.get(each.lower())):
                leaving[listed.service.lower()].append(each)
        healthy: defaultdict[str, list[str]] = defaultdict(list)
        async for each in in_steps(sorted(ranks, key=ranks.__getitem__) if leaving else ()):
            rank, name = ranks[each], state.services[each].service.lower()
            if not rank.severity and rank.naming != NameChange.RENAMED and name in leaving:
                healthy[name].append(each)
        return {
            removed: ids[number if number < len(ids) else 0]
            for name, ids in healthy.items()
            for number, removed in enumerate(leaving[name])
        }

    def _order_of_turns(self, successors: dict[str, str], waits: dict[str, bool]) -> dict[str, int]:
        """Returns the positions of service instances under a rate limit, where the most recently written goes last.

        Removals come first, with the check results that they wait for. Each removal happens once, so removals cannot
        starve other writes.
        """
        if self._turns is None:
            return {}
        state, released = self._state, self._turns.released
        first = [each for each in state.removed_services if each in released or not waits[each]]
        first += [each for each in successors.values() if each not in state.dirty_services]
        return {each: turn for turn, each in enumerate(self._turns.written, 1)} | dict.fromkeys(first, -1)

    def _former_owners_first(self, service_ids: list[str]) -> Iterator[str]:
        """Yields the service IDs in order, but an instance that loses a critical check before the one that gains it.

        Otherwise the former instance would pass from the moment its check moves until it is written or removed.
        """
        state, left = self._state, set(service_ids)
        stack = [(each, False) for each in reversed(service_ids)]
        while stack:
            service_id, is_due = stack.pop()
            if is_due:
                yield service_id
            elif service_id in left:
                left.remove(service_id)
                stack.append((service_id, True))
                for check in self._changed.get(service_id, ()):
                    listed = state.listed_checks.get(check.check_id.lower())
                    if listed is not None and listed.status == CRITICAL:
                        owners = state.service_spellings.of(listed.service_id) or (listed.service_id,)
                        stack += [(each, False) for each in owners]

    def _of_service(self, service_id: str) -> Iterator[Register | Deregister]:
        state = self._state
        service = state.services.get(service_id)
        if service is None:
            yield Deregister(state.node, service_id=service_id)
            return
        changed = sorted(self._changed[service_id], key=severity, reverse=True)
        together = [check for check in changed if not state.checks[check.check_id].definition.secret]
        if together or service_id in state.dirty_services:
            together = list({check.check_id: check for check in (*self._failing(service_id), *together)}.values())
            yield from (Register(self._node, service, part, skip_node_update=True) for part in _parts(together))
        yield from (self._alone(check) for check in changed if state.checks[check.check_id].definition.secret)
        yield from self._removed.pop(service_id.lower(), ())

    def _failing(self, service_id: str) -> list[Check]:
        """Returns a service's worst failing check for each ACL token that its checks use.

        The plan puts these checks into the service's first write, even unchanged, because the catalog may lack them.
        """
        failing = [check for check in self._state.checks_of(service_id) if check.record.status != PASSING]
        failing.sort(key=lambda check: (severity(check.record), check.record.check_id in self._state.dirty_checks))
        return list({check.definition.secret: check.record for check in failing}.values())

    def _alone(self, check: Check) -> Register:
        return Register(self._node, None, [check], skip_node_update=True)

    def _listed_owner(self, check_id: str) -> str:
        listed = self._state.listed_checks.get(check_id.lower())
        return "" if listed is None else listed.service_id


def _parts(checks: list[Check]) -> Iterator[list[Check]]:
    """Splits checks into batches that each fit one write. Yields one empty batch if there are no checks."""
    begin = size = 0
    for end, check in enumerate(checks):
        if end - begin == CHECKS_PER_WRITE or size >= OUTPUT_PER_WRITE:
            yield checks[begin:end]
            begin, size = end, 0
        size += len(check.output)
    yield checks[begin:]
