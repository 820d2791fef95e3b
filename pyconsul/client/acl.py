"""ACL tokens and policies. The rules: docs/reference/access-control.md."""

from __future__ import annotations

from typing import Any, NamedTuple

from pyconsul.client.requests import MISSING, Requests
from pyconsul.codec.duration import format_seconds


class Token(NamedTuple):
    """``secret`` is what clients send; ``accessor`` identifies the token everywhere else."""

    accessor: str
    secret: str
    policies: tuple[str, ...]
    description: str


Tokens = list[Token]


class AsyncAcl:
    def __init__(self, requests: Requests) -> None:
        self._requests = requests

    async def bootstrap(self) -> Token:
        """Creates the initial management token. Works once in the life of a cluster."""
        return _token((await self._requests.put_json("/v1/acl/bootstrap")).json_object())

    async def put_policy(self, name: str, rules: str, *, description: str = "") -> None:
        """Creates a policy or changes it. ``rules``: such as ``key_prefix "app/" { policy = "write" }``."""
        known = await self._requests.read(f"/v1/acl/policy/name/{name}")
        which = "" if known.status == MISSING else f"/{known.json_object()['ID']}"
        body = {"Name": name, "Rules": rules, "Description": description}
        await self._requests.put_json(f"/v1/acl/policy{which}", body)

    async def create_token(self, *policies: str, description: str = "", ttl_s: float | None = None) -> Token:
        """A token with the permissions of these policies. ``ttl_s``: its lifetime, at least a minute."""
        body: dict[str, Any] = {"Policies": [{"Name": name} for name in policies], "Description": description}
        if ttl_s is not None:
            body["ExpirationTTL"] = format_seconds(ttl_s)
        return _token((await self._requests.put_json("/v1/acl/token", body)).json_object())

    async def delete_token(self, accessor: str) -> None:
        await self._requests.send("DELETE", f"/v1/acl/token/{accessor}")

    async def tokens(self) -> Tokens:
        """Without ``acl:write``, their secrets are ``<hidden>``."""
        return [_token(row) for row in (await self._requests.send("GET", "/v1/acl/tokens")).json_objects()]


def _token(row: dict[str, Any]) -> Token:
    policies = tuple(policy["Name"] for policy in row.get("Policies") or ())
    return Token(row["AccessorID"], row["SecretID"], policies, row["Description"])
