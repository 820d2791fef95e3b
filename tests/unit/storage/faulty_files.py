"""File systems in memory that fail, or stop the process, at a chosen operation."""

import os
from collections.abc import Callable

from tests.support.memory_files import MemoryFiles


class Stopped(BaseException):
    """The process is gone. Not an Exception, so that nothing on the way catches it."""


class StoppingFiles(MemoryFiles):
    """Counts the operations that change the disk and stops before the one with number ``stop_at``."""

    def __init__(self) -> None:
        super().__init__()
        self.count = 0
        self.stop_at: int | None = None

    def _next(self) -> None:
        if self.stop_at is not None and self.count >= self.stop_at:
            raise Stopped
        self.count += 1


class FaultyFiles(MemoryFiles):
    """``fail(name, code)`` makes calls of that name fail; ``times`` counts down.

    ``part``: how much of a failing or short write gets through.
    """

    def __init__(self) -> None:
        super().__init__()
        self._faults: dict[str, tuple[int, int, int]] = {}
        self.write_at_most: int | None = None
        self.calls: list[str] = []

    def fail(self, name: str, code: int, times: int = 1, after: int = 0) -> None:
        self._faults[name] = (code, times, after)

    def _check(self, name: str) -> None:
        self.calls.append(name)
        code, times, after = self._faults.get(name, (0, 0, 0))
        if after > 0:
            self._faults[name] = (code, times, after - 1)
        elif times > 0:
            self._faults[name] = (code, times - 1, 0)
            raise OSError(code, os.strerror(code))

    def write(self, handle: int, data: bytes | memoryview, offset: int) -> int:
        if self.write_at_most is not None:
            data = data[: self.write_at_most]
        self._check("write")
        return super().write(handle, data, offset)


CHANGES = ("create", "reserve", "write", "truncate", "sync", "rename", "remove", "sync_dir")


def _counted(name: str) -> Callable[..., object]:
    def call(self: StoppingFiles, *arguments: object) -> object:
        self._next()
        return getattr(MemoryFiles, name)(self, *arguments)

    return call


for _name in CHANGES:
    setattr(StoppingFiles, _name, _counted(_name))


def _checked(name: str) -> Callable[..., object]:
    def call(self: FaultyFiles, *arguments: object) -> object:
        self._check(name)
        return getattr(MemoryFiles, name)(self, *arguments)

    return call


for _name in (
    "reserve",
    "create",
    "truncate",
    "sync",
    "rename",
    "remove",
    "sync_dir",
    "make_dir",
    "lock",
    "read",
    "open",
    "names",
):
    setattr(FaultyFiles, _name, _checked(_name))
