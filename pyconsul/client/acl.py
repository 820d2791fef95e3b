"""The client's operations on ACL tokens and policies. docs/operate/access-control.md describes the rules."""

from typing import Any, NamedTuple

from pyconsul.client.http.error_texts import UNKNOWN_TOKEN
from pyconsul.client.requests import MISSING, PermissionDenied, Requests
from pyconsul.codec.duration import format_seconds


class Token(NamedTuple):
    """An ACL token.

    ``secret`` is the secret ID, which clients send with their requests. ``accessor`` is the accessor ID, which
    identifies the token without granting its permissions. ``policies`` has the names of its policies.
    """

    accessor: str
    secret: str
    policies: tuple[str, ...]
    description: str


Tokens = list[Token]


class AsyncAcl:
    """Manages ACL policies and tokens. It is available as ``client.acl``."""

    def __init__(self, requests: Requests) -> None:
        self._requests = requests

    async def bootstrap(self) -> Token:
        """Creates and returns the cluster's initial management token, which has all permissions.

        This works only once: later calls raise PermissionDenied.
        """
        return _token((await self._requests.put_json("/v1/acl/bootstrap")).json_object())

    async def put_policy(self, name: str, rules: str, *, description: str = "") -> None:
        """Creates the ACL policy with this name, or replaces its rules and description.

        A policy that is restricted to some datacenters stays so.

        ``rules`` is the policy's text, such as ``key_prefix "app/" { policy = "write" }``. Raises StatusError if the
        rules are invalid.
        """
        former = await self._policy_named(name)
        which = f"/{former['ID']}" if former else ""
        body = {"Name": name, "Rules": rules, "Description": description, "Datacenters": former.get("Datacenters")}
        await self._requests.put_json(f"/v1/acl/policy{which}", body)

    async def _policy_named(self, name: str) -> dict[str, Any]:
        """Returns the policy with this name, or an empty dictionary if there is none."""
        try:
            known = await self._requests.read(f"/v1/acl/policy/name/{name}")
        except PermissionDenied as error:
            # Consul 1.10 reports an unknown policy like an unknown token. If it is the token, the write fails too.
            if UNKNOWN_TOKEN.matches(error):
                return {}
            raise
        return {} if known.status == MISSING else known.json_object()

    async def create_token(self, *policies: str, description: str = "", ttl_s: float | None = None) -> Token:
        """Creates and returns an ACL token with the permissions of the named policies.

        The token expires after ``ttl_s`` seconds, which must be at least 60. With None or 0, it never expires. Raises
        StatusError if a policy does not exist.
        """
        body: dict[str, Any] = {"Policies": [{"Name": name} for name in policies], "Description": description}
        if ttl_s is not None:
            body["ExpirationTTL"] = format_seconds(ttl_s)
        return _token((await self._requests.put_json("/v1/acl/token", body)).json_object())

    async def delete_token(self, accessor: str) -> None:
        """Revokes the ACL token with this accessor ID by deleting it."""
        await self._requests.send("DELETE", f"/v1/acl/token/{accessor}")

    async def tokens(self) -> Tokens:
        """Returns all ACL tokens. Unless the client's token has ``acl:write``, their secrets read ``<hidden>``."""
        return [_token(row) for row in (await self._requests.send("GET", "/v1/acl/tokens")).json_objects()]


def _token(row: dict[str, Any]) -> Token:
    policies = tuple(policy["Name"] for policy in row.get("Policies") or ())
    return Token(row["AccessorID"], row["SecretID"], policies, row["Description"])
