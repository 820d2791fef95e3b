"""Recordings that are not played here, and those that do not hold, each with its reason."""

from __future__ import annotations

from compat.cli.recordings import Recording

GROUPS_NOT_PLAYED = {
    "agent": "test_cli_agent.py plays them",
    "acl": "test_cli_access.py plays them",
    "login": "test_cli_access.py plays them",
    "logout": "test_cli_access.py plays them",
}
"""Whole groups that this file leaves out."""

EXCEPTIONS = {
    "validate: byte order mark": "files with byte order marks are read",
    **dict.fromkeys(
        (
            "validate: log level is not checked",
            "validate: stanza tls",
            "validate: tls stanza with parts",
            "validate: old TLS keys",
            "validate: verify_incoming without CA, tls stanza",
            "validate: checks with udp and os_service",  # without systemctl
        ),
        "validate refuses what the agent would not start with",
    ),
    "kv import: stops at the first error": "nothing of a file with a mistake is written",
    "kv put: -base64 with invalid data": "nothing is written, and the exit code says so",
    "config: write broken HCL": "the error says only once what failed, and names another column",
}
"""By title: why we differ."""


def lacking(recording: Recording) -> str:
    """Which feature that is not served the recording needs; empty for none."""
    if recording.argv[:2] == ["services", "export"]:
        return "clusters that share services are not served"
    return ""


def reason(recording: Recording) -> str:
    """Why the recording need not hold; empty when it must."""
    if recording.title in EXCEPTIONS:
        return EXCEPTIONS[recording.title]
    if "Available commands" in recording.stdout + recording.stderr:
        return "our command list has other rows; tests/unit/cli/test_dispatch.py checks its shape"
    if lacking(recording):
        return lacking(recording)
    if recording.group == "snapshot":
        return "its files are not recorded; tests/unit/cli/test_snapshot_commands.py compares the texts"
    if recording.group in GROUPS_NOT_PLAYED:
        return GROUPS_NOT_PLAYED[recording.group]
    return ""
