"""A server's connections to other servers: the server port, outgoing RPC, and the Raft transport."""

import logging
from collections.abc import Callable
from functools import partial

from pyconsul.codec.host_port import join_host_port
from pyconsul.errors import ConfigError
from pyconsul.net.dial import Dialer
from pyconsul.net.frames import RAFT_PROTOCOL, RPC_PROTOCOL
from pyconsul.net.listener import Listener
from pyconsul.net.raft_transport import RaftTransport
from pyconsul.net.rpc import RpcServer
from pyconsul.server.config import ServerConfig
from pyconsul.server.peer_rpc import rpc_methods
from pyconsul.system.clock import Clock
from pyconsul.system.loopback import missing_advice
from pyconsul.system.oserrors import errno_text
from pyconsul.telemetry.metrics import Metrics
from pyconsul.telemetry.names import RPC_REQUEST, RPC_REQUEST_ERROR


class Connections:
    """The Raft and RPC connections of one server with the other servers of its datacenter.

    ``rpc`` serves incoming calls, and ``pool`` makes outgoing calls. After ``listen``, ``port`` is the bound port.
    """

    def __init__(self, config: ServerConfig, clock: Clock, metrics: Metrics, logger: logging.Logger) -> None:
        self.port = config.rpc_port
        rpc_logger = logger.getChild("rpc")
        self.dialer = Dialer()
        self.dialer.bind(config.bind_address, rpc_logger)
        self.raft_transport = RaftTransport(logger.getChild("raft"), self.dialer)
        self.listener = Listener(
            rpc_logger, config.limits.rpc_handshake_timeout_seconds, clock=clock,
            is_peer_host=self.raft_transport.is_peer_host,
        )  # fmt: skip
        self.pool = self.new_pool()
        self.rpc = RpcServer(metrics.count(RPC_REQUEST), metrics.count(RPC_REQUEST_ERROR))
        self._config = config

    @property
    def own_address(self) -> str:
        """The address (host:port) at which other servers reach this one."""
        return join_host_port(self._config.advertise_address, self.port)

    def new_pool(self) -> rpc_methods.RpcPool:
        """Returns a new RPC pool that shares no connection with any other pool. The caller must close it."""
        return rpc_methods.RpcPool(self.dialer)

    async def listen(self, receive: Callable[[list[bytes]], None]) -> None:
        """Opens the server port, whose Raft messages go to ``receive``. Raises ConfigError if it is not available."""
        self.listener.protocols[RAFT_PROTOCOL] = partial(self.raft_transport.accept, receive)
        self.listener.protocols[RPC_PROTOCOL] = self.rpc.accept
        host, port = self._config.bind_address, self._config.rpc_port
        try:
            self.port = await self.listener.start(host, port)
        except OSError as error:
            why = f"listen tcp {join_host_port(host, port)}: bind: {errno_text(error)}"
            if advice := missing_advice([host]):
                why += f". {advice}"
            raise ConfigError(f"Failed to start Consul server: Failed to start RPC layer: {why}") from error

    def redial(self) -> None:
        """Replaces the outgoing Raft connections and those of ``pool``, without interrupting calls in progress."""
        self.raft_transport.redial()
        self.pool.redial()

    async def close(self) -> None:
        """Closes the server port, and then the connections to other servers."""
        await self.listener.stop()
        self.pool.close()
        self.raft_transport.close()
