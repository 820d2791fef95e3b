"""A port that stands for an agent that is down."""

import socket
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def refusing_port() -> Iterator[int]:
    """A port of 127.0.0.1 that refuses connections, and is not given to another socket during the block.

    It is the local port of an open connection. If it were only bound, macOS would let connections to it time out.
    """
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname(), source_address=("127.0.0.1", 0)) as connection,
    ):
        yield connection.getsockname()[1]
