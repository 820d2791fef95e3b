"""How a client agent reaches the certificate authority: any server answers."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, NoReturn

from pyconsul.acl.resolver import Resolver
from pyconsul.errors import CallerError, PyconsulError
from pyconsul.formats import SECOND
from pyconsul.model.authority import Certificate
from pyconsul.net.method import Method
from pyconsul.net.rpc import Reply, RpcServer
from pyconsul.rpc.forwarding.client_side import ClientRpc, ask_server
from pyconsul.server.answering import Answering
from pyconsul.server.authority import AuthorityApi
from pyconsul.server.spiffe import SERVICE, Host
from pyconsul.server.tokens import judged

CLIENT_CERTIFY = Method[tuple[str, str, str], Certificate]("client.certify", SECOND)
"""Argument: secret of a token, name of the service, certificate signing request."""

CLIENT_ROOT = Method[str, bool]("client.another-root", SECOND)
"""Argument: the id of a root. Result: whether another one is active; at the latest after ROOT_SECONDS."""

ROOT_SECONDS = 300.0
AGAIN_SECONDS = 10.0


class ClientAuthority:
    """AuthorityApi on a client agent. ``secret_for`` tells whose token asks for a service's certificate."""

    def __init__(self, rpc: ClientRpc, secret_for: Callable[[str], str]) -> None:
        self._rpc = rpc
        self._secret_for = secret_for

    async def certify(self, name: str, request: str, kind: str = SERVICE, hosts: Sequence[Host] = ()) -> Certificate:
        assert kind == SERVICE and not hosts  # agents ask for their own in agent_certificate.py
        return await ask_server(self._rpc, CLIENT_CERTIFY, (self._secret_for(name), name, request))

    async def begin(self) -> None:
        _refuse()

    async def certify_signer(self, request: str) -> str:
        _refuse()

    async def configure(self, provider: str, config: Mapping[str, Any]) -> None:
        _refuse()

    async def another_root(self, root_id: str) -> None:
        changed = False
        while not changed:
            try:
                changed = await ask_server(self._rpc, CLIENT_ROOT, root_id)
            except PyconsulError:  # no server answers: the certificate holds meanwhile
                await asyncio.sleep(AGAIN_SECONDS)


def _refuse() -> NoReturn:
    """Requests for it are passed on to a server."""
    raise CallerError("this agent is not a server: send the request to a server", 500)


class AuthorityAnswers:
    """Registers the methods on a server."""

    def __init__(self, rpc: RpcServer, authority: AuthorityApi, resolver: Resolver | None) -> None:
        self._authority = authority
        self._resolver = resolver
        self._answering = Answering()
        self.stop = self._answering.stop
        rpc.register_for_clients(CLIENT_CERTIFY, self._on_certify)
        rpc.register_for_clients(CLIENT_ROOT, self._on_root)

    def _on_certify(self, argument: tuple[str, str, str], reply: Reply) -> None:
        self._answering.answer(self._certify(*argument), reply)

    async def _certify(self, secret: str, service: str, request: str) -> Certificate:
        if self._resolver is not None:
            (await judged(self._resolver, secret)).require("service:write", service)
        return await self._authority.certify(service, request)

    def _on_root(self, root_id: str, reply: Reply) -> None:
        self._answering.answer(self._other_root(root_id), reply)

    async def _other_root(self, root_id: str) -> bool:
        with suppress(TimeoutError):
            async with asyncio.timeout(ROOT_SECONDS):
                await self._authority.another_root(root_id)
            return True
        return False
