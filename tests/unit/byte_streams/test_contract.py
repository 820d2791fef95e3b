"""No result depends on how bytes arrive: each conversation gives the same one in any chunks, and on a slow link."""

import asyncio
import math
import random
import time
from functools import cache

import pytest

from pyconsul.system import time_slices
from tests.support.https_port import Files, files
from tests.support.seeds import seed
from tests.unit.byte_streams.conversations import CONVERSATIONS, HOUR
from tests.unit.byte_streams.link import FAST, Link, Split, at_offsets, every

__all__ = ["files"]
pytestmark = [pytest.mark.virtual_time, pytest.mark.parametrize("name", CONVERSATIONS)]

SMALL = 9
SIZES = (3000, 20_000, 70_000, 400_000)
"""Between the readers' thresholds: 2 KiB for fast paths, 16 KiB for records, 64 KiB for reads, 256 KiB for windows."""
PACKET_BYTES = 1448
AT_ONCE = at_offsets()


@cache
def text_of(size: int) -> bytes:
    """Has characters of two, three and four bytes, and hardly compresses."""
    return "é€🙂".encode() + bytes(random.Random(seed()).choices(range(35, 127), k=size - SMALL))


async def converse(name: str, size: int, split: Split, files: Files, rate: float = FAST) -> int:
    """Returns the size of the longest flight."""
    async with Link(split, files, rate) as link, asyncio.timeout(HOUR):
        await CONVERSATIONS[name](link, text_of(size))
    return link.longest


async def test_small_messages_are_read_correctly_whether_they_arrive_at_once_or_byte_by_byte(
    name: str, files: Files
) -> None:
    for split in AT_ONCE, every(1):
        await converse(name, SMALL, split, files)


@pytest.mark.slow
async def test_small_messages_are_read_correctly_when_split_at_any_offset(name: str, files: Files) -> None:
    """Longer flights are split at several distant offsets per run, to save time."""
    longest = await converse(name, SMALL, AT_ONCE, files)
    stride = longest if longest <= 256 else 64
    for first in range(1, stride + 1):
        await converse(name, SMALL, at_offsets(*range(first, longest, stride)), files)


@pytest.mark.gate
@pytest.mark.parametrize("size", SIZES)
async def test_large_messages_are_read_correctly_whole_in_packets_or_split_at_random(
    name: str, size: int, files: Files
) -> None:
    longest, draw = await converse(name, size, AT_ONCE, files), random.Random(seed())
    await converse(name, size, every(PACKET_BYTES), files)
    for count in 2, 40:
        await converse(name, size, at_offsets(*sorted(draw.sample(range(longest), count))), files)


@pytest.mark.slow
async def test_large_messages_are_read_correctly_when_they_arrive_byte_by_byte(name: str, files: Files) -> None:
    await converse(name, SIZES[0], every(1), files)


async def test_messages_are_read_correctly_when_chunks_queue_up_at_a_busy_agent(
    name: str, files: Files, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(time_slices, "SLICE_SECONDS", 0)
    await converse(name, SMALL, every(7), files, rate=math.inf)
    await converse(name, SIZES[2], every(PACKET_BYTES), files, rate=math.inf)


@pytest.mark.slow
async def test_the_cpu_time_to_read_a_message_grows_linearly_with_its_number_of_chunks(name: str, files: Files) -> None:
    async def cpu_seconds(size: int) -> float:
        text_of(size)
        began = time.process_time()
        await converse(name, size, every(256), files)
        return time.process_time() - began

    for _ in range(3):  # other processes can spoil a measurement
        if (growth := await cpu_seconds(400_000) / await cpu_seconds(40_000)) < 25:
            return
    pytest.fail(f"ten times the chunks take {growth:.0f} times as long")


@pytest.mark.gate
async def test_an_exchange_that_takes_minutes_on_a_slow_link_completes(name: str, files: Files) -> None:
    await converse(name, SIZES[-1], every(PACKET_BYTES), files, rate=5000)
