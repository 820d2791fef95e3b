"""The quiet time after the faults: nothing goes wrong any more, so the servers must come to an agreement."""

from functools import partial
from typing import TYPE_CHECKING

from pyconsul.errors import PyconsulError
from pyconsul.model.catalog import PASSING, SERF_CHECK_ID
from pyconsul.server.backend import ReadMode
from pyconsul.server.consensus_server import ConsensusServer
from pyconsul.state.history.reader import HistoryReader
from pyconsul.state.store import Store
from tests.sim.runtime import IO, Process, Violation
from tests.sim.servers.kv_clients import KEYS

if TYPE_CHECKING:
    from tests.sim.servers.cluster import ServerSimulation
    from tests.sim.servers.node import Node

REPAIR_SECONDS = 10.0
"""So long before the end a server loses its log."""


def calm_down(cluster: ServerSimulation) -> None:
    """Everybody runs, nothing is lost, nobody is cut off; at the end every server renews a session and reads every
    key."""
    setting, runtime = cluster.setting, cluster.runtime
    cluster.log(None, "quiet from here")
    setting.calm_down()
    cluster.network.blocked = set()
    for each in cluster.nodes.values():
        each.full_until = each.slow_until = 0.0
        if each.process is not None:
            each.process.go_on(False)
        each.start()
        cluster.gossip.calm_down(each)
    for each in cluster.leading():
        each.damage_snapshot()
    cluster.operator.hand_over_in_vain()
    cluster.defects.decide_disputes(setting.quiet_seconds - 2.0)
    cluster.defects.stop_verifying(setting.quiet_seconds - 2.0)
    runtime.push(setting.quiet_seconds - REPAIR_SECONDS, IO, partial(_repair_one, cluster))
    for number, each in enumerate(cluster.nodes.values()):
        runtime.push(setting.quiet_seconds - 4.0, IO, partial(_last_renewal, cluster, each))
        for offset, key in enumerate(KEYS):
            delay = setting.quiet_seconds - 1.0 + 0.05 * (number + offset)
            runtime.push(delay, IO, partial(_last_read, cluster, each, key))


def _repair_one(cluster: ServerSimulation) -> None:
    """As the manual says for a damaged server: it gets its data from the leader."""
    leading = cluster.leading()
    everybody = [each for each in cluster.nodes.values() if each.running]
    if len(leading) == 1 and len(everybody) == len(cluster.nodes) == len(leading[0].raft.core.voters):
        cluster.runtime.random.choice(everybody).lose_log()


def _running(each: Node) -> tuple[Process, ConsensusServer]:
    if not each.running or each.process is None or each.server is None:
        raise Violation(f"{each.name} does not run although nothing is wrong with it any more")
    return each.process, each.server


def _last_renewal(cluster: ServerSimulation, each: Node) -> None:
    """Of a session that nobody has: the leader has to say so."""
    process, server = _running(each)

    async def renew() -> None:
        try:
            await server.consensus.renew_session("")
        except PyconsulError as error:
            cluster.runtime.failures.append(Violation(f"{each.name} cannot renew sessions: {error}"))

    process.spawn(renew)


def _last_read(cluster: ServerSimulation, each: Node, key: bytes) -> None:
    process, server = _running(each)
    read = partial(cluster.clients.read, each, server, 99, key, ReadMode.CONSISTENT, lambda record: record())
    process.spawn(read)


def finish_last_write(cluster: ServerSimulation) -> None:
    """Gives a write in flight half a second to be applied, since a session may expire just before the end."""
    cores = [each.raft.core for each in cluster.nodes.values() if each.running]
    if any(core.applied_index < core.last_index for core in cores):
        cluster.runtime.run(cluster.runtime.now + 0.5)


def check_agreement(cluster: ServerSimulation) -> None:
    """Raises Violation."""
    leading = cluster.leading()
    if len(leading) != 1:
        raise Violation(f"no single leader after the faults: {[each.name for each in leading]}")
    core = leading[0].raft.core
    if core.commit_index < cluster.checker.commit_max or core.commit_index < core.last_index:
        raise Violation(f"no progress: commit {core.commit_index} of {core.last_index}, {cluster.checker.commit_max}")
    for server in core.configuration.servers:
        applied = cluster.nodes[server.id].raft.core.applied_index
        if applied < core.commit_index:
            raise Violation(f"{server.id} stays behind: {applied} of {core.commit_index}")
    voters = {server.id for server in core.configuration.servers if server.voter}
    if voters != set(cluster.nodes):
        raise Violation(f"not all servers vote again: {sorted(voters)}")
    cluster.gossip.check_agreement()
    _check_catalog(core.id, leading[0].raft.machine.store, cluster)
    _check_history(cluster)


def _check_history(cluster: ServerSimulation) -> None:
    """All servers tell the same of the past of keys, whatever they went through."""
    known = {}
    for each in cluster.nodes.values():
        past = HistoryReader(each.raft.machine.store, b"", True)
        changes, _ = past.changes(1000)
        known[each.name] = (past.since, changes)
        cluster.checker.count("changes in histories", len(changes))
    if len({repr(each) for each in known.values()}) != 1:
        raise Violation(f"the servers know different histories: {known}")


def _check_catalog(leader: str, store: Store, cluster: ServerSimulation) -> None:
    """The catalog says of every server that it is alive."""
    for name in cluster.nodes:
        check = store.catalog.check(name, SERF_CHECK_ID)
        if check is None or check.status != PASSING:
            raise Violation(f"the catalog of {leader} has {check} for {name}, which runs")
