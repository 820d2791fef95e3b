"""The limit of what an HTTP check reads."""

import asyncio

from pyconsul.local.check_http import run_http
from pyconsul.local.definitions import CheckDefinition
from pyconsul.model.catalog import PASSING
from tests.unit.local.listening import LONG_S, OK, serving


async def test_a_check_stops_reading_after_16_mib_instead_of_waiting_for_the_rest() -> None:
    async with serving(OK + b"\r\n" + bytes(16 * 2**20 + 1), hang_up=False) as (address, _):
        status, _ = await asyncio.wait_for(run_http(CheckDefinition(http=f"http://{address}"), LONG_S), LONG_S / 2)
    assert status == PASSING
