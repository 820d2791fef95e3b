"""Certificates of this agent's services. The private keys are created here and never leave the agent.

A certificate is requested when somebody first asks for it. From then on it is renewed before it expires, and when
another root becomes active.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable

import msgspec

from pyconsul.errors import PyconsulError
from pyconsul.model.authority import Certificate
from pyconsul.server.authority import AuthorityApi, computed
from pyconsul.state.watch import Handle, Wake, Watches
from pyconsul.system.clock import Clock, Random
from pyconsul.system.log import pairs

RENEW_FROM, RENEW_UNTIL = 0.6, 0.9
"""The part of its lifetime after which a certificate is renewed, chosen at random between these."""
AGAIN_SECONDS = 30.0
LOOK_SECONDS = 60.0
ANOTHER_SECONDS = 1.0
"""For all servers to hear of another root."""
CLOCKS_SECONDS = 3600.0
"""By so much clocks may differ."""
UNUSED_SECONDS = 72 * 3600.0
"""A certificate that nobody has asked for this long is not renewed."""


class HeldCertificate(msgspec.Struct, frozen=True):
    """``index`` grows with every renewal."""

    certificate: Certificate
    private_key: str
    index: int


class ServiceCertificates:
    """The certificates that this agent holds, by name of service."""

    def __init__(
        self, authority: Callable[[], AuthorityApi], clock: Clock, random: Random, logger: logging.Logger
    ) -> None:
        self._authority = authority
        self._clock = clock
        self._random = random
        self._logger = logger
        self._held: dict[str, HeldCertificate] = {}
        self._asked: dict[str, float] = {}
        self._first: dict[str, asyncio.Task[None]] = {}
        self._renewing: dict[str, asyncio.Task[None]] = {}
        self._watches = Watches()
        self.secrets: dict[str, str] = {}
        """Secrets of the tokens that asked last, by service: a server wants to see them with each request for another
        certificate."""

    def get(self, service: str) -> HeldCertificate | None:
        """None if there is no valid one: ``obtain`` it."""
        held = self._held.get(service)
        if held is None or held.certificate.not_after <= self._clock.wall():
            return None
        self._asked[service] = self._clock.monotonic()
        return held

    async def obtain(self, service: str) -> HeldCertificate:
        """Requests a certificate. Raises PyconsulError."""
        task = self._first.get(service)
        if task is None:
            task = self._first[service] = asyncio.get_running_loop().create_task(self._issue(service))
            task.add_done_callback(lambda _: self._first.pop(service))
        await asyncio.shield(task)  # others may wait for the same one
        self._asked[service] = self._clock.monotonic()
        if service not in self._renewing:
            self._renewing[service] = asyncio.get_running_loop().create_task(self._renew(service))
        return self._held[service]

    def watch(self, service: str, wake: Wake) -> Handle:
        """Calls ``wake`` once, when the certificate has been renewed."""
        return self._watches.table(service, wake)

    async def stop(self) -> None:
        tasks = [*self._first.values(), *self._renewing.values()]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    async def _issue(self, service: str) -> None:
        private_key, request = await computed(lambda x509: x509.new_request())
        certificate = await self._authority().certify(service, request)
        old = self._held.get(service)
        index = max(certificate.index, old.index + 1 if old is not None else 0)
        self._held[service] = HeldCertificate(certificate, private_key, index)
        self._watches.touch("table", service)
        self._watches.fire()

    async def _renew(self, service: str) -> None:
        while True:
            await until_due(self._authority(), self._held[service].certificate, self._clock, self._random)
            if self._clock.monotonic() - self._asked[service] > UNUSED_SECONDS:
                del self._held[service], self._asked[service], self._renewing[service]
                return
            try:
                await self._issue(service)
            except PyconsulError as error:
                self._logger.warning("cannot renew a certificate", extra=pairs(service=service, error=error))
                await asyncio.sleep(AGAIN_SECONDS)


async def until_due(authority: AuthorityApi, certificate: Certificate, clock: Clock, random: Random) -> None:
    """Returns when it is time to renew a certificate, after some seconds at least.

    One that begins much later than now comes from a wrong clock, here or at the leader. It is renewed hourly.
    """
    lifetime = certificate.not_after - certificate.not_before
    due = certificate.not_before + lifetime * random.uniform(RENEW_FROM, RENEW_UNTIL)
    begins = certificate.not_before - CLOCKS_SECONDS
    another = asyncio.ensure_future(authority.another_root(certificate.root_id))
    try:
        await asyncio.wait([another], timeout=AGAIN_SECONDS if begins <= clock.wall() else CLOCKS_SECONDS)
        # Clocks may be set, and hosts suspended.
        while not another.done() and begins <= (now := clock.wall()) < due:
            await asyncio.wait([another], timeout=min(due - now, LOOK_SECONDS))
        if another.done():
            another.result()
            await asyncio.sleep(ANOTHER_SECONDS)
    finally:
        another.cancel()
