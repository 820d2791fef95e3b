"""A client agent's access to the CA, through any server."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, NoReturn

from pyconsul.acl.resolver import Resolver
from pyconsul.errors import CallerError, PyconsulError
from pyconsul.formats import FORMAT_2
from pyconsul.model.ca import Certificate
from pyconsul.net.method import Method
from pyconsul.net.rpc import Reply, RpcServer
from pyconsul.rpc.forwarding.client_side import ClientRpc, await_server_call
from pyconsul.server.backend import CaApi, resolve_token
from pyconsul.server.connect.spiffe import SERVICE, Host
from pyconsul.server.peer_rpc.rpc_replies import ReplyTasks
from pyconsul.system.failures import reported_as
from pyconsul.system.retry import RetryPolicy
from pyconsul.system.tasks import Tasks

CLIENT_CERTIFY = Method[tuple[str, str, str], Certificate]("client.certify", FORMAT_2, repeatable=True)
"""The method that signs a service's leaf certificate. It takes an ACL token secret, the service name and a CSR."""

CLIENT_ROOT = Method[str, bool]("client.another-root", FORMAT_2, repeatable=True)
"""The method that waits up to ROOT_WAIT_SECONDS for a CA root rotation. It takes a root's ID, and returns whether
another root is active."""

ROOT_WAIT_SECONDS = 300.0
RETRY = RetryPolicy(10.0)


class ClientCa:
    """The CA interface of a client agent. ``secret_for`` gives the token for a service's certificate request."""

    def __init__(self, rpc: ClientRpc, secret_for: Callable[[str], str]) -> None:
        self._rpc = rpc
        self._secret_for = secret_for
        self._rotations: dict[str, asyncio.Event] = {}
        """By the ID of each root that certificates wait on: the event that is set when another root is active."""
        self._tasks = Tasks(reported_as("waiting for a new CA root"))
        self.stop = self._tasks.stop

    async def certify(self, name: str, request: str, kind: str = SERVICE, hosts: Sequence[Host] = ()) -> Certificate:
        assert kind == SERVICE and not hosts  # Agent certificates are requested in agent_certificate.py.
        return await await_server_call(self._rpc, CLIENT_CERTIFY, (self._secret_for(name), name, request))

    async def begin(self) -> None:
        _refuse()

    async def sign_intermediate(self, request: str) -> str:
        _refuse()

    async def configure(self, provider: str, config: Mapping[str, Any]) -> None:
        _refuse()

    async def wait_for_new_root(self, root_id: str) -> None:
        """Waits until another root is active. All certificates of a root share one request to a server."""
        if root_id not in self._rotations:
            self._rotations[root_id] = asyncio.Event()
            self._tasks.start(self._ask_for_rotation(root_id))
        await self._rotations[root_id].wait()

    async def _ask_for_rotation(self, root_id: str) -> None:
        changed = False
        while not changed:
            try:
                changed = await await_server_call(self._rpc, CLIENT_ROOT, root_id)
            except PyconsulError:  # no server replies; the certificate stays valid meanwhile
                await asyncio.sleep(RETRY.delay())
        self._rotations.pop(root_id).set()


def _refuse() -> NoReturn:
    """Rejects a CA operation that only servers can perform. HTTP requests never get here, as they are forwarded."""
    raise CallerError("this agent is not a server: send the request to a server", 500)


class CaHandlers:
    """A server's RPC handlers that sign leaf certificates for client agents, and tell them of root rotations."""

    def __init__(self, rpc: RpcServer, ca: CaApi, resolver: Resolver | None) -> None:
        self._ca = ca
        self._resolver = resolver
        self._replies = ReplyTasks()
        self.stop = self._replies.stop
        rpc.register_for_clients(CLIENT_CERTIFY, self._on_certify)
        rpc.register_for_clients(CLIENT_ROOT, self._on_root)

    def _on_certify(self, argument: tuple[str, str, str], reply: Reply) -> None:
        self._replies.start(self._certify(*argument), reply)

    async def _certify(self, secret: str, service: str, request: str) -> Certificate:
        if self._resolver is not None:
            (await resolve_token(self._resolver, secret)).require("service:write", service)
        return await self._ca.certify(service, request)

    def _on_root(self, root_id: str, reply: Reply) -> None:
        self._replies.start(self._wait_for_rotation(root_id), reply)

    async def _wait_for_rotation(self, root_id: str) -> bool:
        with suppress(TimeoutError):
            async with asyncio.timeout(ROOT_WAIT_SECONDS):
                await self._ca.wait_for_new_root(root_id)
            return True
        return False
