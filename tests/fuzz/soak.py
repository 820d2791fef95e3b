"""Looks for inputs that cost too much or surprise a parser: changes the corpus, keeps what gets further or costs more.

    python -m tests.fuzz.soak --seconds 300 [TARGET...]

What it finds is made shorter and left in the corpus as ``TARGET/found-…``: mend the program, keep the file.

Work inside C code counts as one line, so this search also limits CPU time, generously. A fuzzer such as Atheris would
not do, because it cannot see where the program yields to the event loop.
"""

from __future__ import annotations

import argparse
import contextlib
import hashlib
import sys
import time
from pathlib import Path
from random import Random

from tests.fuzz.limits import Finding, count, judge
from tests.fuzz.targets import TARGETS, Target

HERE = Path(__file__).parent

CORPUS = HERE / "corpus"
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
        self.found: list[Path] = []

    def run(self, until: float) -> None:
        for data in list(self.inputs):
            self.try_one(data)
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
        self.found.append(path)
        print(f"{self.name}: {finding}\n    kept as {path}", flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=120.0, help="for all targets together")
    parser.add_argument("--seed", type=int, default=time.time_ns())
    parser.add_argument("targets", nargs="*", metavar="TARGET", help=f"of {', '.join(TARGETS)}; all without")
    arguments = parser.parse_args()
    names = arguments.targets or list(TARGETS)
    print(f"seed {arguments.seed}", flush=True)
    failed = 0
    for name in names:
        search = Search(name, Random(arguments.seed))
        search.run(time.monotonic() + arguments.seconds / len(names))
        print(f"{name}: {search.tried} inputs, {len(search.seen)} lines, {len(search.inputs)} kept", flush=True)
        failed += len(search.found)
    return min(failed, 1)


if __name__ == "__main__":
    sys.exit(main())
