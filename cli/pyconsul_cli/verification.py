"""Formats the result of comparing the servers' replicated state, for ``operator raft verify`` and ``doctor``."""

from collections.abc import Iterator, Mapping
from pathlib import PurePath
from typing import Any

from pyconsul.client.http.client import Answer
from pyconsul.model.verification import AGREES, DIFFERS, DISPUTE_COPY, UNVERIFIED

PATH = "/v1/operator/raft/verify"
ASK_ANOTHER = (
    "this agent, or the server that it uses, is out of service, because its state differs from that of the other "
    "servers. Ask one of those, with -http-addr."
)
MORE = 'More: "A server differs from the others" in docs/operate/runbook.md.'
REMEDY = f"Remove no other server, and run pyconsul operator raft verify to see whether it is resolved. {MORE}"
LEADERLESS_REMEDY = f"Start all stopped servers, and remove none: a repair needs a leader. {MORE}"

VerificationJson = Mapping[str, Any]
"""The parsed JSON response of ``/v1/operator/raft/verify``."""


def is_unsupported(response: Answer) -> bool:
    """Returns whether the response shows that the servers are Consul's, which cannot verify their state.

    The status is 404, or 501 if such servers are in another datacenter.
    """
    return response.status in (404, 501)


def exit_code(result: VerificationJson) -> int:
    return {AGREES: 0, DIFFERS: 2}.get(result["Status"], 1)


def table(result: VerificationJson) -> list[tuple[str, ...]]:
    rows = [
        (each["Node"], each["ID"], each["Status"], str(each["InService"]).lower(), ",".join(each["Tables"]) or "-")
        for each in _servers(result)
    ]
    return [("Node", "ID", "Result", "In Service", "Differing Tables"), *rows]


def summary(result: VerificationJson) -> list[str]:
    """Returns the lines to print below the table of servers. The last line gives the conclusion or the next step."""
    lines = [*notes(result), *differences(result)]
    if result["Status"] == DIFFERS:
        return [*lines, REMEDY]
    if result["Status"] != AGREES:
        return [*lines, "No difference was found, but not all servers were compared. Resolve that, and verify again."]
    return [*lines, f"All servers have the same state at index {result['Index']}."]


def differences(result: VerificationJson) -> Iterator[str]:
    """Yields a sentence for each server whose state differs, naming the differing tables if they are known.

    A quarantined server may no longer know these tables after a restart.
    """
    for server in _servers(result):
        if server["Status"] == DIFFERS:
            tables = [f'"{name}"' for name in server["Tables"]]
            where = f" in the table{'s' if len(tables) > 1 else ''} {', '.join(tables)}" if tables else ""
            yield f"The state of {server['Node']} differs{where}: {server['Detail']}."


def notes(result: VerificationJson) -> Iterator[str]:
    """Yields notes about servers that were not compared, and about servers that keep a copy of their former state."""
    for server in _servers(result):
        node = server["Node"]
        if server["Status"] == UNVERIFIED:
            yield f"The state of {node} was not compared: {server['Detail']}."
        if server["Copies"]:
            # A server saves the copy before it is repaired, so a copy does not prove that the repair succeeded.
            what = "has saved its state for a repair" if server["Status"] == DIFFERS else "was repaired"
            copy = "Its former state"
            if PurePath(server["Copies"][-1]).name.startswith(DISPUTE_COPY):
                what, copy = "has saved its state in a dispute", "The copy"
            yield (
                f"{node} {what}. {copy} is on that host in {', '.join(server['Copies'])}. Such a file is an "
                "archive like those of snapshot save, and holds secrets: delete it once you have examined it."
            )


def _servers(result: VerificationJson) -> list[Mapping[str, Any]]:
    return sorted(result["Servers"], key=lambda server: str(server["Node"]))
