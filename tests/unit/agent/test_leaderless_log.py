"""What the log says while there is no leader."""

import asyncio
import logging

import pytest

from pyconsul.agent.leaderless_log import log_reasons
from pyconsul.server.backend import Leaderless

WAITS, LOST = Leaderless("It waits.", "Help it."), Leaderless("One is lost.", "Run this", "pyconsul x")


async def test_each_lasting_reason_for_having_no_leader_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    found = [None, WAITS, WAITS, WAITS, None, LOST, WAITS, WAITS, None, None, LOST, LOST]
    looks = iter(found)
    over = asyncio.Event()

    def look() -> Leaderless | None:
        try:
            return next(looks)
        except StopIteration:
            over.set()
            return LOST

    task = asyncio.ensure_future(log_reasons(look, logging.getLogger("agent"), every_seconds=0))
    await over.wait()
    task.cancel()
    assert [record.message for record in caplog.records] == [
        "No cluster leader. It waits. Help it.",
        "No cluster leader. One is lost. Run this: pyconsul x",
    ]
