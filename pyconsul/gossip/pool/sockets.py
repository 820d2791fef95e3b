"""Binds a UDP and a TCP socket to the same port."""

import socket

from pyconsul.codec.host_port import join_host_port
from pyconsul.errors import ConfigError
from pyconsul.net.stream import bind_tcp
from pyconsul.net.udp import bind_udp
from pyconsul.system.loopback import missing_advice

PORT_TRIES = 20


def bind_both(address: str, wanted: int) -> tuple[socket.socket, socket.socket]:
    """Binds and returns a UDP and a TCP socket on the port ``wanted``, or for 0 on any port that is free for both.

    Raises ConfigError, which names the address.
    """
    for attempt in range(PORT_TRIES):
        kind = "UDP"
        port = wanted
        udp: socket.socket | None = None
        try:
            udp = bind_udp(address, port)
            port = udp.getsockname()[1]
            kind = "TCP"
            return udp, bind_tcp(address, port)
        except OSError as error:
            if udp is not None:
                udp.close()
            if wanted == 0 and attempt + 1 < PORT_TRIES:
                continue  # The port that was free for UDP may be taken for TCP, so another one is tried.
            reason = (error.strerror or str(error)).lower()
            if advice := missing_advice([address]):
                reason += f". {advice}"
            raise ConfigError(
                f'Failed to start {kind} listener on "{address}" port {port}: '
                f"listen {kind.lower()} {join_host_port(address, port)}: bind: {reason}",
                500,
            ) from None
    raise ConfigError(f"no free port on {address}", 500)
