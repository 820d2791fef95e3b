"""When certificates are renewed."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from pyconsul.local import leaf_certificates
from pyconsul.local.leaf_certificates import until_due
from pyconsul.model.ca import Certificate
from pyconsul.system.clock import seeded_random
from pyconsul.testing.memory_server import MovableClock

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
