"""Accounts for buffers that several connections have queued: their memory is counted once."""

from typing import Protocol


class BufferHolder(Protocol):
    def charge(self, size: int) -> None:
        """Adds ``size`` bytes to the memory that is accounted to this holder. A negative size subtracts."""


class SharedBytes:
    """A registry of shared buffers, which charges the memory of each to exactly one of its holders.

    A buffer is charged to the holder that has had it longest, and to the next when that one releases it.
    """

    __slots__ = ("_holders",)

    def __init__(self) -> None:
        self._holders: dict[int, dict[BufferHolder, int]] = {}
        """For each buffer's ``id``: its holders, the oldest first, with the number of times that each holds it."""

    def __len__(self) -> int:
        return len(self._holders)

    def hold(self, data: bytes, holder: BufferHolder) -> None:
        """Records that ``holder`` has queued a buffer, and charges it if nobody else holds the buffer.

        The holder must keep a reference to ``data`` until it calls ``release``.
        """
        holders = self._holders.get(id(data))
        if holders is None:
            self._holders[id(data)] = {holder: 1}
            holder.charge(len(data))
        else:
            holders[holder] = holders.get(holder, 0) + 1

    def release(self, data: bytes, holder: BufferHolder) -> None:
        holders = self._holders[id(data)]
        holders[holder] -= 1
        if holders[holder]:
            return
        was_charged = next(iter(holders)) is holder
        del holders[holder]
        if was_charged:
            holder.charge(-len(data))
            if holders:
                next(iter(holders)).charge(len(data))
            else:
                del self._holders[id(data)]
