"""Settings of a consensus server, which are parts of the agent's configuration."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import msgspec

from pyconsul.config.sections import KeyHistory, Limits, Ports, RaftTiming, RaftVerification
from pyconsul.config.setting import default
from pyconsul.model.config_entry import ConfigEntry

TICK_SECONDS = 0.05
"""One tick of the consensus core at ``raft_multiplier`` 1."""

HEARTBEAT_TICKS = 2
ELECTION_TICKS = 14
"""Election timeouts are drawn from 0.7 to 1.4 s at multiplier 1: failover takes well under 2 s, and a follower has to
miss seven heartbeats in a row before it starts a pre-vote (docs/decisions, "Election timeouts").
"""


class ServerConfig(msgspec.Struct, frozen=True, kw_only=True):
    """Addresses are IP addresses. With port 0 the system chooses one (for tests).

    ``bootstrap``: start a new cluster alone if there is no state yet.
    ``bootstrap_expect`` 0: wait until an existing cluster adds this server.
    """

    node_name: str
    node_id: str
    datacenter: str
    data_dir: Path
    bind_address: str
    advertise_address: str
    rpc_port: int = default(Ports).server
    rpc_hold_seconds: float
    session_ttl_min_seconds: float
    raft: RaftTiming = default(RaftTiming)
    """The settings in effect (``RaftTiming.in_effect``)."""
    raft_skip_entries: tuple[str, ...] = ()
    raft_verification: RaftVerification = default(RaftVerification)
    limits: Limits = default(Limits)
    key_history: KeyHistory = default(KeyHistory)
    format_upgrade_delay_seconds: float = -1.0
    """Negative: ``key_history`` decides."""
    bootstrap: bool = False
    join: tuple[str, ...] = ()
    """Join addresses. If a cluster exists there, ``bootstrap`` does not start another."""
    bootstrap_expect: int = 0
    autopilot: dict[str, bool | int | str] = {}
    ca_config: dict[str, Any] | None = None
    """``connect.ca_config``; None: Connect is disabled."""
    initial_management: str | None = None
    """The secret of the management token that the leader creates; may be empty. None: ACLs are disabled."""
    primary_datacenter: str = ""
    """The source of ACLs, config entries and the CA root; empty: this datacenter."""
    primary_datacenter_confirmed: bool = False
    replicates_tokens: bool = False
    """Tokens are replicated from the primary datacenter, too, and there may be local ones."""
    bootstrap_entries: tuple[ConfigEntry, ...] = ()
    """``config_entries.bootstrap``: the leader writes them unless they exist."""

    @property
    def names_primary(self) -> bool:
        """Whether another datacenter is configured as the primary. ``secondary/own_data.py`` decides if that
        applies.
        """
        return self.primary_datacenter not in ("", self.datacenter)

    @property
    def tick_seconds(self) -> float:
        return TICK_SECONDS * self.raft.multiplier
