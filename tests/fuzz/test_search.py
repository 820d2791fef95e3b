"""Looks for inputs that cost too much or surprise a parser: changes the corpus, keeps what gets further or costs more.

    TEST_SEED=1 python3 dev.py test -m soak tests/fuzz/test_search.py [-k TARGET]

What it finds is made shorter and left in the corpus as ``TARGET/found-…``: mend the program, keep the file.

Work inside C code counts as one line, so this search also limits CPU time, generously. A fuzzer such as Atheris would
not do, because it cannot see where the program yields to the event loop.
"""

import contextlib
import hashlib
import time
from pathlib import Path
from random import Random

import pytest

from tests.fuzz.limits import Finding, count, judge
from tests.fuzz.targets import TARGETS, Target
from tests.support.seeds import seed
from tests.support.soak import scaled

pytestmark = [pytest.mark.soak, pytest.mark.timeout(0)]

CORPUS = Path(__file__).parent / "corpus"
SEARCH_SECONDS = scaled(600) / len(TARGETS)
"""How long the inputs of one target are mutated."""
SIZE_MAX = 16 * 1024
CPU_SECONDS_MAX = 0.1
"""Of one input, for work within C that is no steps; the best of several tries, as others use the machine too."""
TRIES = 5
PIECES = (
    b"\x00",
    b"\xff",
    b"\x80",
    b"\x90",
    b"\xdc\x04\x00",
    b"\xde\xff\xff",
    b"\xc0",
    b"[",
    b"{",
    b'"',
    b"\\",
    b"%",
    b"&",
)


class Search:
    """The inputs of one target that got furthest so far."""

    def __init__(self, name: str, random: Random) -> None:
        self.name = name
        self.target: Target = TARGETS[name]
        self.random = random
        self.inputs = [path.read_bytes() for path in sorted((CORPUS / name).iterdir())]
        self.seen: set[object] = set()
        self.dearest = 0.0
        self.tried = 0
        self.found: list[str] = []

    def run(self, seconds: float) -> None:
        for data in list(self.inputs):
            self.try_one(data)
        until = time.monotonic() + seconds
        while time.monotonic() < until and not self.found:
            self.try_one(self.changed(self.random.choice(self.inputs)))

    def try_one(self, data: bytes) -> None:
        self.tried += 1
        try:
            steps = count(self.target, data)
            self.judge_time(data)
        except Finding as finding:
            self.keep(data, finding)
            return
        price = steps.longest / (len(data) + 100)
        if not steps.seen <= self.seen or price > 1.1 * self.dearest:
            self.seen |= steps.seen
            self.dearest = max(self.dearest, price)
            self.inputs.append(data)
            try:
                judge(self.target, data)
            except Finding as finding:
                self.keep(data, finding)

    def judge_time(self, data: bytes) -> None:
        best = self.cpu_seconds(data)
        if best > CPU_SECONDS_MAX:
            best = min(self.cpu_seconds(data) for _ in range(TRIES))
        if best > CPU_SECONDS_MAX:
            raise Finding(f"{len(data)} bytes take {best:.3f} s of processor time")

    def cpu_seconds(self, data: bytes) -> float:
        """The longest between two turns."""
        longest = 0.0
        last = time.thread_time()

        def turn() -> None:
            nonlocal longest, last
            now = time.thread_time()
            longest, last = max(longest, now - last), now

        with contextlib.suppress(Exception):  # ``count`` has judged it already
            self.target(data, turn)
        turn()
        return longest

    def changed(self, data: bytes) -> bytes:
        random = self.random
        changed = bytearray(data)
        for _ in range(random.choice((1, 1, 2, 4, 8))):
            at = random.randint(0, len(changed))
            end = min(len(changed), at + random.choice((1, 2, 4, 16, 64, 256)))
            kind = random.randrange(6)
            if kind == 0 and at < len(changed):
                changed[at] ^= 1 << random.randrange(8)
            elif kind == 1:
                changed[at:at] = random.choice(PIECES)
            elif kind == 2:
                del changed[at:end]
            elif kind == 3:
                changed[at:at] = changed[at:end] * random.choice((1, 2, 16, 200))
            elif kind == 4 and at < len(changed):
                changed[at] = random.choice((0, 1, 127, 128, 255))
            else:
                other = random.choice(self.inputs)
                begin = random.randint(0, len(other))
                changed[at:at] = other[begin : begin + random.choice((4, 32, 256))]
        return bytes(changed[:SIZE_MAX])

    def fails(self, data: bytes) -> bool:
        try:
            judge(self.target, data)
            self.judge_time(data)
        except Finding:
            return True
        return False

    def keep(self, data: bytes, finding: Finding) -> None:
        size = len(data) // 2
        while size and self.fails(data):
            begin = 0
            while begin < len(data):
                shorter = data[:begin] + data[begin + size :]
                if self.fails(shorter):
                    data = shorter
                else:
                    begin += size
            size //= 2
        path = CORPUS / self.name / f"found-{hashlib.sha256(data).hexdigest()[:8]}"
        path.write_bytes(data)
        self.found.append(f"{finding}\nKept as {path}: {data!r}")


@pytest.mark.parametrize("name", TARGETS)
def test_mutated_inputs_stay_within_the_limits_and_raise_nothing_unexpected(name: str) -> None:
    search = Search(name, Random(seed()))
    search.run(SEARCH_SECONDS)
    print(f"{search.tried} inputs, {len(search.seen)} lines, {len(search.inputs)} kept")
    assert not search.found, "\n".join(search.found)
