"""The Date header, formatted once a second."""

import time

from pyconsul.system.clock import Clock


class DateLine:
    """A cache of the HTTP Date header line, which is formatted at most once a second."""

    def __init__(self, clock: Clock) -> None:
        self._wall = clock.wall
        self._second = self._next_second = 0.0
        self._line = b""

    def line(self) -> bytes:
        now = self._wall()
        if now >= self._next_second or now < self._second:
            self._second = second = now // 1
            self._next_second = second + 1
            self._line = b"Date: %b\r\n" % time.strftime("%a, %d %b %Y %H:%M:%S GMT", time.gmtime(second)).encode()
        return self._line
