"""Logs this server's Raft role, the leader and the configuration in Consul's words, and reacts to a new leader."""

import asyncio
import logging

from pyconsul.raft.messages import Configuration
from pyconsul.raft.role import RaftRole
from pyconsul.server.consensus import Consensus
from pyconsul.system.log import pairs

OLD_LEADER_SECONDS = 1.0
"""How long a deposed leader may still reply to requests in flight."""


def log_role(role: RaftRole, leader: str, term: int, address: str, logger: logging.Logger) -> None:
    """Logs the role of the server at ``address``. ``leader`` is the leader's ID, which only a follower logs."""
    if role is RaftRole.LEADER:
        logger.info("entering leader state", extra=pairs(leader=f"Node at {address} [Leader]", term=term))
    elif role is RaftRole.CANDIDATE:
        logger.info("entering candidate state", extra=pairs(node=f"Node at {address} [Candidate]", term=term))
    elif role is RaftRole.FOLLOWER:
        logger.info("entering follower state", extra=pairs(follower=f"Node at {address} [Follower]", leader=leader))


def format_configuration(configuration: Configuration) -> str:
    """Formats the servers of a Raft configuration as Consul's log and ``info`` show them."""
    servers = " ".join(
        f"{{Suffrage:{'Voter' if each.voter else 'Nonvoter'} ID:{each.id} Address:{each.address}}}"
        for each in configuration.servers
    )
    return f"[{servers}]"


class LeaderChanges:
    """An observer that logs each new leader, and closes the connections to the former leader.

    The connections are also closed if this server finds no new leader.
    """

    def __init__(self, consensus: Consensus, logger: logging.Logger) -> None:
        self._consensus = consensus
        self._logger = logger
        self._last = self._address = ""
        consensus.health.watch(self._drop_if_cut_off)

    def changed(self, leader: str) -> None:
        """Notes the current leader. ``leader`` is its ID, or empty while there is none."""
        if not leader or leader == self._last:
            return
        consensus = self._consensus
        if not consensus.is_leader:
            name, _ = consensus.describe_peer(leader) or (leader, "")
            self._logger.info("New leader elected", extra=pairs(payload=name))
        self._last, self._address = leader, consensus.leader_address()
        asyncio.get_running_loop().call_later(OLD_LEADER_SECONDS, self._drop_others, self._address)

    def _drop_if_cut_off(self) -> None:
        """Closes the connections to the last leader if this server is cut off.

        Optimistic writes in flight first get as much time as held requests, because closing would leave their outcome
        unknown, and the link may recover.
        """
        consensus = self._consensus
        if not consensus.health.is_cut_off:
            return
        seconds_left = consensus.held_requests.hold_seconds - consensus.silent_seconds
        if seconds_left > 0 and consensus.optimistic_calls.are_in_flight:
            asyncio.get_running_loop().call_later(max(seconds_left, consensus.raft.tick_seconds), self._drop_if_cut_off)
        else:
            consensus.pool.drop(self._address, "the leader does not answer this server")

    def _drop_others(self, address: str) -> None:
        """Closes the connections to all servers but the leader at ``address``, unless the leader has changed again.

        Requests that were sent to former leaders will get no reply any more.
        """
        if self._consensus.leader_address() == address:
            self._consensus.pool.keep_only(address)
