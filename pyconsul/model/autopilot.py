"""The autopilot configuration as it is stored, and what autopilot finds out about the servers."""

from typing import Any

import msgspec

from pyconsul.codec.duration import format_duration
from pyconsul.codec.fields import (
    DURATION,
    FLAG,
    TEXT,
    UNSIGNED,
    Field,
    Kind,
)
from pyconsul.model.common import INDEXES
from pyconsul.model.format_status import FormatStatus
from pyconsul.model.server_health import Problem

_DURATION_TEXT = DURATION._replace(read=lambda value: format_duration(DURATION.read(value)), serialize=None)
"""Stored in Go's notation."""

_SETTINGS: dict[str, tuple[Kind, bool | int | str]] = {
    "CleanupDeadServers": (FLAG, True),
    "LastContactThreshold": (_DURATION_TEXT, "200ms"),
    "MaxTrailingLogs": (UNSIGNED, 250),
    "MinQuorum": (UNSIGNED, 0),
    "ServerStabilizationTime": (_DURATION_TEXT, "10s"),
    "RedundancyZoneTag": (TEXT, ""),
    "DisableUpgradeMigration": (FLAG, False),
    "UpgradeVersionTag": (TEXT, ""),
}
DEFAULTS = {name: default for name, (_, default) in _SETTINGS.items()}
"""A new cluster has these settings unless its first leader is configured otherwise. An update resets what it leaves
out."""
_FIELDS = tuple(Field(name, name, kind) for name, (kind, _) in _SETTINGS.items())
AUTOPILOT = (*_FIELDS, *INDEXES)
AUTOPILOT_REQUEST = (*_FIELDS, *(field._replace(attribute="") for field in INDEXES))


class AutopilotConfig(msgspec.Struct, array_like=True, frozen=True):
    """``config``: the fields of the JSON object by their names."""

    config: dict[str, bool | int | str]
    create_index: int = 0
    modify_index: int = 0

    def serialize(self) -> dict[str, Any]:
        return {**DEFAULTS, **self.config, "CreateIndex": self.create_index, "ModifyIndex": self.modify_index}


class AutopilotServer(msgspec.Struct, array_like=True, frozen=True):
    """One Raft peer. ``node_status``: alive, left, failed or none (gossip does not know it). ``stable_since_ns``: when
    ``healthy`` last changed, in nanoseconds since 1970. ``meta``: of the node in the catalog, None: not registered.
    ``format``, ``release``: what it can read, and pyconsul's version (formats.py); 0 and empty from older leaders."""

    id: str
    name: str
    address: str
    node_status: str
    version: str
    leader: bool
    voter: bool
    read_replica: bool
    last_contact_ns: int
    last_term: int
    last_index: int
    healthy: bool = False
    stable_since_ns: int = 0
    meta: dict[str, str] | None = None
    format: int = 0
    release: str = ""


class AutopilotSummary(msgspec.Struct, array_like=True, frozen=True):
    """What every server reports of autopilot's state in its metrics. The default is that without a leader."""

    healthy: bool = False
    failure_tolerance: int = 0


class PlainAutopilotState(msgspec.Struct, array_like=True, frozen=True):
    """``servers`` in the order of the Raft configuration. ``failure_tolerance``: how many voters may fail from now on
    without the cluster losing its majority. Servers before format 5 exchange only this much."""

    healthy: bool
    failure_tolerance: int
    servers: list[AutopilotServer]


class AutopilotState(PlainAutopilotState, frozen=True):
    """``problems``: what the sick servers report, by their IDs, the cause first. ``stored``: of the data."""

    problems: dict[str, list[Problem]] = {}
    stored: FormatStatus | None = None
