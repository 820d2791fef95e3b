"""The built-in Connect CA: the leader creates and rotates roots, and any server signs leaf certificates.

Key generation and signing run in a thread: the event loop only reads and writes the replicated state.
"""

import asyncio
import logging
import math
from collections.abc import Callable, Mapping, Sequence
from types import ModuleType
from typing import Any

import msgspec

from pyconsul.config.ca import CASettings, check_config, normalize_names, read_settings, with_defaults
from pyconsul.errors import RetryError
from pyconsul.model.ca import PROVIDER, CaState, Certificate, Root
from pyconsul.server.backend import ConsensusApi, ReadMode
from pyconsul.server.connect.spiffe import SERVICE, Host, SpiffeId
from pyconsul.server.leadership.retry import Retry
from pyconsul.state.fsm.commands import AuthoritySet, TombstoneReap
from pyconsul.system.clock import Clock, GracePeriod, random_uuid
from pyconsul.system.log import pairs
from pyconsul.system.work_thread import WorkThread

BARRIER = TombstoneReap(0)
"""A log entry that changes nothing, and that servers of every release can read."""

RENEW_AFTER = 0.9
"""The fraction of its lifetime after which a root is rotated."""
CHECK_SECONDS = 3600.0
"""How often the leader checks for roots to rotate or prune."""
DUE_SECONDS = 3000.0
"""How long a root must be due before it is rotated or pruned, because the clock may be wrong after a start."""


class CertificateAuthority:
    """The built-in CA of a primary datacenter, whose roots and configuration are in the replicated state.

    The first root is created at the first request for it: most clusters never need a root, and so save the memory.
    ``config`` is the agent's ``connect.ca_config``, which applies to the first root. If it is not empty, that root is
    created at once.

    A root is rotated when it is about to expire, and when it was created while the clock was wrong.
    """

    def __init__(
        self,
        consensus: ConsensusApi,
        clock: Clock,
        logger: logging.Logger,
        datacenter: str,
        config: Mapping[str, Any],
    ) -> None:
        self._consensus = consensus
        self._clock = clock
        self._logger = logger
        self._datacenter = datacenter
        self._config = normalize_names(config)
        self.eager = bool(config)
        """Whether the first root is created without waiting for a request."""
        self._rotation = GracePeriod[str](clock, DUE_SECONDS)
        self._pruning = GracePeriod[str](clock, DUE_SECONDS)
        self._retired_at: dict[str, float] = {}
        """The monotonic time at which this server retired each root, by ID.

        ``Root.retired`` is by the wall clock, and so may be too early.
        """
        self._changing = asyncio.Lock()

    @property
    def _role(self) -> str:
        return "primary"

    @property
    def _current(self) -> CaState | None:
        return self._consensus.store.ca.current

    async def lead(self) -> None:
        """Creates the first root if ``eager``, and rotates and prunes roots. The leader runs this until cancelled."""

        async def check() -> None:
            if self.eager:
                await self.begin()
            await self._rotate_if_due()
            await self._prune_retired()

        self._reset_grace_periods()
        await Retry(self._logger, "the certificate authority waits").repeat(check, CHECK_SECONDS)

    def _reset_grace_periods(self) -> None:
        """Restarts the grace periods, because what this server saw in an earlier term as the leader does not count."""
        self._rotation.reset()
        self._pruning.reset()

    async def begin(self) -> None:
        async with self._changing:
            if self._current is not None:
                return
            try:
                await self._configure(self._config)
            except RetryError:
                if self._current is None:
                    raise
                return  # Another request has created the root first, perhaps an earlier one that was cancelled.
            self._logger.info(f"initialized {self._role} datacenter CA with provider", extra=pairs(provider=PROVIDER))

    async def _rotate_if_due(self) -> None:
        """Rotates a root that is about to expire, or that was created while the clock was wrong."""
        async with self._changing:
            old = self._current
            if old is not None and self._rotation.overdue([old.roots[0].id] if self._is_due(old) else []):
                await self._configure(old.config, force_rotation=True)
                self._logger.info("the root certificate has been replaced by another one")

    def _is_due(self, ca: CaState) -> bool:
        """Returns whether the active root needs rotation. A root that operators supplied is theirs to rotate."""
        root = ca.roots[0]
        end = root.not_before + RENEW_AFTER * (root.not_after - root.not_before)
        is_given = bool(read_settings(ca.config).root_cert)
        return not is_given and not root.not_before <= self._clock.wall() < end

    async def configure(self, provider: str, config: Mapping[str, Any]) -> None:
        """Replaces the configuration. A change of the key settings creates a new root, cross-signed by the old one.

        Raises CallerError for an invalid configuration, RetryError after a concurrent change.
        """
        check_config(provider, config)
        async with self._changing:
            await self._configure(normalize_names(config))

    async def _configure(self, config: Mapping[str, Any], force_rotation: bool = False) -> None:
        """Stores the configuration, with a new root if there is none or the key settings have changed.

        With ``force_rotation``, the root is replaced even if the key settings are the same.
        """
        settings, old, now = read_settings(config), self._current, self._clock.wall()
        if old is None:
            await self._write(await new_ca(config, now), None)
            return
        roots, trust_domain = list(old.roots), old.trust_domain
        if force_rotation or settings.identity != read_settings(old.config).identity:
            active = roots[0] if roots[0].not_before <= now < roots[0].not_after else None
            new = await in_x509_thread(lambda x509: _new_root(x509, settings, trust_domain, now, active))
            if active is None or new.id != active.id:
                roots = [new, *(retired(root, now) for root in roots if root.id != new.id)]
        await self._write(CaState(old.cluster_id, with_defaults(config), roots), old)

    async def certify(self, name: str, request: str, kind: str = SERVICE, hosts: Sequence[Host] = ()) -> Certificate:
        """Signs a leaf certificate, on any server. Raises CallerError (500) and RetryError.

        Consul's agents forward a renewed leaf to their proxies only if its index has grown. So each leaf takes an index
        of the Raft log, which also grows across leader changes and restored snapshots.
        """
        while (current := self._current) is None:
            await self.begin()
        root, uri = current.roots[0], SpiffeId(kind, self._datacenter, name).uri(current.trust_domain)
        now, seconds = self._clock.wall(), read_settings(current.config).leaf_seconds
        signed: Certificate = await in_x509_thread(lambda x509: x509.certify(root, request, uri, now, seconds, hosts))
        await self._consensus.write(BARRIER)
        await self._consensus.read(ReadMode.DEFAULT)  # A follower waits here until it has applied the barrier.
        store = self._consensus.store
        return msgspec.structs.replace(signed, index=store.state_index)

    async def sign_intermediate(self, request: str) -> str:
        """Signs a secondary datacenter's CSR, and returns the intermediate certificate. Raises CallerError (500)."""
        while (current := self._current) is None:
            await self.begin()
        now, seconds = self._clock.wall(), read_settings(current.config).intermediate_seconds
        root, trust_domain = current.roots[0], current.trust_domain
        signed: str = await in_x509_thread(
            lambda x509: x509.sign_intermediate(root, request, trust_domain, now, seconds)
        )
        return signed

    async def wait_for_new_root(self, root_id: str) -> None:
        """Waits until the active root has an ID other than ``root_id``."""
        while (current := self._current) is None or current.roots[0].id == root_id:
            changed = asyncio.Event()
            handle = self._consensus.store.watches.table("ca", changed.set)
            try:
                await changed.wait()
            finally:
                handle.cancel()

    def _in_use(self, ca: CaState) -> list[Root]:
        """Returns the roots to keep.

        A retired root is kept for two leaf TTLs, after which none of its leaves is used.
        """
        kept_seconds, wall, monotonic = (
            2 * read_settings(ca.config).leaf_seconds,
            self._clock.wall(),
            self._clock.monotonic(),
        )
        unused = self._pruning.overdue(
            root.id
            for root in ca.roots
            if root.retired
            and min(wall - root.retired, monotonic - self._retired_at.get(root.id, -math.inf)) >= kept_seconds
        )
        return [root for root in ca.roots if root.id not in unused]

    async def _prune_retired(self) -> None:
        old = self._current
        if old is None:
            return
        roots = self._in_use(old)
        if len(roots) < len(old.roots):
            await self._write(msgspec.structs.replace(old, roots=roots), old)

    async def _write(self, new: CaState, old: CaState | None) -> None:
        if old is not None and old.roots[0].id != new.roots[0].id:
            self._retired_at[old.roots[0].id] = self._clock.monotonic()
        if not await self._consensus.write(AuthoritySet(new, old.modify_index if old else 0)):
            raise RetryError("the certificate authority was changed by somebody else meanwhile: try again")


