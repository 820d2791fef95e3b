"""Runs ``pyconsul agent`` with simulated network partitions, for ``pyconsul.testing.cluster``.

The first argument names a file with the unreachable addresses. The file is read for each message, so that a partition
takes effect at once. HTTP clients can always reach the agent. The agent exits when its standard input closes.
"""

import errno
import os
import signal
import sys
import threading
from pathlib import Path
from typing import Any

import uvloop

import pyconsul.agent.main
from pyconsul.net.connection import FrameConnection
from pyconsul.net.udp import UdpEndpoint


def is_cut(host: str) -> bool:
    return host in Path(sys.argv[1]).read_text().split()


class CutLoop(uvloop.Loop):
    async def create_connection(  # type: ignore[override]
        self, factory: Any, host: Any = None, port: Any = None, **more: Any
    ) -> Any:
        if is_cut(host):
            raise OSError(errno.EHOSTUNREACH, os.strerror(errno.EHOSTUNREACH))
        return await super().create_connection(factory, host, port, **more)


_send, _receive, _send_datagram = FrameConnection.send, FrameConnection.data_received, UdpEndpoint.send


def send(self: FrameConnection, payload: bytes) -> bool:
    return not ended(self) and _send(self, payload)


def receive(self: FrameConnection, data: bytes) -> None:
    if not ended(self):
        _receive(self, data)


def ended(connection: FrameConnection) -> bool:
    """Closes the connection if a partition separates this agent from its peer, and returns whether it is closed."""
    if is_cut(connection.peer.rpartition(":")[0]):
        connection.close("cut")
    return connection.closed


def send_datagram(self: UdpEndpoint, data: bytes, host: str, port: int) -> None:
    if not is_cut(host):
        _send_datagram(self, data, host, port)


def end_with_stdin() -> None:
    while os.read(0, 1):
        pass
    os.kill(os.getpid(), signal.SIGKILL)


if __name__ == "__main__":
    threading.Thread(target=end_with_stdin, daemon=True).start()
    pyconsul.agent.main.loop_factory = lambda: CutLoop  # type: ignore[attr-defined]
    FrameConnection.send = send  # type: ignore[method-assign]
    FrameConnection.data_received = receive  # type: ignore[method-assign]
    UdpEndpoint.send = send_datagram  # type: ignore[method-assign]
    sys.exit(pyconsul.agent.main.run(sys.argv[2:]))
