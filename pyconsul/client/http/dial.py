"""Opens TCP connections to an agent, with Go's error messages."""

from __future__ import annotations

import socket

from pyconsul.client.http.errors import Failure
from pyconsul.codec.host_port import join_host_port
from pyconsul.net.keepalive import set_optional, set_user_timeout
from pyconsul.system.oserrors import errno_text

LOST_S = 150
"""The TCP keepalive limit: ends a blocking query when the host or a firewall vanishes silently."""


def connect_tcp(host: str, port: int, timeout_s: float | None = None) -> socket.socket:
    """Raises Failure."""
    try:
        if "/" in host:
            raise socket.gaierror(socket.EAI_NONAME, "")
        # As bytes a plain name is not run through the idna codec, which takes long to import.
        name: str | bytes = host.encode("ascii") if host.isascii() else host
        found = socket.getaddrinfo(name or b"localhost", port, type=socket.SOCK_STREAM)
    except (socket.gaierror, UnicodeError):
        raise Failure(f"dial tcp: lookup {host}: no such host") from None
    except OverflowError:
        raise Failure(f"dial tcp: address {port}: invalid port") from None
    failure = Failure(f"dial tcp: lookup {host}: no such host")
    for family, kind, protocol, _, address in found:
        try:
            connection = socket.socket(family, kind, protocol)
        except OSError as error:
            failure = Failure(f"dial tcp {join_host_port(str(address[0]), port)}: socket: {errno_text(error)}")
            continue
        connection.settimeout(timeout_s)
        try:
            connection.connect(address)
        except OSError as error:
            connection.close()
            refused = isinstance(error, ConnectionRefusedError)
            failure = Failure(
                f"dial tcp {join_host_port(str(address[0]), port)}: connect: {errno_text(error)}", refused=refused
            )
            continue
        set_optional(connection, socket.IPPROTO_TCP, "TCP_NODELAY", 1)
        set_user_timeout(connection, LOST_S)
        return connection
    raise failure
