"""An agent in memory with the auth method ``ci``, and the requests of logins."""

from typing import Any

from tests.kit.memory import MANAGEMENT, MemoryAgent
from tests.support.identity_provider import Issuer


async def trusting(issuer: Issuer, **method: Any) -> MemoryAgent:
    """An API that lets the issuer's people in."""
    agent = await MemoryAgent().with_acls(token="")
    config = {
        "JWTValidationPubKeys": [issuer.public],
        "BoundIssuer": "ci",
        "BoundAudiences": ["consul"],
        "ClaimMappings": {"team": "team"},
        "ListClaimMappings": {"groups": "groups"},
    }
    await agent.ask(
        "PUT", "/v1/acl/auth-method", {"Name": "ci", "Type": "jwt", "Config": config, **method}, token=MANAGEMENT
    )
    return agent


async def rule(agent: MemoryAgent, status: int = 200, **fields: str) -> Any:
    usual = {"AuthMethod": "ci", "BindType": "service", "BindName": "${value.team}-web"}
    return await agent.ask("PUT", "/v1/acl/binding-rule", {**usual, **fields}, status, token=MANAGEMENT)


async def login(agent: MemoryAgent, bearer: str, status: int = 200) -> Any:
    return await agent.ask("POST", "/v1/acl/login", {"AuthMethod": "ci", "BearerToken": bearer}, status)
