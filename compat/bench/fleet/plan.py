"""What a player is to play, and what it reports. ``consul_agents/main.go`` has the same fields."""

from ipaddress import IPv4Address

import msgspec

FLEET_PHASES = ("register", "follow", "idle", "changes", "rollout")
GOSSIP_PHASES = ("join by gossip", "join at a server", "push/pull", "stay", "fail")
LEADER_KILLED = "leader killed"
RPC_PORT = 8300
OWN_PROTOCOLS = ("views", "default-views", "forwarding")
"""Of pyconsul's client agents."""


class Plan(msgspec.Struct, frozen=True):
    protocol: str
    """``streaming``, ``blocking`` or ``gossip`` of Consul's agents; or one of ``OWN_PROTOCOLS``."""
    agents: int
    per_agent: int = 4
    """Instances on each agent."""
    instances: int = 40
    """Of each service."""
    watches: int = 3
    """Services that each agent follows."""
    rate: int = 20
    """Changes per second."""
    seconds: float = 10.0
    """How long they go on."""
    patience: float = 300.0
    """Seconds after which a phase is given up."""
    servers: tuple[str, ...] = ()
    first_address: str = "127.0.0.1"
    """Of the agents, which have one each."""
    certificates: str = ""
    """The folder with the files of ``tls ca create`` and ``tls cert create -client``; empty: no TLS."""
    token_prefix: str = ""
    """Empty: no ACLs."""

    def __post_init__(self) -> None:
        for address in (*self.servers, self.address(0), self.address(self.agents)):
            if not IPv4Address(address).is_loopback:
                raise ValueError(f"{address} is not a loopback address")

    @property
    def changes(self) -> int:
        return int(self.rate * self.seconds)

    def address(self, agent: int) -> str:
        return str(IPv4Address(self.first_address) + agent)

    def token(self, agent: int) -> str:
        return self.token_prefix and f"{self.token_prefix}{agent:012d}"


def node_name(agent: int) -> str:
    return f"host-{agent:05d}"


class Tally(msgspec.Struct, frozen=True):
    """What the agents saw in one phase. ``delivered``: how often a watcher learned of a newer change."""

    finished: bool
    errors: int
    last_error: str
    delivered: int
    p50_ms: float | None = None
    p99_ms: float | None = None
    cpu_seconds: float = 0.0
    """Of the player's process; ``playing`` adds it."""
