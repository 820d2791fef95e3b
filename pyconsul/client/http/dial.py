"""Opens TCP connections to an agent, with Go's error messages."""

import socket

from pyconsul.client.http.errors import Failure
from pyconsul.codec.host_port import join_host_port
from pyconsul.net.keepalive import set_optional, set_user_timeout
from pyconsul.system.oserrors import errno_text

LOST_S = 150
"""The seconds after which TCP keepalive gives up on an unresponsive peer.

This ends a blocking query whose connection was dropped silently, by a dead host or a firewall.
"""


def connect_tcp(host: str, port: int, timeout_s: float | None = None) -> socket.socket:
    """Opens a TCP connection, trying each address of the host in turn. Raises Failure if no attempt succeeds."""
    try:
        if "/" in host:
            raise socket.gaierror(socket.EAI_NONAME, "")
        # Passing an ASCII name as bytes avoids the idna codec, which is slow to import.
        name: str | bytes = host.encode("ascii") if host.isascii() else host
        found = socket.getaddrinfo(name or b"localhost", port, type=socket.SOCK_STREAM)
    except socket.gaierror, UnicodeError:
        raise Failure(f"dial tcp: lookup {host}: no such host") from None
    except OSError as error:
        raise Failure(f"dial tcp: lookup {host}: {errno_text(error)}") from error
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
