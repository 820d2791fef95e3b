"""One of the two clusters, by its HTTP API alone: it may be Consul or pyconsul."""

from __future__ import annotations

import time
from base64 import b64encode
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import msgspec

from pyconsul.client.aio import LoopTransport
from pyconsul.client.http.errors import AnswerError, ClientError
from pyconsul.client.http.settings import Settings
from pyconsul.client.requests import Requests, encode, objects
from pyconsul_cli.migration.compare import MARK, TRANSACTION_BYTES_MAX, Changes, Pair, lasting

ANSWER_S = 300.0
"""How long a cluster may take for all its keys."""
WAIT_S = 60.0
ELECTION_S = 60.0
"""How long a cluster may be without a leader while it is written to."""
NO_ACCESS_CONTROL = 401
NO_TEXT = "\ufffd"
"""Stands in JSON for bytes that are no text."""


@dataclass(slots=True)
class Content:
    """What a cluster has below a prefix.

    ``index``: to wait for the next change. ``mark``: that of a migration to here. ``locked``: how many keys are locked,
    ``temporary``: how many of them go with their session and are not in ``keys``.
    """

    keys: dict[str, Pair]
    index: int
    mark: Pair | None
    locked: int
    temporary: int


class Side:
    """``prefix``: of the keys that are copied."""

    def __init__(self, settings: Settings, prefix: str) -> None:
        self.settings = settings
        self.url = f"{settings.scheme}://{settings.socket_path or settings.authority}{settings.prefix}"
        self._prefix = prefix
        self._transport = LoopTransport(settings)
        self._requests = Requests(self._transport, timeout_s=ANSWER_S)
        self._temporary: dict[str, bool] = {}
        """Whether the keys of a session are deleted at its end."""

    async def close(self) -> None:
        await self._transport.close()

    async def demand(self, access: str) -> None:
        """Raises ClientError unless the token may read or write all keys: to one that may not, lists look complete."""
        questions = [
            {"Resource": "key", "Access": access, "Segment": self._prefix},
            {"Resource": "session", "Access": "read", "Segment": ""},
        ]
        answer = await self._requests.send(
            "POST", "/v1/internal/acl/authorize", (), encode(questions), refused=NO_ACCESS_CONTROL, again=True
        )
        if answer.status == NO_ACCESS_CONTROL:
            return
        rules = [
            f'{asked["Resource"]}_prefix "{asked["Segment"]}" {{ policy = "{asked["Access"]}" }}'
            for asked, told in zip(questions, answer.json_objects(), strict=True)
            if not told["Allow"]
        ]
        if rules:
            raise ClientError(f"the token for {self.url} lacks rights: {' '.join(rules)}")

    async def read(self, after: int = 0) -> Content:
        """All keys as they are now; with ``after``, once they have changed since that index, or after a while."""
        query = [("recurse", "")] if after else [("recurse", ""), ("consistent", "")]
        answer = await self._requests.changed(f"/v1/kv/{self._prefix}", query, after, WAIT_S)
        if answer.headers.get("x-consul-results-filtered-by-acls") == "true":
            raise ClientError(f"the token for {self.url} may not read all keys: it needs key:read on {self._prefix!r}")
        try:
            pairs = [] if answer.status == 404 else msgspec.json.decode(answer.body, type=list[Pair])
        except msgspec.MsgspecError as error:
            raise AnswerError(f"{self.url} does not answer as an agent does: {error}") from error
        for pair in pairs:
            if NO_TEXT in pair.key:
                raise ClientError(f"the name of key {pair.key!r} is no text: only a snapshot can move it (-snapshot)")
        mark, temporary = self._prefix + MARK, await self._temporary_sessions(pairs)
        return Content(
            lasting(pairs, mark, temporary),
            answer.index,
            next((pair for pair in pairs if pair.key == mark), None),
            sum(bool(pair.session) for pair in pairs),
            sum(pair.session in temporary for pair in pairs),
        )

    async def _temporary_sessions(self, pairs: list[Pair]) -> set[str]:
        """Those whose keys are deleted at their end."""
        if any(pair.session and pair.session not in self._temporary for pair in pairs):
            for session in await self.sessions():
                self._temporary[session["ID"]] = session.get("Behavior") == "delete"
        return {session for session, ends in self._temporary.items() if ends}

    async def sessions(self) -> Sequence[dict[str, Any]]:
        return objects(await self._requests.read("/v1/session/list"))

    async def write(self, changes: Changes, source: str) -> None:
        """One of ``batches``. ``source``: where it comes from, for the mark."""
        # A key that is written as it was keeps its index. So the mark is never the same.
        mark = Pair(self._prefix + MARK, mark_value(source), time.time_ns())
        steps = [_step("set", pair.key, pair) for pair in (*changes.written, mark)]
        body = msgspec.json.encode([*steps, *(_step("delete", key) for key in changes.deleted)])
        if len(body) > TRANSACTION_BYTES_MAX:
            # It is one value alone. Its name fits into a path: otherwise it could only have come by a transaction.
            [pair] = changes.written
            flags = [("flags", str(pair.flags))]
            await self._requests.send("PUT", f"/v1/kv/{pair.key}", flags, pair.value, retry_s=ELECTION_S, again=True)
            body = msgspec.json.encode(steps[1:])
        await self._requests.send("PUT", "/v1/txn", (), body, retry_s=ELECTION_S, again=True)

    async def take_mark_away(self) -> None:
        await self._requests.send("DELETE", f"/v1/kv/{self._prefix}{MARK}", again=True)


def mark_value(source: str) -> bytes:
    return f"'pyconsul migrate' copies keys from {source} to here, and deletes this key at the end".encode()


def _step(verb: str, key: str, pair: Pair | None = None) -> dict[str, Any]:
    fields: dict[str, Any] = {"Verb": verb, "Key": key}
    if pair is not None:
        fields |= {"Value": b64encode(pair.value or b"").decode(), "Flags": pair.flags}
    return {"KV": fields}
