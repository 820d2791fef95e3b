"""Services and checks of an agent, in memory."""

import pytest

from pyconsul.errors import CallerError
from pyconsul.local.check_runner import must_be_runnable
from pyconsul.local.definitions import CheckDefinition, check_rules, cut_output
from pyconsul.local.state import NODE_MAINTENANCE, LocalState
from pyconsul.model.catalog import CRITICAL, PASSING, WARNING
from tests.support.seeds import seeded_random
from tests.unit.local.harness import service, state, ttl


def test_a_ttl_check_becomes_critical_when_it_is_not_renewed() -> None:
    here = state()
    here.add_service(service(), [ttl(seconds=10)], now=0.0)
    assert here.checks["c"].record.status == CRITICAL
    here.update_ttl("c", PASSING, "fine", now=5.0)
    assert here.next_deadline() == 10.0
    assert here.expire(14.9) == []
    assert here.next_deadline() == 15.0
    assert [each.record.check_id for each in here.expire(15.0)] == ["c"]
    record = here.checks["c"].record
    assert (record.status, record.output) == (CRITICAL, "TTL expired (last output before timeout follows): fine")
    here.update_ttl("c", PASSING, "", now=20.0)
    assert here.checks["c"].record.status == PASSING


@pytest.mark.parametrize(
    ("agents", "own", "kept"), [(10, 0, 10), (10, 20, 10), (10, 5, 5), (5000, 0, 5000), (4096, 5000, 4096)]
)
def test_check_output_is_truncated_to_the_smaller_of_the_agents_and_the_checks_limit(
    agents: int, own: int, kept: int
) -> None:
    here = LocalState("here", seeded_random(1), output_bytes_max=agents)
    here.add_service(service(), [ttl(output_max_bytes=own)], 0.0)
    check = here.update_ttl("c", PASSING, "x" * 6000, 1.0)
    assert check.record.output == "x" * kept + f" ... (captured {kept} of 6000 bytes)"
    assert check.definition.output_max_bytes == own, "it is stored as registered"


def test_a_check_that_is_registered_again_keeps_its_status() -> None:
    here = state()
    here.add_service(service(), [ttl()], 0.0)
    here.update_ttl("c", WARNING, "hot", 1.0)
    here.add_service(service(), [ttl(status=PASSING, notes="new")], 2.0)
    record = here.checks["c"].record
    assert (record.status, record.output, record.notes) == (WARNING, "hot", "new")


def test_repeated_ttl_expiry_leaves_the_output_unchanged_and_needs_no_sync() -> None:
    here = state()
    here.add_service(service(), [ttl()], 0)
    here.update_ttl("c", PASSING, "fine", 1)
    here.expire(11)
    expired = here.checks["c"].record
    here.forget_changes()
    for now in (20, 40, 60):
        here.add_service(service(), [ttl()], now)
        assert here.expire(now + 10)
    assert here.checks["c"].record == expired and not here.has_changes


def test_reregistration_does_not_hasten_the_sync_of_deferred_output() -> None:
    here = state()
    here.add_service(service(), [ttl()], 0)
    here.update_ttl("c", PASSING, "", 0)
    here.forget_changes()
    here.update_ttl("c", PASSING, "new", 1)
    due = here.checks["c"].output_due
    here.add_service(service(), [ttl()], 2)
    assert due is not None and here.checks["c"].output_due == due and not here.has_changes
    here.update_ttl("c", PASSING, "newer", due)
    here.expire(due)
    assert here.dirty_checks == {"c"}


def test_status_change_is_synced_at_once_but_an_output_change_is_deferred() -> None:
    here = state()
    here.add_service(service(), [ttl(seconds=1e6)], 0.0)
    here.dirty_services.clear()
    here.dirty_checks.clear()
    here.update_ttl("c", PASSING, "one", 1.0)
    assert here.dirty_checks == {"c"}
    here.dirty_checks.clear()
    here.update_ttl("c", PASSING, "two", 2.0)
    assert not here.has_changes
    due = here.checks["c"].output_due
    assert due is not None and 152.0 <= due <= 452.0
    here.expire(due)
    assert here.dirty_checks == {"c"}
    assert here.next_deadline() == here.checks["c"].deadline, "nothing more is due while it cannot be written"


def test_first_output_of_an_initially_critical_check_is_synced_at_once() -> None:
    here = state()
    here.add_service(service(), [ttl(seconds=1e6)], 0.0)
    here.forget_changes()
    here.update_ttl("c", CRITICAL, "connection refused", 1.0)
    assert here.dirty_checks == {"c"}
    here.forget_changes()
    for now, output in enumerate(("", "refused", "", "refused"), 2):  # which would fill the log
        here.update_ttl("c", CRITICAL, output, now)
    assert not here.has_changes


