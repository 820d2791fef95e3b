"""The source or the target of a migration, through its HTTP API alone: it may be Consul or pyconsul."""

from __future__ import annotations

import time
from base64 import b64encode
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import msgspec

from pyconsul.acl.resolver import ANONYMOUS_ID
from pyconsul.client.aio import LoopTransport
from pyconsul.client.http.errors import AnswerError, ClientError, StatusError
from pyconsul.client.http.settings import Settings
from pyconsul.client.requests import Requests, encode, objects
from pyconsul_cli.migration.cluster import ACL_DISABLED
from pyconsul_cli.migration.diff import MARKER, TRANSACTION_BYTES_MAX, Changes, Pair, keys_to_copy

TIMEOUT_SECONDS = 300.0
"""The timeout for listing all keys."""
WAIT_SECONDS = 60.0
ELECTION_SECONDS = 60.0
"""How long writes are retried while a cluster has no leader."""
FILTERED = "x-consul-results-filtered-by-acls"
FIRST_TOKENS = ("Initial Management Token", "Master Token")
"""The descriptions that servers give to the token of ``acl.tokens.initial_management``."""
REPLACEMENT_CHARACTER = "\ufffd"
"""Replaces invalid UTF-8 in JSON."""


@dataclass(slots=True)
class Listing:
    """A cluster's keys below a prefix.

    ``index``: for the next blocking query. ``mark``: the marker key of a migration to this cluster. ``locked``: the
    number of locked keys. ``temporary``: how many of them are ephemeral, and so not in ``keys``.
    """

    keys: dict[str, Pair]
    index: int
    mark: Pair | None
    locked: int
    temporary: int


