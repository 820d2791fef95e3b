"""All servers have the same times of status changes."""

import pytest

from pyconsul.config.sections import KeyHistory
from pyconsul.config.setting import default
from pyconsul.formats import FORMAT_5, RELEASES
from pyconsul.model.catalog import CRITICAL, PASSING, WARNING, Check, Node
from pyconsul.state.fsm.commands import CheckOp, FormatSet, Register, Txn
from pyconsul.state.status_history import StatusChange, changes_in
from tests.kit.cluster import Cluster
from tests.kit.virtual_time import until

pytestmark = pytest.mark.virtual_time


async def agreed_changes(cluster: Cluster, count: int) -> list[StatusChange]:
    def found() -> list[list[StatusChange]]:
        return [changes_in(s.consensus.store.status_history.checks.rows.get(("db", "disk"))) for s in cluster.running]

    await until(lambda: all(len(changes) == count for changes in found()), f"{count} changes at each server")
    first, *others = found()
    assert others == [first, first]
    return first


@pytest.mark.parametrize("key_history", [True, False])
async def test_the_times_of_check_status_changes_survive_a_failover_and_a_restart(
    cluster: Cluster, key_history: bool
) -> None:
    cluster.configure(key_history=default(KeyHistory, enabled=key_history))
    leader = await cluster.start_voters()
    await leader.consensus.write(FormatSet(FORMAT_5, RELEASES[FORMAT_5]))
    await until(lambda: all(each.consensus.store.format >= FORMAT_5 for each in cluster.running), "format 5")
    for server, status in zip(cluster.running, (PASSING, WARNING, CRITICAL), strict=True):
        checks = [Check("db", "disk", "", status)]
        await server.consensus.write(Register(Node("", "db", "10.0.0.1", "dc1"), None, checks))
    before, number = await agreed_changes(cluster, 3), cluster.servers.index(leader)
    await cluster.stop(number)
    await (await cluster.leader()).consensus.write(Txn([CheckOp("set", Check("db", "disk", "", PASSING))]))
    await cluster.start(number)
    assert (await agreed_changes(cluster, 4))[1:] == before
