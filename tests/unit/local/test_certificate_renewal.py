"""When certificates are renewed."""

import asyncio
import logging
from collections.abc import AsyncIterator
from typing import Any

import pytest

from pyconsul.errors import CallerError, NoLeaderError, PyconsulError
from pyconsul.local import leaf_certificates
from pyconsul.local.leaf_certificates import LeafCertificateCache, until_due
from pyconsul.model.ca import Certificate
from pyconsul.rpc.forwarding.ca import ClientCa
from pyconsul.testing.memory_server import MovableClock
from tests.support.seeds import seeded_random

pytestmark = pytest.mark.virtual_time


HOUR = 3600


class SameRoot:
    async def wait_for_new_root(self, root_id: str) -> None:
        await asyncio.Event().wait()


@pytest.mark.parametrize("jump_hours", [73, -2])
async def test_a_certificate_is_due_for_renewal_after_the_clock_has_jumped(jump_hours: int) -> None:
    """A host was suspended, or the certificate was signed while the clock was ahead."""
    clock = MovableClock()
    authority: Any = SameRoot()
    begins = int(clock.wall())
    made = Certificate("01", "", "", "root", begins, begins + 72 * HOUR)
    waiting = asyncio.create_task(until_due(authority, made, clock, seeded_random(1)))
    await asyncio.wait([waiting], timeout=5 * leaf_certificates.POLL_SECONDS)
    assert not waiting.done()
    clock.offset_s += jump_hours * HOUR
    await asyncio.wait_for(waiting, 2 * leaf_certificates.POLL_SECONDS)


class FailingCa(SameRoot):
    """Its certificates are due for renewal at once, and valid for hours. It raises ``error`` while that is set."""

    def __init__(self) -> None:
        self.clock = MovableClock()
        self.error: PyconsulError | None = None
        self.requests = 0
        authority: Any = self
        self.cache = LeafCertificateCache(authority, self.clock, seeded_random(1), logging.getLogger("agent"))

    async def certify(self, name: str, request: str) -> Certificate:
        self.requests += 1
        if self.error is not None:
            raise self.error
        now = int(self.clock.wall())
        return Certificate("01", "", "", "root", now - 1000 * HOUR, now + 80 * HOUR)

    async def requests_within(self, seconds: float) -> int:
        self.requests = 0
        await asyncio.sleep(seconds)
        return self.requests


@pytest.fixture
async def refusing() -> AsyncIterator[FailingCa]:
    ca = FailingCa()
    await ca.cache.obtain("web")
    ca.error = CallerError("ACL not found", 403)
    yield ca
    await ca.cache.stop()


async def test_acl_denial_suspends_renewal_until_the_certificate_is_requested_again(
    refusing: FailingCa, caplog: pytest.LogCaptureFixture
) -> None:
    assert await refusing.requests_within(600) == 1 and "WARNING" not in caplog.text
    refusing.error = None
    kept, renewed = refusing.cache.get("web"), asyncio.Event()
    assert kept is not None
    refusing.cache.watch("web", renewed.set)
    await asyncio.wait_for(renewed.wait(), 120)


async def test_denied_renewal_is_retried_while_a_blocking_query_watches_the_certificate(refusing: FailingCa) -> None:
    waiting = refusing.cache.watch("web", lambda: None)
    assert await refusing.requests_within(300) > 2 and waiting.active
    waiting.cancel()
    assert await refusing.requests_within(600) <= 1


async def test_renewal_is_retried_while_there_is_no_leader(refusing: FailingCa) -> None:
    refusing.error = NoLeaderError()
    assert await refusing.requests_within(300) > 2


async def test_unused_certificate_whose_renewal_was_denied_is_dropped_from_the_cache(
    refusing: FailingCa, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(leaf_certificates, "UNUSED_SECONDS", 300)
    assert await refusing.requests_within(600) == 1 and refusing.cache.get("web") is None


async def test_all_certificates_of_a_client_agent_share_one_wait_for_a_new_root(monkeypatch) -> None:
    """Each wait takes memory at a server."""
    asked: list[str] = []
    rotated = asyncio.Event()

    async def call_server(rpc: object, method: object, root_id: str) -> bool:
        asked.append(root_id)
        return await rotated.wait()

    monkeypatch.setattr("pyconsul.rpc.forwarding.ca.await_server_call", call_server)
    ca = ClientCa(None, str)
    first, *others = (asyncio.create_task(ca.wait_for_new_root("old")) for _ in range(100))
    await asyncio.wait([first], timeout=1)
    first.cancel()
    assert not (await asyncio.wait(others, timeout=1))[0]
    rotated.set()
    await asyncio.wait_for(asyncio.gather(*others), 1)
    assert asked == ["old"]
    rotated.clear()  # The old root is active again.
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(ca.wait_for_new_root("old"), 1)
    await ca.stop()
