"""A client agent's access to the catalog, and the choice of an ACL token for each of its own reads and writes."""

from typing import Any

from pyconsul.acl.resolver import Resolver
from pyconsul.errors import PyconsulError
from pyconsul.local.agent_tokens import AgentTokenStore
from pyconsul.local.catalog_diff import given_secret
from pyconsul.local.state import LocalState
from pyconsul.rpc.forwarding.client_side import ClientRpc
from pyconsul.rpc.forwarding.consensus import ClientConsensus
from pyconsul.server.backend import ConsensusApi, ReadMode, resolve_token
from pyconsul.state.catalog import Catalog
from pyconsul.state.fsm.commands import Command, Deregister, Register


class ClientCatalog:
    """A client agent's ``CatalogAccess`` (local/cluster.py). ``resolver`` is None while ACLs are disabled."""

    def __init__(self, rpc: ClientRpc, state: LocalState, tokens: AgentTokenStore, resolver: Resolver | None) -> None:
        self.consensus = ClientConsensus(rpc, state.node, self._secret_for)
        self._rpc = rpc
        self._state = state
        self._tokens = tokens
        self._resolver = resolver

    async def read(self) -> ConsensusApi:
        await self.consensus.read(ReadMode.DEFAULT)
        return self.consensus

    async def read_node(self, node: str) -> Catalog:
        consensus = ClientConsensus(self._rpc, node, self._secret_for)
        await consensus.read(ReadMode.STALE)
        return consensus.store.catalog

    async def write(self, command: Register | Deregister, secret: str) -> bool:
        return await self.consensus.write_as(command, secret)

    def other_secrets(self, denied: Register | Deregister) -> list[str]:
        """Returns the agent token for a registration, and for a removal the token that has written the service."""
        tokens, state = self._tokens.now, self._state
        if isinstance(denied, Register):
            others = [tokens.own]
        else:
            check = state.listed_checks.get(denied.check_id.lower())
            given = state.secrets.get(denied.service_id if check is None else check.service_id)
            others = [given] if given else [tokens.config_file_service_registration, tokens.default]
        return [each for each in others if each not in ("", self._secret_for(denied))]

    async def may_write(self, secret: str, service: str) -> bool:
        if self._resolver is None:
            return True
        try:
            return (await resolve_token(self._resolver, secret)).allows("service:write", service)
        except PyconsulError:
            # The health check is then synced in a separate write with this token, and that write reports the error.
            return False

    def _secret_for(self, command: Command[Any] | None) -> str:
        """Returns the ACL token with which the agent sends one of its own reads (None) or writes to the servers.

        A service is written with the token that registered it. Without one, it gets the token for configured services
        if that applies, or else the default token. Everything else uses the agent token, unless a configuration file
        gives a check its own.
        """
        tokens = self._tokens.now
        if not isinstance(command, Register):
            return tokens.own
        given = given_secret(self._state, command)
        if command.service is not None:
            is_configured = command.service.id in self._state.configured_services
            return given or (tokens.config_file_service_registration if is_configured else "") or tokens.default
        return given or tokens.own
