"""The test's end of shifted_agent.py."""

import mmap
import sys
from pathlib import Path


class ShiftedClock:
    """Agents that are started as ``program`` are ``shift[0]`` seconds ahead, and see a change of that at once."""

    def __init__(self, path: Path, seconds: float = 0.0) -> None:
        with path.open("w+b") as file:
            file.truncate(8)
            self.shift = memoryview(mmap.mmap(file.fileno(), 0)).cast("d")
        self.shift[0] = seconds
        self.program = ["env", f"SHIFT={path}", sys.executable, str(Path(__file__).with_name("shifted_agent.py"))]