def test_removing_a_service_removes_its_checks_and_its_maintenance() -> None:
    here = state()
    here.add_service(service(), [ttl()], 0.0)
    here.set_maintenance("web", True, "", 0.0)
    here.set_maintenance("", True, "why", 0.0)
    assert here.checks[NODE_MAINTENANCE].record.notes == "why"
    assert here.remove_service("web") is not None
    assert set(here.checks) == {NODE_MAINTENANCE}
    assert here.remove_service("web") is None


def test_reregistration_with_replace_checks_removes_the_maintenance_check() -> None:
    here = state()
    here.add_service(service(), [ttl("a"), ttl("b")], 0.0)
    here.set_maintenance("web", True, "", 0.0)
    assert here.add_service(service(), [ttl("b")], 1.0, replace_checks=True) == ["a", "_service_maintenance:web"]
    assert set(here.checks) == {"b"}


def test_check_for_an_unknown_service_is_refused() -> None:
    with pytest.raises(CallerError, match='ServiceID "none" does not exist'):
        state().add_check(ttl(service_id="none"), 0.0)


def test_service_is_due_for_deregistration_after_its_critical_timeout() -> None:
    here = state()
    here.add_service(service(), [ttl(seconds=1e6, deregister_after_ns=1)], -1000.0)  # a minute at least
    assert here.overdue_services(0.0) == [], "nobody has told that it is critical"
    here.update_ttl("c", CRITICAL, "", 0.0)
    assert here.overdue_services(60.0) == []
    assert here.overdue_services(60.1) == ["web"]
    here.update_ttl("c", PASSING, "", 61.0)
    here.update_ttl("c", CRITICAL, "", 70.0)
    assert here.overdue_services(130.0) == []
    here.add_service(service(), [ttl(seconds=1e6, deregister_after_ns=1)], 125.0)
    here.update_ttl("c", CRITICAL, "", 126.0)
    assert here.overdue_services(185.0) == [], "it came back, so it has its time again"


def test_tags_by_service_is_keyed_by_service_id() -> None:
    here = state()
    here.add_service(service("1", tags=["a"]), [], 0.0)
    here.add_service(service("2", tags=["b"]), [], 0.0)
    assert here.tags_by_service() == {"1": ["a"], "2": ["b"]}


def test_check_output_limit_counts_bytes_not_characters() -> None:
    assert cut_output("ä" * 4, 8) == "ä" * 4
    assert cut_output("ä" * 5, 8) == "ä" * 4 + " ... (captured 8 of 10 bytes)"


@pytest.mark.parametrize(
    ("definition", "text"),
    [
        (CheckDefinition(), "TTL must be > 0 for TTL checks"),
        (CheckDefinition(ttl_ns=1, interval_ns=1), "Interval and TTL cannot both be specified"),
        (CheckDefinition(alias_service="a", ttl_ns=1), "TTL must be not be set for Alias checks"),
        (CheckDefinition(ttl_ns=1, output_max_bytes=-1), "MaxOutputMaxSize must be positive"),
        (CheckDefinition(udp="h:1"), "Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService checks"),
        (
            CheckDefinition(ttl_ns=1, failures_before_warning=5, failures_before_critical=4),
            "FailuresBeforeWarning can't be higher than FailuresBeforeCritical",
        ),
    ],
)
def test_an_invalid_check_definition_is_refused(definition: CheckDefinition, text: str) -> None:
    with pytest.raises(CallerError, match=f"^Invalid check: {text}"):
        check_rules(definition)


def test_script_check_is_refused_unless_scripts_are_enabled() -> None:
    script = CheckDefinition(script_args=["true"], interval_ns=1)
    with pytest.raises(CallerError, match="Scripts are disabled"):
        must_be_runnable(script, scripts_enabled=False)
    must_be_runnable(script, scripts_enabled=True)


def test_output_change_needs_no_sync_if_check_output_is_discarded() -> None:
    here = state()
    here.discards_output = True
    here.add_service(service(), [ttl(seconds=10)], 0)
    here.restore_status(here.checks["c"], PASSING, "from before the restart")
    here.forget_changes()
    assert here.update_ttl("c", PASSING, "fine", 1).record.output == ""
    assert not here.has_changes and here.checks["c"].output_due is None
    assert [(each.record.status, each.record.output) for each in here.expire(11)] == [(CRITICAL, "")]
