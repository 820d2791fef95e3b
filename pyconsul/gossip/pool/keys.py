"""Changes the gossip keys of all members with a query, and summarizes their responses."""

from collections.abc import Mapping
from typing import Literal

import msgspec

from pyconsul.errors import DecodeError
from pyconsul.gossip.serf_messages import KeyResponse, decode_serf

KeyOperation = Literal["list", "install", "use", "remove"]


KEY_QUERIES: dict[KeyOperation, str] = {
    "list": "_serf_list-keys",
    "install": "_serf_install-key",
    "use": "_serf_use-key",
    "remove": "_serf_remove-key",
}


class KeyringReport(msgspec.Struct):
    """The result of a keyring operation across all members of a pool.

    ``messages`` holds the error messages by node. ``keys`` and ``primary_keys`` count the nodes that have each key,
    which is in base64. ``nodes`` is the number of alive members, ``responses`` how many responded, and ``failures`` how
    many responses were errors. ``error`` is empty if all members succeeded.
    """

    messages: dict[str, str]
    keys: dict[str, int]
    primary_keys: dict[str, int]
    nodes: int
    responses: int = 0
    failures: int = 0
    error: str = ""


def keyring_report(responses: Mapping[str, bytes], nodes: int) -> KeyringReport:
    """Sums up the responses to a key query, by node. ``nodes``: how many members should have responded."""
    report = KeyringReport({}, {}, {}, nodes)
    for node, payload in responses.items():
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
