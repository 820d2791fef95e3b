"""An agent reuses the memory of a response's chunks, and that of its functions' annotations."""

import platform
import subprocess
import sys

import pytest

COUNT_PAGE_FAULTS = """
import resource, sys
from pyconsul.agent.process.heap import keep_spare_heap

if sys.argv[1] == "tuned":
    keep_spare_heap()
for round_number in range(101):
    if round_number == 1:  # The first round has to get its memory from the kernel in any case.
        before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
    copies = [b"x" * (262_144 + number) for number in range(5)]
    del copies
print(resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before)
"""
COUNT_FREED_BLOCKS = """
import inspect, sys, pyconsul.agent.main, hpack
from pyconsul.agent.process.heap import drop_annotations

before = sys.getallocatedblocks()
drop_annotations()
print(before - sys.getallocatedblocks())
assert inspect.get_annotations(hpack.Decoder.decode)
"""


def test_dropping_annotations_frees_memory_and_leaves_those_of_libraries() -> None:
    assert int(subprocess.check_output([sys.executable, "-c", COUNT_FREED_BLOCKS])) > 10_000


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="needs Linux with glibc")
def test_a_spare_heap_saves_the_page_faults_of_chunks_that_are_freed_at_once() -> None:
    plain, tuned = (
        int(subprocess.check_output([sys.executable, "-c", COUNT_PAGE_FAULTS, mode])) for mode in ("", "tuned")
    )
    assert tuned < plain / 10