async def new_ca(config: Mapping[str, Any], now: float) -> CaState:
    """Returns the state of a new CA, with its first root."""
    settings, cluster_id = read_settings(config), str(config.get("ClusterID") or random_uuid())
    root = await in_x509_thread(lambda x509: _new_root(x509, settings, f"{cluster_id}.consul", now, None))
    return CaState(cluster_id, with_defaults(config), [root])


def _new_root(x509: ModuleType, settings: CASettings, trust_domain: str, now: float, active: Root | None) -> Root:
    if settings.root_cert:
        made = x509.given_root(settings.root_cert, settings.private_key)
    else:
        given = settings.private_key
        key = x509.read_key(given) if given else x509.new_key(settings.key_type, settings.key_bits)
        made = x509.new_root(trust_domain, key, now, settings.root_seconds)
    root: Root = made
    if active is None:
        return root
    return msgspec.structs.replace(root, intermediates=[x509.cross_signed(root, active)])


def retired(root: Root, now: float) -> Root:
    """Returns a copy of the root that is marked as retired. It no longer signs, so its private key is dropped."""
    return msgspec.structs.replace(root, private_key="", retired=root.retired or int(now))


_x509_threads = WorkThread("certificates", 2)
"""The threads for X.509 work. There are two, so that signing goes on while a large key is generated."""


async def in_x509_thread[T](work: Callable[[ModuleType], T]) -> T:
    """Calls ``work`` in a thread with the module ``certificates``, which is too slow to import on the event loop."""

    def run() -> T:
        from pyconsul.server.connect import certificates

        return work(certificates)

    return await _x509_threads.run(run)
