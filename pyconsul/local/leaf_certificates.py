"""Leaf certificates of this agent's services. The private keys are created here, and are not sent to the CA.

A certificate is issued on first use. From then on it is renewed before it expires, and after a root rotation, until it
has not been requested for ``UNUSED_SECONDS``. If the servers refuse its token, the renewal waits until the certificate
is requested again.
"""

import asyncio
import logging
from functools import partial

import msgspec

from pyconsul.errors import CallerError, PyconsulError
from pyconsul.model.ca import Certificate
from pyconsul.server.backend import CaApi
from pyconsul.server.connect.ca import in_x509_thread
from pyconsul.state.watch import Handle, Wake, Watches
from pyconsul.system.clock import Clock, Random
from pyconsul.system.failures import reported_as
from pyconsul.system.log import pairs
from pyconsul.system.retry import RetryPolicy
from pyconsul.system.tasks import Tasks

RENEW_FROM, RENEW_UNTIL = 0.6, 0.9
"""The part of its lifetime after which a certificate is renewed, chosen at random between these."""
RETRY = RetryPolicy(30.0)
RENEWAL_INTERVAL_SECONDS_MIN = 30.0
POLL_SECONDS = 60.0
ROTATION_DELAY_SECONDS = 1.0
"""The delay after a root rotation, so that all servers learn of it."""
CLOCK_SKEW_SECONDS = 3600.0
"""How far in the future a certificate's validity may begin before a clock is assumed to be wrong."""
UNUSED_SECONDS = 72 * 3600.0
"""A certificate that was not requested for this long is not renewed."""
CERTIFICATES_MAX = 4096
"""The most certificates in the cache. Beyond this number, the least recently requested one is dropped."""


class LeafCertificate(msgspec.Struct, frozen=True):
    """A service's leaf certificate with its private key. ``index`` grows with every renewal."""

    certificate: Certificate
    private_key: str
    index: int


class LeafCertificateCache:
    """The cache of leaf certificates, by service name."""

    def __init__(
        self, ca: CaApi, clock: Clock, random: Random, logger: logging.Logger, secrets: dict[str, str] | None = None
    ) -> None:
        self._ca = ca
        self._clock = clock
        self._random = random
        self._logger = logger
        self._cache: dict[str, LeafCertificate] = {}
        self._last_used: dict[str, float] = {}
        self._issuing: dict[str, asyncio.Task[None]] = {}
        self._renewing: dict[str, asyncio.Task[None]] = {}
        self._tasks = Tasks(reported_as("renewing a certificate"))
        self._watches = Watches()
        self.secrets = {} if secrets is None else secrets
        """The secret of the last token that requested each service's certificate. A client agent's ``ca`` shares
        this dict, because the servers need the token for renewals.
        """

    def get(self, service: str) -> LeafCertificate | None:
        """Returns a service's cached certificate, or None if it is missing or expired; then call ``obtain``."""
        cached = self._cache.get(service)
        if cached is None or cached.certificate.not_after <= self._clock.wall():
            return None
        self._last_used[service] = self._clock.monotonic()
        return cached

    async def obtain(self, service: str) -> LeafCertificate:
        """Requests a certificate for a service from the CA, caches it, and keeps it renewed. Raises PyconsulError."""
        task = self._issuing.get(service)
        if task is None:
            task = self._issuing[service] = asyncio.get_running_loop().create_task(self._issue(service))
            task.add_done_callback(lambda _: self._issuing.pop(service))
        try:
            await asyncio.shield(task)  # Other requests may be waiting for the same certificate.
        except PyconsulError:
            if service not in self._cache:
                self.secrets.pop(service, None)
            raise
        self._last_used[service] = self._clock.monotonic()
        if service not in self._renewing:
            self._renewing[service] = self._tasks.supervise("leaf renewal", partial(self._renew, service), self._logger)
        if len(self._renewing) > CERTIFICATES_MAX:
            self._forget(min(self._renewing, key=self._last_used.__getitem__)).cancel()
        return self._cache[service]

    def watch(self, service: str, wake: Wake) -> Handle:
        """Calls ``wake`` once, when the certificate has been renewed."""
        return self._watches.table(service, wake)

    async def stop(self) -> None:
        tasks = [*self._issuing.values(), *self._renewing.values()]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _forget(self, service: str) -> asyncio.Task[None]:
        """Drops a service's certificate and token from the cache, and returns the task that renews the certificate."""
        del self._cache[service], self._last_used[service]
        self.secrets.pop(service, None)
        return self._renewing.pop(service)

    async def _issue(self, service: str) -> None:
        private_key, request = await in_x509_thread(lambda x509: x509.new_csr())
        certificate = await self._ca.certify(service, request)
        old = self._cache.get(service)
        index = max(certificate.index, old.index + 1 if old is not None else 0)
        self._cache[service] = LeafCertificate(certificate, private_key, index)
        self._watches.touch("table", service)
        self._watches.fire()

    async def _renew(self, service: str) -> None:
        while True:
            await until_due(self._ca, self._cache[service].certificate, self._clock, self._random)
            last_used = self._last_used[service]
            if self._clock.monotonic() - last_used > UNUSED_SECONDS:
                self._forget(service)
                return
            try:
                await self._issue(service)
                continue
            except PyconsulError as error:
                is_refused = isinstance(error, CallerError) and error.status == 403
                found = pairs(service=service, error=str(error))
            # A denied renewal of an unused certificate usually means that the service and its token are gone.
            if is_refused and self._is_idle(service, last_used):
                self._logger.info("a certificate is not renewed until it is requested again", extra=found)
            else:
                self._logger.warning("cannot renew a certificate", extra=found)
            await asyncio.sleep(RETRY.delay())
            while is_refused and self._is_idle(service, last_used):
                if self._clock.monotonic() - last_used > UNUSED_SECONDS:
                    break
                await asyncio.sleep(RETRY.delay())

    def _is_idle(self, service: str, last_used: float) -> bool:
        """Returns whether the certificate was not requested since ``last_used``, and no blocking query awaits it."""
        return self._last_used[service] == last_used and not self._watches.is_table_watched(service)


async def until_due(ca: CaApi, certificate: Certificate, clock: Clock, random: Random) -> None:
    """Waits until it is time to renew a certificate, because of its age or a root rotation.

    It never returns at once. If the certificate becomes valid only much later, a clock is wrong, here or on the leader,
    and the certificate is renewed hourly.
    """
    lifetime = certificate.not_after - certificate.not_before
    due = certificate.not_before + lifetime * random.uniform(RENEW_FROM, RENEW_UNTIL)
    begins = certificate.not_before - CLOCK_SKEW_SECONDS
    rotation = asyncio.ensure_future(ca.wait_for_new_root(certificate.root_id))
    try:
        at_least = RENEWAL_INTERVAL_SECONDS_MIN if begins <= clock.wall() else CLOCK_SKEW_SECONDS
        await asyncio.wait([rotation], timeout=at_least)
        # The wall clock is polled, because it may jump, and the host may be suspended.
        while not rotation.done() and begins <= (now := clock.wall()) < due:
            await asyncio.wait([rotation], timeout=min(due - now, POLL_SECONDS))
        if rotation.done():
            rotation.result()
            await asyncio.sleep(ROTATION_DELAY_SECONDS)
    finally:
        rotation.cancel()
