"""Puts the problems of sick servers into words, with their remedies, for ``doctor``."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from pyconsul.client.http.client import Client
from pyconsul.client.http.errors import ClientError
from pyconsul.model.server_health import BEHIND, DISK_FULL, DISK_STALLED, OUT_OF_SERVICE, STARVED
from pyconsul_cli import verification
from pyconsul_cli.diagnostics import Finding
from pyconsul_cli.hint_tools import lookup_client

PATH = "/v1/operator/autopilot/health"
SEE = 'See "A server is sick" in docs/reference/repair.md.'
REMEDIES = {
    DISK_FULL: f"Make room in its data directory, or raise its limit of open files if its log says so. {SEE}",
    DISK_STALLED: f"Check its disk, and what else writes to it. Stop no other server meanwhile. {SEE}",
    STARVED: f"Raise its limit of processor time, or relieve its host. Check for swapping. {SEE}",
    BEHIND: f"If it stays so, check its processor load and its network to the leader. {SEE}",
    OUT_OF_SERVICE: verification.REMEDY,
}


def examine(client: Client, differing: bool) -> tuple[list[Finding], list[str]]:
    """Findings and notes from the leader's view. ``differing``: servers out of service are reported already."""
    try:
        with lookup_client(client) as lookup:
            response = lookup.request("GET", PATH)
        health = (response if response.status == 429 else response.expect_ok()).json_object()
    except ClientError as error:
        return [], [f"Whether all servers are healthy could not be read: {error}"]
    servers = sorted(health["Servers"] or (), key=lambda server: str(server["Name"]))
    findings = [finding for server in servers for finding in _findings(server, differing)]
    notes = [
        f"Autopilot counts {server['Name']} as unhealthy since {server['StableSince']}: it lags or does not reply."
        for server in servers
        if not server["Healthy"] and server["SerfStatus"] == "alive" and not server.get("Problems")
    ]
    return findings, notes


def _findings(server: Mapping[str, Any], differing: bool) -> Iterator[Finding]:
    for problem in server.get("Problems") or ():
        kind = problem["Kind"]
        is_effect = kind == BEHIND and len(server["Problems"]) > 1
        if not is_effect and not (differing and kind == OUT_OF_SERVICE):
            what = f"The server {server['Name']} is sick since {problem['Since']}: {problem['Reason']}."
            yield Finding(what, REMEDIES.get(kind, SEE))
