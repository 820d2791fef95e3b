"""Settings of a gossip pool, and Consul's rules for who may join it."""

import ipaddress
import re
from collections.abc import Callable, Sequence
from functools import lru_cache
from pathlib import Path

import msgspec

from pyconsul.codec.duration import SECOND, parse_duration
from pyconsul.errors import ConfigError, DecodeError
from pyconsul.gossip.admission import MergeCheck
from pyconsul.gossip.foreign import SERVER_ROLE as SERVER_ROLE
from pyconsul.gossip.foreign import is_ours, server_refusal
from pyconsul.gossip.keyring import Keyring
from pyconsul.gossip.member import FAILED, LEFT, Member, normal_address
from pyconsul.gossip.timings import LAN, Timings

RECONNECT_TAG = "rc_tm"
WAN_PORT_TAG = "wan_join_port"
_NOT_WAN = "this is a LAN port; join the WAN port of a server, 8302 by default"
_BUILD = re.compile(r"(\d+)\.(\d+)\.(\d+)")


def reconnect_timeout_by_tag(member: Member, default: float) -> float:
    """Returns the seconds until a failed or left member is reaped: from Consul's tag ``rc_tm``, or else ``default``."""
    text = member.tags.get(RECONNECT_TAG)
    if not text:
        return default
    try:
        seconds = parse_duration(text) / SECOND
    except DecodeError:
        return default
    return seconds if seconds > 0 else default


class GossipConfig(msgspec.Struct, kw_only=True):
    """The settings of one gossip pool.

    - ``pool`` is ``lan`` or ``wan``. It also appears in the names of loggers.
    - ``bind_port`` is 0 for any free port. The ``advertise_*`` fields default to the bound address and port.
    - ``default_port`` is tried, after this member's own port, when an address to join has no port. 0 disables that.
    - ``keyring`` is None for no encryption. ``save_keyring`` is called in a thread after the keys have changed.
    - ``snapshot_path`` is the file of known members. With None, they are forgotten at a restart.
    - ``keeps_apart`` marks a LAN pool that must not merge with one that has servers of Consul.
    - ``allowed_networks`` restricts the members' addresses, in CIDR notation. An empty list allows all.
    """

    name: str
    pool: str = "lan"
    bind_address: str
    bind_port: int = 0
    advertise_address: str = ""
    advertise_port: int = 0
    default_port: int = 0
    tags: dict[str, str] = {}
    keyring: Keyring | None = None
    verify_incoming: bool = True
    verify_outgoing: bool = True
    compression: bool = True
    timings: Timings = LAN
    snapshot_path: Path | None = None
    rejoin_after_leave: bool = False
    merge_check: MergeCheck | None = None
    keeps_apart: bool = False
    reconnect_timeout_of: Callable[[Member, float], float] | None = reconnect_timeout_by_tag
    allowed_networks: Sequence[str] = ()
    save_keyring: Callable[[Sequence[bytes]], None] | None = None


def address_filter(networks: Sequence[str]) -> Callable[[bytes], bool] | None:
    """Returns a function that tells whether an address is in one of ``networks``, or None if the list is empty.

    Raises ConfigError for an invalid network.
    """
    if not networks:
        return None
    parsed = []
    for text in networks:
        try:
            parsed.append(ipaddress.ip_network(text, strict=False))
        except ValueError:
            raise ConfigError(f"invalid cidr: {text}") from None

    def allowed(address: bytes) -> bool:
        address = normal_address(address)
        if len(address) not in (4, 16):
            return False
        found = ipaddress.ip_address(address)
        return any(found in network for network in parsed)

    return allowed


def lan_merge_check(own_name: str, own_id: str, datacenter: str) -> MergeCheck:
    """Returns the check that decides which members may join the LAN pool.

    As in Consul, all members share the datacenter, none has a segment, and node IDs are unique. In addition, all
    servers must be pyconsul's, and members of a WAN pool are refused. Plain Serf agents and Consul's client agents are
    admitted.
    """

    def check(members: Sequence[Member]) -> str | None:
        by_id: dict[str, str] = {}
        for member in members:
            if _is_of_wan_pool(member):
                return f"Member '{member.name}' is in a WAN pool: join the LAN port, 8301 by default, or use -wan"
            node_id = member.tags.get("id", "")
            if node_id:
                if member.status == LEFT:
                    continue
                if node_id == own_id and member.name != own_name:
                    return f"Member '{member.name}' has conflicting node ID '{node_id}' with this agent's ID"
                if _version_of(member.tags.get("build", "")) >= (0, 8, 5):
                    other = by_id.setdefault(node_id, member.name)
                    if other != member.name:
                        return f"Member '{member.name}' has conflicting node ID '{node_id}' with member '{other}'"
            if member.tags.get("role") in ("node", "consul"):
                theirs = member.tags.get("dc", "")
                if theirs != datacenter:
                    return f"Member '{member.name}' part of wrong datacenter '{theirs}'"
            if member.status != FAILED and member.tags.get("role") == SERVER_ROLE and not is_ours(member.tags):
                # Consul and pyconsul use different protocols between servers, so they cannot form a quorum. A failed
                # server is harmless, because it does not enter this pool.
                return server_refusal(member.name)
            theirs = member.tags.get("segment", "")
            if theirs:
                return f"Member '{member.name}' part of wrong segment '{theirs}' (expected '')"
        return None

    return check


def wan_merge_check() -> MergeCheck:
    """Returns the check that decides which members may join the WAN pool.

    As in Consul, all members are servers. In addition, all must be named NODE.DATACENTER.
    """

    def check(members: Sequence[Member]) -> str | None:
        for member in members:
            if member.tags.get("role") != SERVER_ROLE:
                return f"Member '{member.name}' is not a server: {_NOT_WAN}"
            if not _has_wan_name(member) or WAN_PORT_TAG in member.tags:
                return f"Member '{member.name}' is in a LAN pool: {_NOT_WAN}"
        return None

    return check


def _has_wan_name(member: Member) -> bool:
    return member.name.endswith(f".{member.tags.get('dc', '')}")


def _is_of_wan_pool(member: Member) -> bool:
    """Returns whether the member's name and tags show that it belongs to a WAN pool.

    A server in a LAN pool may be named NODE.DATACENTER too, but it has a tag that only LAN members have.
    """
    tags = member.tags
    if tags.get("role") != SERVER_ROLE or not _has_wan_name(member):
        return False
    return WAN_PORT_TAG not in tags and not (is_ours(tags) and "ft_fs" in tags)


@lru_cache(maxsize=16)
def _version_of(build: str) -> tuple[int, ...]:
    found = _BUILD.match(build)
    return tuple(int(part) for part in found.groups()) if found else (0, 0, 0)
