"""The autopilot configuration as it is stored, and what autopilot finds out about the servers."""

import msgspec

DEFAULTS: dict[str, bool | int | str] = {
    "CleanupDeadServers": True,
    "LastContactThreshold": "200ms",
    "MaxTrailingLogs": 250,
    "MinQuorum": 0,
    "ServerStabilizationTime": "10s",
    "RedundancyZoneTag": "",
    "DisableUpgradeMigration": False,
    "UpgradeVersionTag": "",
}
"""A new cluster has these settings where those of its first leader say nothing else, and what a change leaves out goes
back to them."""


class AutopilotConfig(msgspec.Struct, array_like=True, frozen=True):
    """``config``: the fields of the JSON object by their names."""

    config: dict[str, bool | int | str]
    create_index: int = 0
    modify_index: int = 0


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


class AutopilotState(msgspec.Struct, array_like=True, frozen=True):
    """``servers`` in the order of the Raft configuration. ``failure_tolerance``: how many voters may fail from now on
    without the cluster losing its majority."""

    healthy: bool
    failure_tolerance: int
    servers: list[AutopilotServer]