class ClusterClient:
    """``prefix``: of the keys that are copied."""

    def __init__(self, settings: Settings, prefix: str) -> None:
        self.settings = settings
        self.url = f"{settings.scheme}://{settings.socket_path or settings.authority}{settings.prefix}"
        self._prefix = prefix
        self._transport = LoopTransport(settings)
        self._requests = Requests(self._transport, timeout_s=TIMEOUT_SECONDS)
        self._temporary: dict[str, bool] = {}
        """By session: whether its behavior is ``delete``."""

    async def close(self) -> None:
        await self._transport.close()

    async def require_access(self, access: str) -> None:
        """Raises ClientError unless the token has this access to all keys: ACL-filtered listings look complete."""
        checks = [
            {"Resource": "key", "Access": access, "Segment": self._prefix},
            {"Resource": "session", "Access": "read", "Segment": ""},
        ]
        response = await self._requests.send(
            "POST", "/v1/internal/acl/authorize", (), encode(checks), refused=ACL_DISABLED, again=True
        )
        if response.status == ACL_DISABLED:
            return
        rules = [
            f'{check["Resource"]}_prefix "{check["Segment"]}" {{ policy = "{check["Access"]}" }}'
            for check, result in zip(checks, response.json_objects(), strict=True)
            if not result["Allow"]
        ]
        if rules:
            raise ClientError(f"the token for {self.url} lacks rights: {' '.join(rules)}")

    async def may_hide_keys(self) -> bool:
        """Whether ACLs may leave keys out of a listing without a sign: Consul gives none before 1.11, or without a
        token.
        """
        check = encode([{"Resource": "key", "Access": "write-prefix", "Segment": self._prefix}])
        send = self._requests.send
        response = await send("POST", "/v1/internal/acl/authorize", (), check, refused=ACL_DISABLED, again=True)
        if response.status == ACL_DISABLED or response.json_objects()[0]["Allow"]:
            return False
        if not self.settings.token:
            return True
        # This kind came with the same version. Unlike the version, it can be asked for without any permissions.
        try:
            await send("GET", "/v1/config/exported-services", retry_s=0.0)
        except StatusError:
            return True
        return False

    async def read(self, after: int = 0) -> Listing:
        """A consistent read of all keys; with ``after``, a blocking query on that index."""
        query = [("recurse", "")] if after else [("recurse", ""), ("consistent", "")]
        response = await self._requests.changed(f"/v1/kv/{self._prefix}", query, after, WAIT_SECONDS)
        if response.headers.get(FILTERED) == "true":
            raise ClientError(f"the token for {self.url} may not read all keys: it needs key:read on {self._prefix!r}")
        try:
            pairs = [] if response.status == 404 else msgspec.json.decode(response.body, type=list[Pair])
        except msgspec.MsgspecError as error:
            raise AnswerError(f"{self.url} does not answer as an agent does: {error}") from error
        for pair in pairs:
            if REPLACEMENT_CHARACTER in pair.key:
                raise ClientError(f"the name of key {pair.key!r} is no text: only a snapshot can move it (-snapshot)")
        mark, temporary = self._prefix + MARKER, await self._temporary_sessions(pairs)
        return Listing(
            keys_to_copy(pairs, mark, temporary),
            response.index,
            next((pair for pair in pairs if pair.key == mark), None),
            sum(bool(pair.session) for pair in pairs),
            sum(pair.session in temporary for pair in pairs),
        )

    async def _temporary_sessions(self, pairs: list[Pair]) -> set[str]:
        """The sessions whose keys are deleted when they are invalidated."""
        if any(pair.session and pair.session not in self._temporary for pair in pairs):
            for session in await self.sessions():
                self._temporary[session["ID"]] = session.get("Behavior") == "delete"
        return {session for session, ends in self._temporary.items() if ends}

    async def sessions(self) -> Sequence[dict[str, Any]]:
        return objects(await self._requests.read("/v1/session/list"))

    async def count_services(self) -> int:
        """Without that of the servers. Those that ACLs hide count as one."""
        response = await self._requests.read("/v1/catalog/services")
        return len(response.json_object().keys() - {"consul"}) + (response.headers.get(FILTERED) == "true")

    async def count_other_tokens(self) -> int:
        """Without those of every new cluster, and the one in use."""
        response = await self._requests.send("GET", "/v1/acl/tokens", refused=ACL_DISABLED)
        if response.status == ACL_DISABLED:
            return 0
        own = (await self._requests.send("GET", "/v1/acl/token/self")).json_object()["AccessorID"]
        tokens = [token for token in response.json_objects() if token["AccessorID"] not in (own, ANONYMOUS_ID)]
        return sum(token["Description"] not in FIRST_TOKENS for token in tokens)

    async def write(self, changes: Changes, source: str) -> None:
        """Writes one of ``batches``. ``source``: the source's URL, for the marker."""
        # Rewriting an unchanged key keeps its index, so the marker changes each time.
        mark = Pair(self._prefix + MARKER, marker_value(source), time.time_ns())
        steps = [_step("set", pair.key, pair) for pair in (*changes.written, mark)]
        body = msgspec.json.encode([*steps, *(_step("delete", key) for key in changes.deleted)])
        if len(body) > TRANSACTION_BYTES_MAX:
            # A single large value. Its key fits into a URL path: otherwise only a transaction could have written it.
            [pair] = changes.written
            flags = [("flags", str(pair.flags))]
            await self._requests.send(
                "PUT", f"/v1/kv/{pair.key}", flags, pair.value, retry_s=ELECTION_SECONDS, again=True
            )
            body = msgspec.json.encode(steps[1:])
        await self._requests.send("PUT", "/v1/txn", (), body, retry_s=ELECTION_SECONDS, again=True)

    async def delete_marker(self) -> None:
        await self._requests.send("DELETE", f"/v1/kv/{self._prefix}{MARKER}", again=True)


def marker_value(source: str) -> bytes:
    return f"'pyconsul migrate' copies keys from {source} to here, and deletes this key at the end".encode()


def _step(verb: str, key: str, pair: Pair | None = None) -> dict[str, Any]:
    fields: dict[str, Any] = {"Verb": verb, "Key": key}
    if pair is not None:
        fields |= {"Value": b64encode(pair.value or b"").decode(), "Flags": pair.flags}
    return {"KV": fields}
