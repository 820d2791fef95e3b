"""Decides which servers the leader may add to Raft, so that it never adds a server of another cluster.

The servers are asked for their lineage (lineage.py) in the background: no caller waits for their responses.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress

from pyconsul.server.consensus import Consensus
from pyconsul.server.lifecycle.lineage import can_elect, foreign_servers
from pyconsul.server.lifecycle.lineage_rpc import settled_lineage
from pyconsul.server.lifecycle.outsider_probe import RETRY, VERDICT_SECONDS, OutsiderProbe
from pyconsul.server.membership import is_outsider, outsiders
from pyconsul.server.tags import ServerInfo
from pyconsul.system.clock import Clock

SILENT = "A server does not answer at its server port, and is not added to Raft until it does. Open that port"
TOO_OLD = "a server cannot join: its version is too old for the cluster's data"


class Admission:
    """The leader's check of the servers that are in the gossip pool but not in the Raft configuration.

    ``servers()`` returns the servers that gossip knows, by ID.
    """

    def __init__(
        self, consensus: Consensus, probe: OutsiderProbe, servers: Callable[[], Mapping[str, ServerInfo]], clock: Clock
    ) -> None:
        self._consensus = consensus
        self._raft = consensus.raft
        self._probe = probe
        self._servers = servers
        self._clock = clock
        self._wanted = asyncio.Event()  # Set if ``may_join`` has refused a server since the last round of checks began.
        # The servers that the last round admitted, and when that verdict expires. Both change together.
        self._admitted: Collection[ServerInfo] = ()
        self._admitted_until = 0.0

    def may_join(self, server: ServerInfo) -> bool:
        """Returns whether the leader may add this server, or store its new address. If not, ``lead`` checks it anew."""
        core = self._raft.core
        if not is_outsider(server, core.configuration, core.id):
            return True
        is_admitted = server in self._admitted and self._clock.monotonic() < self._admitted_until
        if not is_admitted:
            self._wanted.set()
        return is_admitted

    async def lead(self, on_admitted: Callable[[list[str]], None]) -> None:
        """Checks all servers outside the configuration whenever ``may_join`` asks for it. The leader runs this task.

        ``on_admitted`` gets the node names of the admitted servers. Refused servers are checked again with a backoff.
        """
        failures = 0
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(RETRY.delay(failures) if failures else None):
                    await self._wanted.wait()
            self._wanted.clear()
            applicants = outsiders(self._servers(), self._raft.core.configuration, self._raft.core.id)
            self._admitted = admitted = await self._admit(applicants)
            self._admitted_until = self._clock.monotonic() + VERDICT_SECONDS
            on_admitted([each.name for each in admitted])
            failures = failures + 1 if len(admitted) < len(applicants) else 0

    async def _admit(self, applicants: list[ServerInfo]) -> list[ServerInfo]:
        """Asks the applicants for their lineage, and returns those that may join.

        No new server may join while another cluster can elect a leader, because both clusters would add it.
        """
        answers, own = await asyncio.gather(*map(self._probe.ask, applicants)), settled_lineage(self._raft)
        if own is None:
            return []
        asked = list(zip(applicants, answers, strict=True))
        not_new = {server.id for server, answer in asked if answer.has_cluster or answer.error}
        foreign = foreign_servers(own, [each.lineage for each in answers if each.lineage is not None], not_new)
        is_contested = any(can_elect(each, not_new) for each in foreign)
        admitted = []
        for server, (lineage, error) in asked:
            if error is not None:
                self._probe.log(SILENT, server.name, server=server.name, address=server.rpc_address, error=error)
            elif lineage is None:
                continue
            elif lineage in foreign:
                self._probe.log_foreign(own, server, lineage)
            elif not self._consensus.format_gate.can_join(server):
                self._probe.log(TOO_OLD, server.name, server=server.name)
            elif not (is_contested and lineage.is_new):
                admitted.append(server)
        return admitted
