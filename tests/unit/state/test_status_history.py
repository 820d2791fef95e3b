"""The times of the changes of checks, and of the last loss of a passing instance."""

from random import Random
from typing import Any

import pytest

from pyconsul.formats import FORMAT_4, FORMAT_5
from pyconsul.model.catalog import CRITICAL, PASSING, WARNING, Check, Node, Service
from pyconsul.state.fsm import commands as c
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.audit_header import with_header
from pyconsul.state.status_history import CHANGES_MAX, StatusChange, changes_in
from pyconsul.state.store import Store

REFUSED = c.KVOp("check-index", b"missing", index=1)


class TimedLog:
    def __init__(self, number: int = FORMAT_5) -> None:
        self.machine = StateMachine(Store())
        self.machine.store.use_format(number)
        self.history = self.machine.store.status_history

    def apply(self, at: int, command: c.Command[Any]) -> None:
        data = c.encode(command)
        self.machine.apply_bytes(self.machine.applied_index + 1, with_header(data, b"", at) if at else data)

    def changes(self) -> list[StatusChange]:
        return changes_in(self.history.checks.rows.get(("n1", "ping")))


def register(status: str, node: str = "N1", output: str = "") -> c.Register:
    check = Check(node, "Ping", "", status, output=output, service_id="db")
    return c.Register(Node("", node, "10.0.0.1", "dc1"), Service(node, "db", "db"), [check])


def test_neither_a_new_check_output_nor_a_rolled_back_transaction_records_a_status_change() -> None:
    log = TimedLog()
    log.apply(1, register(PASSING))
    log.apply(2, register(WARNING))
    log.apply(3, register(WARNING, output="other"))
    for verb in ("set", "delete"):
        log.apply(4, c.Txn([c.CheckOp(verb, register(PASSING).checks[0]), REFUSED]))
    assert log.changes() == [(2, WARNING, False), (1, PASSING, True)]
    assert log.history.losses.freeze() == [("db", 2)]


def test_a_checks_newest_status_changes_are_kept_until_the_check_is_removed() -> None:
    log = TimedLog()
    for at in range(1, 21):
        log.apply(at, register((PASSING, "no status of Consul")[at % 2]))
    assert [change.at for change in log.changes()] == list(range(20, 20 - CHANGES_MAX, -1))
    log.apply(21, c.Deregister("n1"))
    assert not log.history.checks.rows and not log.history.losses.rows


def test_a_check_from_an_older_format_has_no_status_history_until_its_status_changes() -> None:
    log = TimedLog(FORMAT_4)
    log.apply(1, register(CRITICAL))
    log.apply(2, c.FormatSet(FORMAT_5, "0.4.0"))
    log.apply(3, register(CRITICAL, output="other"))
    assert log.changes() == []
    log.apply(4, register(WARNING))
    assert log.changes() == [(4, WARNING, False)] and not log.history.losses.rows


def test_status_change_without_a_timestamp_clears_the_checks_recorded_times() -> None:
    log = TimedLog()
    log.apply(1, register(PASSING))
    log.apply(0, register(CRITICAL))
    assert not log.history.checks.rows and not log.history.losses.rows


def random_command(random: Random) -> c.Command[Any]:
    pick = random.choice
    node = pick(["a", "A", "b"])
    service = Service(node, pick("xXy"), pick(["db", "DB", "web"]))
    check, other = (
        Check(node, pick("pPq"), "", pick([PASSING, PASSING, WARNING, CRITICAL]), service_id=pick(["", service.id]))
        for _ in range(2)
    )
    ops = [c.CheckOp("set", check), c.CheckOp("set", other), c.CheckOp("delete", other), c.ServiceOp("set", service)]
    return pick(
        [
            *[c.Register(Node("", node, "10.0.0.1", "dc1"), service, [check])] * 3,
            c.Deregister(node, pick(["", service.id]), pick(["", check.check_id])),
            c.Txn(random.sample([*ops, c.ServiceOp("delete", service), REFUSED], 3)),
        ]
    )


@pytest.mark.gate
@pytest.mark.parametrize("seed", range(3))
def test_recorded_outage_start_matches_a_full_scan_after_each_entry(seed: int) -> None:
    random, log, replica = Random(seed), TimedLog(), TimedLog()
    catalog = log.machine.store.catalog
    outages: dict[str, int] = {}
    for at in range(1, 600):
        command = random_command(random)
        log.apply(at, command)
        replica.apply(at, command)
        outages = {
            name: outages.get(name, at)
            for name in catalog.service_names()
            if all(
                any(check.status != PASSING for check in catalog.checks_of_instance(each.node, each.id))
                for each in catalog.instances(name)
            )
        }
        assert {name: log.history.losses.rows[name][1] for name in outages} == outages
        assert sorted(log.history.losses.rows) == catalog.service_names()
        statuses = {key: changes_in(row)[0].status for key, row in log.history.checks.rows.items()}
        assert statuses == {catalog.check_table.key_of(check): check.status for check in catalog.checks()}
        if at % 20 == 0:
            assert list(replica.machine.snapshot()) == list(log.machine.snapshot())
            replica = TimedLog()
            replica.machine.restore(log.machine.snapshot())
