"""A server whose syncs are delayed and whose CPU time is stolen, from outside, so that it works for any program.

The syncs wait for this process by seccomp_unotify(2), which needs Linux 5.19. A filter belongs to a thread and to the
processes that it starts: so each host has a thread that does nothing but start its agent.
"""

import ctypes
import fcntl
import os
import platform
import random
import select
import signal
import struct
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from typing import Any

from compat.bench.sick_servers.hosts import Host, NotInjected
from tests.support.slow_conditions import STEAL_PERIOD_SECONDS

SYSTEM_CALLS = {
    "x86_64": {"seccomp": 317, "fsync": 74, "fdatasync": 75},
    "aarch64": {"seccomp": 277, "fsync": 82, "fdatasync": 83},
}
BPF_LOAD_WORD, BPF_JUMP_IF_EQUAL, BPF_RETURN = 0x20, 0x15, 0x06
RET_USER_NOTIF, RET_ALLOW = 0x7FC00000, 0x7FFF0000
SET_MODE_FILTER, FLAG_NEW_LISTENER, FLAG_WAIT_KILLABLE_RECV = 1, 1 << 3, 1 << 5
NOTIF_RECV, NOTIF_SEND, NOTIF_FLAG_CONTINUE = 0xC0502100, 0xC0182101, 1
INSTRUCTION, NOTIFICATION, RESPONSE = struct.Struct("HBBI"), struct.Struct("Q72x"), struct.Struct("Q12xI")
POLL_SECONDS = 0.2


def _intercept_syncs() -> int:
    """Those of the calling thread. Returns the descriptor that reports them."""
    numbers = SYSTEM_CALLS[platform.machine()]
    code = INSTRUCTION.pack(BPF_LOAD_WORD, 0, 0, 0)
    for name in ("fsync", "fdatasync"):
        code += INSTRUCTION.pack(BPF_JUMP_IF_EQUAL, 0, 1, numbers[name])
        code += INSTRUCTION.pack(BPF_RETURN, 0, 0, RET_USER_NOTIF)
    code += INSTRUCTION.pack(BPF_RETURN, 0, 0, RET_ALLOW)
    program = struct.pack("HP", len(code) // INSTRUCTION.size, ctypes.cast(code, ctypes.c_void_p).value)
    flags = FLAG_NEW_LISTENER | FLAG_WAIT_KILLABLE_RECV
    listener = ctypes.CDLL(None, use_errno=True).syscall(numbers["seccomp"], SET_MODE_FILTER, flags, program)
    if listener < 0:
        raise NotInjected(f"seccomp cannot intercept syncs: {os.strerror(ctypes.get_errno())}")
    return listener


class SlowHost(Host):
    """``sync_seconds``: tells how long the next sync takes."""

    def __init__(self, stack: ExitStack, *arguments: Any) -> None:
        self._starter = stack.enter_context(ThreadPoolExecutor(1))
        super().__init__(stack, *arguments)
        self.sync_seconds: Callable[[], float] = lambda: 0.0
        self.delayed_syncs = 0
        self._stack, self._closed = stack, threading.Event()
        self._listener = self._starter.submit(_intercept_syncs).result()
        self._repeat(self._delay_next_sync)

    def start(self, wait: bool = True) -> None:
        self._starter.submit(super().start, wait).result()

    def steal_cpu(self, share: float) -> None:
        """From now on, also after a restart. A quota would not do: it does not delay a process that is nearly idle."""

        def one_period() -> None:
            seconds = STEAL_PERIOD_SECONDS * random.uniform(0.8, 1.2)
            for number, part in ((signal.SIGSTOP, share), (signal.SIGCONT, 1 - share)):
                if self.process is not None:
                    self.process.send_signal(number)
                self._closed.wait(part * seconds)

        self._repeat(one_period)

    def _repeat(self, step: Callable[[], None]) -> None:
        """In a thread, until the stack is closed. That raises what the step has raised."""

        def steps() -> None:
            while not self._closed.is_set():
                step()

        self._stack.callback(self._stack.enter_context(ThreadPoolExecutor(1)).submit(steps).result)
        self._stack.callback(self._closed.set)

    def _delay_next_sync(self) -> None:
        if select.select([self._listener], [], [], POLL_SECONDS)[0]:
            with suppress(FileNotFoundError):  # a signal has interrupted the call, which comes again
                sync = NOTIFICATION.unpack(fcntl.ioctl(self._listener, NOTIF_RECV, bytes(NOTIFICATION.size)))
                seconds = self.sync_seconds()
                self.delayed_syncs += seconds > 0
                threading.Timer(seconds, self._release, sync).start()

    def _release(self, sync: int) -> None:
        with suppress(FileNotFoundError):  # the process has ended
            fcntl.ioctl(self._listener, NOTIF_SEND, RESPONSE.pack(sync, NOTIF_FLAG_CONTINUE))
