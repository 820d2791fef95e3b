"""Transports for tests: one for Raft that queues what happens to it, and one that stops hearing."""

import asyncio
import ctypes
import logging
import os
import socket
import struct

import pytest

from pyconsul.net.raft_transport import RaftTransport

LOGGER = logging.getLogger("test")


def transport() -> tuple[RaftTransport, asyncio.Queue[str]]:
    """One, and what it loses."""
    lost: asyncio.Queue[str] = asyncio.Queue()
    made = RaftTransport(LOGGER)
    made.on_lost = lost.put_nowait
    return made, lost


SO_ATTACH_FILTER = 26
BPF_RETURN = 0x06


def deafen(transport: asyncio.Transport) -> None:
    """The system drops all that arrives for this socket, as a firewall would."""
    drop_all = ctypes.create_string_buffer(struct.pack("HBBI", BPF_RETURN, 0, 0, 0))
    program = struct.pack("HP", 1, ctypes.addressof(drop_all))
    with socket.socket(fileno=os.dup(transport.get_extra_info("socket").fileno())) as same:
        try:
            same.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, program)
        except PermissionError:
            pytest.skip("this process lacks the privilege to attach a filter to a TCP socket")
