"""The CA of a secondary datacenter: it signs with an intermediate certificate from the primary's root."""

import logging
from collections.abc import Callable, Mapping
from types import ModuleType
from typing import Any

from pyconsul.config.ca import CASettings, read_settings, with_defaults
from pyconsul.errors import DecodeError
from pyconsul.model.ca import ROOT, CaState, Root
from pyconsul.server.backend import ConsensusApi
from pyconsul.server.connect.ca import CertificateAuthority, in_x509_thread, retired
from pyconsul.server.secondary.primary import Primary
from pyconsul.server.secondary.replicator import Replicator
from pyconsul.system.clock import Clock

RENEW_AFTER = 0.5
"""The fraction of its lifetime after which the intermediate certificate is renewed."""


class SecondaryCa(CertificateAuthority):
    """The certificate authority of a datacenter that is configured as a secondary.

    The roots and the trust domain are the primary's; the TTLs and the key type are this datacenter's own. ``follows``
    returns whether ``primary_datacenter`` is in force. While it is not, this class acts as a primary's CA.
    """

    def __init__(
        self,
        consensus: ConsensusApi,
        clock: Clock,
        logger: logging.Logger,
        datacenter: str,
        config: Mapping[str, Any],
        primary: Primary,
        follows: Callable[[], bool] = lambda: True,
    ) -> None:
        super().__init__(consensus, clock, logger, datacenter, config)
        self._primary = primary
        self._follows = follows

    @property
    def _role(self) -> str:
        return "secondary" if self._follows() else super()._role

    async def lead(self) -> None:
        """Replicates the primary's roots until it is cancelled.

        Each round, which is at least every few minutes, also renews the intermediate certificate if that is due.
        """
        if self._follows():
            self._reset_grace_periods()
            await Replicator("CA root", self._follow, self._clock, self._logger, self._primary.pause).run()
        else:
            await super().lead()

    async def _follow(self, last: int) -> int:
        if self.eager:
            await self.begin()
        elif self._current is None:
            await self.wait_for_new_root("")  # Waits until the first request initializes the CA.
        index: int = (await self._primary.follow("ConnectCA.Roots", last))["Index"]
        async with self._changing:
            if (current := self._current) is not None:
                await self._configure(current.config)
        return index

    async def _configure(self, config: Mapping[str, Any], force_rotation: bool = False) -> None:
        if not self._follows():
            await super()._configure(config, force_rotation)
            return
        settings, old, now = read_settings(config), self._current, self._clock.wall()
        cluster_id, theirs = _read_roots(await self._primary.call("ConnectCA.Roots"))
        known = {root.id for root in theirs}
        before = [retired(root, now) for root in (self._in_use(old) if old else ()) if root.id not in known]
        active = None if old is None or force_rotation else await self._still_valid(old, settings, theirs[0].id)
        if active is None:
            active = await self._with_new_intermediate(theirs[0], settings, f"{cluster_id}.consul")
            self._logger.info("received new intermediate certificate from primary datacenter")
        new = CaState(
            cluster_id, with_defaults(config), [active, *(retired(root, now) for root in theirs[1:]), *before]
        )
        if old is None or _content(new) != _content(old):
            await self._write(new, old)

    async def _still_valid(self, old: CaState, settings: CASettings, root_id: str) -> Root | None:
        """Returns the active root with its intermediate certificate, or None if a new intermediate is needed."""
        root = old.roots[0]
        same_key = settings.identity == read_settings(old.config).identity
        if root.id != root_id or not root.signer or not same_key:
            return None
        begin, end = await in_x509_thread(lambda x509: x509.lifetime(root.signer))
        return root if begin <= self._clock.wall() < begin + RENEW_AFTER * (end - begin) else None

    async def _with_new_intermediate(self, root: Root, settings: CASettings, trust_domain: str) -> Root:
        def make_csr(x509: ModuleType) -> tuple[Any, str]:
            key = x509.new_key(settings.key_type, settings.key_bits)
            return key, x509.intermediate_csr(trust_domain, self._datacenter, key)

        key, request = await in_x509_thread(make_csr)
        signed = await self._primary.call("ConnectCA.SignIntermediate", CSR=request)
        found: Root = await in_x509_thread(lambda x509: x509.with_intermediate(root, signed, key))
        return found


def _read_roots(found: Any) -> tuple[str, list[Root]]:
    """Decodes the primary's reply into the cluster ID (the trust domain without ``.consul``) and the roots.

    The active root comes first. Raises DecodeError if there is no active root, or a root is malformed.
    """
    records = sorted(found["Roots"] or [], key=lambda record: not record.get("Active"))
    if not records or not records[0].get("Active"):
        raise DecodeError("the primary datacenter has no root certificate yet")
    return found["TrustDomain"].removesuffix(".consul"), list(map(ROOT.from_msgpack, records))


def _content(ca: CaState) -> Any:
    """Returns the fields of a CA state that are compared to decide whether a new state must be written."""
    roots = [(root.id, root.signer, bool(root.retired)) for root in ca.roots]
    return ca.cluster_id, ca.config, roots
