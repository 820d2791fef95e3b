"""Local services over a store in memory, and short ways to make their definitions."""

import errno
import logging
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from unittest import mock

from pyconsul.acl.agent_tokens import AgentTokens
from pyconsul.errors import NoLeaderError
from pyconsul.local.agent_tokens import AgentTokenStore
from pyconsul.local.cluster import CatalogAccess, DirectCatalog
from pyconsul.local.definitions import CheckDefinition
from pyconsul.local.persistence import LocalFiles, hashes_of
from pyconsul.local.services import LocalServices
from pyconsul.local.state import LocalState
from pyconsul.local.sync_plan import SyncPlan
from pyconsul.model.catalog import CONSUL_SERVICE, PASSING, SERF_CHECK_ID, Check, Node, Service
from pyconsul.server.backend import ReadMeta, ReadMode
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.commands import Command, Deregister, Register
from pyconsul.state.store import Store
from pyconsul.storage.files import Files
from pyconsul.system.clock import Clock, SystemClock
from pyconsul.testing.lone_server import LoneMember
from tests.support.seeds import seeded_random

NODE = Node("11111111-2222-3333-4444-555555555555", "here", "10.0.0.1", "dc1", {}, {})


class Replicated:
    """A store that takes commands at once, or has no leader."""

    def __init__(self) -> None:
        self.machine = StateMachine(Store())
        self.leader = True
        self.written: list[Command[bool]] = []
        check = Check("here", SERF_CHECK_ID, "", PASSING)
        self.apply(Register(NODE, Service("here", CONSUL_SERVICE, CONSUL_SERVICE), [check]))
        self.written.clear()

    @property
    def store(self) -> Store:
        return self.machine.store

    def apply(self, command: Command[bool]) -> None:
        self.written.append(command)
        result = self.machine.apply(self.machine.applied_index + 1, command)
        if isinstance(result, Exception):
            raise result

    async def read(self, mode: ReadMode) -> ReadMeta:
        if not self.leader:
            raise NoLeaderError
        return ReadMeta(True, 0, False)

    async def write(self, command: Command[bool]) -> bool:
        if not self.leader:
            raise NoLeaderError
        self.apply(command)
        return True

    def services(self) -> dict[str, Service]:
        return {each.id: each for each in self.store.catalog.services_of_node("here") if each.id != CONSUL_SERVICE}

    def statuses(self) -> dict[str, str]:
        checks = self.store.catalog.checks_of_node("here")
        return {each.check_id: each.status for each in checks if each.check_id != SERF_CHECK_ID}


def service(id_: str = "web", name: str = "web", port: int = 80, tags: list[str] | None = None) -> Service:
    return Service("here", id_, name, tags or [], port=port, meta={})


def ttl(check_id: str = "c", seconds: float = 10.0, service_id: str = "web", **more: object) -> CheckDefinition:
    return CheckDefinition(check_id=check_id, name=check_id, ttl_ns=int(seconds * 1e9), service_id=service_id, **more)  # type: ignore[arg-type]


def state() -> LocalState:
    return LocalState("here", seeded_random(1))


def token_store(configured: AgentTokens, folder: Path | None = None) -> AgentTokenStore:
    store = AgentTokenStore(folder)
    store.configure(configured)
    return store


async def planned(here: LocalState, node: Node = NODE) -> list[Register | Deregister]:
    plan = SyncPlan(here, node)
    await plan.make()
    return plan.commands


class WallClock:
    """The hands are moved by the test; what is monotonic goes on."""

    def __init__(self) -> None:
        self.now = 1_000_000.0
        self.passed = 0.0

    def monotonic(self) -> float:
        return SystemClock().monotonic() + self.passed

    def wall(self) -> float:
        return self.now


class Member(LoneMember):
    """The agent's view of gossip, which the test sets. ``flags`` records the calls of ``set_flag``."""

    def __init__(self, rivals=(), has_name=False, size=1):
        self.claimed_by, self.has_name, self.size, self.flags = rivals, has_name, size, []

    def count(self):
        return self.size

    def rivals(self):
        return self.claimed_by

    async def holds_name(self):
        return self.has_name

    def set_flag(self, name, is_set):
        self.flags.append(is_set)


def local(
    replicated: Replicated, files: LocalFiles | None = None, clock: Clock | None = None, scripts: bool = False, *,
    member: Member | None = None, access: CatalogAccess | None = None,
) -> LocalServices:  # fmt: skip
    return LocalServices(
        state(), access or DirectCatalog(replicated), member or Member(), lambda: NODE, clock or SystemClock(),
        seeded_random(1), logging.getLogger("agent"), files, scripts,
    )  # fmt: skip


@contextmanager
def full_disk() -> Iterator[None]:
    with mock.patch.object(Files, "write", side_effect=OSError(errno.ENOSPC, "No space left on device")):
        yield


def passing(check_id: str, service_id: str) -> CheckDefinition:
    return ttl(check_id, 1e6, service_id, status=PASSING)


class AgentOnDisk:
    """Can be restarted. ``register`` adds a healthy service, whose check has an ID of its own."""

    here: LocalServices

    def __init__(self, folder: Path) -> None:
        self.folder, self.catalog, self.clock = folder, Replicated(), WallClock()

    async def start(
        self, services: Sequence[tuple[Service, list[CheckDefinition]]] = (), checks: Sequence[CheckDefinition] = ()
    ) -> set[str]:
        self.here = local(self.catalog, LocalFiles(self.folder), self.clock)
        await self.here.load()
        await self.here.configure(services, checks)
        assert await self.here.sync.sync_full() and await self.here.sync.sync_full()
        return self.healthy()

    async def register(self, id_: str) -> set[str]:
        await self.here.register_service(service(id_, id_), [passing(f"of-{id_}", id_)])
        return self.healthy()

    def healthy(self) -> set[str]:
        checks = self.catalog.store.catalog.checks_of_node("here")
        failing = {each.service_id for each in checks if each.status != PASSING}
        return set() if "" in failing else self.catalog.services().keys() - failing

    def file(self, folder: str, id_: str) -> Path:
        return self.folder / folder / f"{hashes_of(id_)[0]}.json"
