"""A scripted server that answers health polls."""

import logging

from pyconsul.model.server_health import BEHIND, DISK_STALLED, NO_LEADER, HealthReport, Problem
from pyconsul.server.peer_rpc.rpc_methods import SERVER_HEALTH
from pyconsul.server.peer_rpc.rpc_replies import send_reply
from tests.kit.virtual_time import until
from tests.unit.rpc.forwarding.fake_server import FakeServer, forward

REPORTS = {
    "behind": HealthReport(reads=Problem(BEHIND, "behind", 0)),
    "stalled": HealthReport(storage=Problem(DISK_STALLED, "stalled", 0)),
    "leaderless": HealthReport(reads=Problem(NO_LEADER, "no leader", 0)),
    "silent": None,
}


class PolledServer(FakeServer):
    """``report``: None for no reply."""

    def __init__(self, name):
        super().__init__(name, logging.getLogger("test"))
        self.report, self.polls = HealthReport(), 0
        self.rpc.register_for_clients(SERVER_HEALTH, self._on_poll)

    def _on_poll(self, argument, reply):
        self.polls += 1
        if self.report is not None:
            send_reply(reply, self.report)

    async def polled(self, times=3):
        polls = self.polls + times
        await until(lambda: self.polls >= polls, "polls")


async def waiting_at(rpc, server, method, target):
    """Sends a request that the server does not answer. The returned list gets its result and its body."""
    count, results = len(server.waiting), forward(rpc, method, target)
    await until(lambda: len(server.waiting) > count, "the request")
    return results
