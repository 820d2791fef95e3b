"""Profiles hold the agent's calls and objects, in the format of pprof."""

import asyncio
import gzip

import pytest

from pyconsul.codec.pprof import Frame, encode_profile
from pyconsul.testing.config import agent_config
from tests.kit.memory import MemoryAgent


async def work() -> None:
    while True:
        sum(range(10_000))
        await asyncio.sleep(0)


@pytest.mark.gate
@pytest.mark.parametrize(
    ("path", "found"), [("profile?seconds=1", b"work"), ("heap", b"MemoryAgent"), ("goroutine", b"work")]
)
async def test_a_profile_shows_running_code_or_live_objects(path: str, found: bytes) -> None:
    agent = MemoryAgent(agent_config(enable_debug=True))
    task = asyncio.create_task(work())
    await asyncio.sleep(0)
    for _ in range(10):  # a busy machine may give this process no time in which it can be looked at
        answer = await agent.respond("GET", f"/debug/pprof/{path}")
        if found in gzip.decompress(answer.body):
            break
    task.cancel()
    assert answer.status == 200 and found in gzip.decompress(answer.body)


@pytest.mark.parametrize("seconds", ["x", "0", "601"])
async def test_an_invalid_seconds_parameter_is_refused(seconds: str) -> None:
    agent = MemoryAgent(agent_config(enable_debug=True))
    answer = await agent.respond("GET", f"/debug/pprof/profile?seconds={seconds}")
    assert answer.status == 400 and b"Invalid seconds" in answer.body


EXPECTED = """
48 05 0a 04 08 01 10 02 12 08 0a 02 01 02 12 02 e8 07 22 09 08 01 22 05 08 01 10 ac 02 22 08 08
02 22 04 08 02 10 02 2a 06 08 01 10 03 20 04 2a 06 08 02 10 05 20 04 32 00 32 03 63 70 75 32 02
6e 73 32 05 69 6e 6e 65 72 32 04 61 2e 70 79 32 05 6f 75 74 65 72
"""


def test_profiles_are_encoded_in_the_format_of_pprof() -> None:
    """Checked once with ``go tool pprof``."""
    inner, outer = Frame("inner", "a.py", 300), Frame("outer", "a.py", 2)
    assert gzip.decompress(encode_profile([("cpu", "ns")], {(inner, outer): [1000]}, 5)) == bytes.fromhex(EXPECTED)
