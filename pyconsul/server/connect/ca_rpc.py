"""The CA on any server: it signs leaf certificates locally, and forwards the rest to the leader."""

from collections.abc import Mapping, Sequence
from typing import Any

from pyconsul.model.ca import Certificate
from pyconsul.net.rpc import Reply, RpcServer
from pyconsul.server.backend import ReadMode
from pyconsul.server.connect.ca import CertificateAuthority
from pyconsul.server.connect.spiffe import SERVICE, Host
from pyconsul.server.peer_rpc import rpc_methods
from pyconsul.server.peer_rpc.rpc_replies import ReplyTasks
lazy from pyconsul.server.consensus import Consensus


class ForwardingCa:
    """The implementation of ``CaApi`` (backend.py) on a server.

    ``ca`` is this server's own CA. It signs leaf certificates at any time, and changes roots only while this server is
    the leader.
    """

    def __init__(self, consensus: Consensus, ca: CertificateAuthority) -> None:
        self._consensus = consensus
        self._ca = ca
        self._replies = ReplyTasks()
        self.stop = self._replies.stop

    async def begin(self) -> None:
        """Initializes the CA if it has no root, and waits until this server's state has the root."""
        await self._consensus.read(ReadMode.DEFAULT)
        if self._consensus.store.ca.current is None:
            await self._consensus.at_leader(rpc_methods.INIT_CA, None, self._begin)
            await self._consensus.read(ReadMode.DEFAULT)

    async def certify(self, name: str, request: str, kind: str = SERVICE, hosts: Sequence[Host] = ()) -> Certificate:
        await self.begin()
        return await self._ca.certify(name, request, kind, hosts)

    async def sign_intermediate(self, request: str) -> str:
        return await self._consensus.at_leader(
            rpc_methods.SIGN_INTERMEDIATE, request, lambda: self._certify_signer(request)
        )

    async def configure(self, provider: str, config: Mapping[str, Any]) -> None:
        await self._consensus.at_leader(
            rpc_methods.CONFIGURE_CA,
            (provider, dict(config)),
            lambda: self._configure(provider, config),
        )

    async def wait_for_new_root(self, root_id: str) -> None:
        await self._ca.wait_for_new_root(root_id)

    def register(self, server: RpcServer) -> None:
        server.register(rpc_methods.INIT_CA, self._on_begin)
        server.register(rpc_methods.SIGN_INTERMEDIATE, self._on_certify_signer)
        server.register(rpc_methods.CONFIGURE_CA, self._on_configure)

    def _on_begin(self, argument: None, reply: Reply) -> None:
        self._replies.start(self._begin(), reply)

    def _on_certify_signer(self, request: str, reply: Reply) -> None:
        self._replies.start(self._certify_signer(request), reply)

    def _on_configure(self, argument: tuple[str, dict[str, Any]], reply: Reply) -> None:
        self._replies.start(self._configure(*argument), reply)

    async def _begin(self) -> None:
        self._consensus.raft.check_leads(caught_up=True)
        await self._ca.begin()

    async def _certify_signer(self, request: str) -> str:
        self._consensus.raft.check_leads(caught_up=True)
        return await self._ca.sign_intermediate(request)

    async def _configure(self, provider: str, config: Mapping[str, Any]) -> None:
        self._consensus.raft.check_leads(caught_up=True)
        await self._ca.configure(provider, config)
