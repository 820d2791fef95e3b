"""Reports for ``doctor`` the servers that run short of disk, memory or quota, and which data takes the most space."""

from collections.abc import Mapping, Sequence
from operator import itemgetter
from typing import Any

from pyconsul.client.http.client import Client
from pyconsul.client.http.errors import ClientError
from pyconsul.model.server_health import DATA_DIR, DISK, MEMORY, QUOTA, REFUSAL, SNAPSHOT
from pyconsul_cli.diagnostics import Finding
from pyconsul_cli.hint_tools import lookup_client
from pyconsul_cli.progress import format_size

TOP = "/v1/operator/top"
TOP_SECONDS_MAX = 15.0
SEE = 'More: "A server runs out of room" in docs/operate/runbook.md.'
MAKE_ROOM = f"Delete data, or give the server more room. {SEE}"
"""The fallback remedy, for a kind of warning that a newer server sends and this version does not know."""
DELETE_COPY = (
    "That data may have writes which the cluster lacks, and it contains all secrets. Delete it when you are sure not "
    'to need it. More: "If the lost servers return" in docs/operate/recovery.md.'
)
REMEDIES = {
    REFUSAL: "Delete data, or raise limits.quota_bytes or free disk space. Deletes and checks go on, and so do new "
    f"instances and tokens unless they leak. {SEE}",
    DISK: f"Delete data, or free disk space, before new keys are refused. {SEE}",
    MEMORY: f"Delete data, or raise its memory limit, before it is killed. {SEE}",
    QUOTA: f"Delete data, or raise the quota: beyond it, new keys are refused. {SEE}",
    SNAPSHOT: f"Free disk space: its log grows until a snapshot succeeds. It retries by itself. {SEE}",
    DATA_DIR: "Restart no server yet: its memory may hold the only copy. First save a backup on another disk with "
    f"pyconsul snapshot save -stale FILE. Then check the directory, its mount and its permissions. {SEE}",
}


def examine(client: Client, servers: Sequence[Mapping[str, Any]]) -> tuple[list[Finding], list[str]]:
    """Returns a finding for each capacity warning of a server, and notes on which data takes the most space.

    ``servers`` is the list of servers in autopilot's health report. A note names the copies that a server keeps from
    before a recovery. Another describes the data of the first server with a warning of another kind than ``DATA_DIR``.
    """
    warned = [(server["Name"], each) for server in servers for each in server.get("Warnings") or ()]
    findings = [
        Finding(f"The server {name} warns that {each['Reason']}.", REMEDIES.get(each["Kind"], MAKE_ROOM))
        for name, each in warned
    ]
    short = [name for name, each in warned if each["Kind"] != DATA_DIR]
    notes = [
        f"At the server {server['Name']}, {copies}. {DELETE_COPY}"
        for server in servers
        if (copies := server.get("LeftOutCopies"))
    ]
    return findings, [*notes, _largest(client, short[0])] if short else notes


def _largest(client: Client, server: str) -> str:
    try:
        with lookup_client(client) as lookup:
            lookup.timeout_s = TOP_SECONDS_MAX
            report = lookup.get(TOP, [("duration", "10ms"), ("server", server), ("stale", "")]).json_object()
    except ClientError as error:
        return f"Which data is largest could not be read: {error}"
    if not report["Tables"]:
        return f"Which data is largest could not be read: {report['Servers'][0]['Error']}"
    table, prefix = (max(report[name], key=itemgetter("Bytes"), default=None) for name in ("Tables", "Prefixes"))
    text = f"The largest table is {_described(table)}."
    if prefix and prefix["Rows"]:
        text += f" Of the keys that this token may read, the largest prefix is {_described(prefix)}."
    return f"{text} See pyconsul top."


def _described(row: Any) -> str:
    return f'"{row["Name"]}" (rows: {row["Rows"]:,}, size: {format_size(row["Bytes"])})'
