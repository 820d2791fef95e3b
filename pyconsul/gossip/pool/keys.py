"""Changes the gossip keys of all members with a query, and summarizes their responses."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal

import msgspec

from pyconsul.errors import DecodeError
from pyconsul.gossip.member import ALIVE
from pyconsul.gossip.queries import QueryOptions
from pyconsul.gossip.serf_messages import KeyRequest, KeyResponse, decode_serf

KeyOperation = Literal["list", "install", "use", "remove"]

if TYPE_CHECKING:
    from pyconsul.gossip.pool.pool import GossipPool  # which uses this module

_QUERIES: dict[KeyOperation, str] = {
    "list": "_serf_list-keys",
    "install": "_serf_install-key",
    "use": "_serf_use-key",
    "remove": "_serf_remove-key",
}


class KeyringReport(msgspec.Struct):
    """The result of a key operation.

    ``messages``: errors by node. ``keys``, ``primary_keys``: how many nodes have each key (in base64). ``nodes``: alive
    members; ``responses``: how many of them responded; ``failures``: how many of these failed. ``error``: empty if all
    members succeeded.
    """

    messages: dict[str, str]
    keys: dict[str, int]
    primary_keys: dict[str, int]
    nodes: int
    responses: int = 0
    failures: int = 0
    error: str = ""


async def run_key_query(pool: GossipPool, operation: KeyOperation, key: bytes, relay_factor: int) -> KeyringReport:
    """Raises CallerError if the query cannot be sent."""
    nodes = sum(member.status == ALIVE for member in pool.members())
    options = QueryOptions(relay_factor=relay_factor)
    result = await pool.query(_QUERIES[operation], KeyRequest(key).encode(), options, enough=nodes)
    report = KeyringReport({}, {}, {}, nodes)
    for node, payload in result.responses.items():
        report.responses += 1
        _count(report, node, payload)
    if report.failures:
        report.error = f"{report.failures}/{nodes} nodes reported failure"
    elif report.responses != nodes:
        report.error = f"{report.responses}/{nodes} nodes reported success"
    return report


def _count(report: KeyringReport, node: str, payload: bytes) -> None:
    try:
        response = decode_serf(payload)
    except DecodeError as error:
        report.failures += 1
        report.messages[node] = f"bad answer: {error}"
        return
    if not isinstance(response, KeyResponse):
        report.failures += 1
        report.messages[node] = "bad answer: not a key response"
        return
    if not response.result:
        report.failures += 1
    if response.message:
        report.messages[node] = response.message
    for key in response.keys:
        report.keys[key] = report.keys.get(key, 0) + 1
    if response.primary_key:
        report.primary_keys[response.primary_key] = report.primary_keys.get(response.primary_key, 0) + 1
