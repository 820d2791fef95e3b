"""The operations that a client agent carries out by asking a server."""

from urllib.parse import quote

from pyconsul.agent.context import AgentContext
from pyconsul.agent.info.stats import Stats
from pyconsul.agent.operations import AgentOperations, Lifecycle
from pyconsul.codec import json
from pyconsul.errors import CallerError
from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.local.leaf_certificates import LeafCertificateCache
from pyconsul.local.services import LocalServices
from pyconsul.model.catalog import Coordinate
from pyconsul.rpc.forwarding.client_side import ClientRpc
from pyconsul.rpc.forwarding.readiness import ask_server
from pyconsul.server.backend import CaApi, ConsensusApi


class ClientOperations(AgentOperations):
    _NO_WAN = "Must be a server to join WAN cluster"

    def __init__(
        self, context: AgentContext, lifecycle: Lifecycle, lan: GossipPool, local: LocalServices,
        certificates: LeafCertificateCache, consensus: ConsensusApi, ca: CaApi, rpc: ClientRpc,
    ) -> None:  # fmt: skip
        super().__init__(context, lifecycle, lan, None, local, certificates, consensus, ca)
        self._rpc = rpc

    async def read_key(self, key: str) -> bytes | None:
        target = f"/v1/kv/{quote(key)}?raw&stale".encode()
        response = await self._rpc.request(self.node_name, b"GET", target, secret=self._context.tokens.now.own)
        return response.body if response.status == 200 else None

    async def send_coordinate(self, coordinate: Coordinate) -> None:
        body = {
            "Node": coordinate.node,
            "Coord": {
                "Vec": coordinate.vec,
                "Error": coordinate.error,
                "Adjustment": coordinate.adjustment,
                "Height": coordinate.height,
            },
        }
        response = await self._rpc.request(
            self.node_name, b"PUT", b"/v1/coordinate/update", json.encode(body), self._context.tokens.now.own
        )
        if response.status != 200:
            raise CallerError(response.body.decode(errors="replace"), response.status)

    async def _why_not_serving(self, node: str) -> str:
        return await ask_server(self._rpc, node)

    def _role_stats(self) -> Stats:
        return {
            "consul": {
                "acl": "enabled" if self._context.config.acl.enabled else "disabled",
                "known_servers": str(len(self._rpc.servers)),
                "server": "false",
            }
        }
