"""Alias checks of an agent's own services."""

from hypothesis import given
from hypothesis import strategies as st

from pyconsul.codec.duration import SECOND
from pyconsul.local.check_alias import alias_result
from pyconsul.local.definitions import CheckDefinition
from pyconsul.local.state import LocalState
from pyconsul.model.catalog import CRITICAL, PASSING, WARNING, Service
from tests.unit.local.harness import state


def service(id_: str) -> Service:
    return Service("here", id_, id_)


def ttl(check_id: str, **more: str) -> CheckDefinition:
    return CheckDefinition(check_id=check_id, name=check_id, ttl_ns=SECOND, **more)


def follow(here: LocalState) -> int:
    """How many aliases were looked at."""
    return len(list(here.follow_aliases(0.0)))


def alias(check_id: str, of: str, service_id: str = "", **more: str) -> CheckDefinition:
    return CheckDefinition(check_id=check_id, name=check_id, alias_service=of, service_id=service_id, **more)


def test_alias_check_has_the_worst_status_among_the_checks_of_its_service_and_node() -> None:
    here = state()

    def told(check_id: str = "a") -> tuple[str, str]:
        follow(here)
        record = here.checks[check_id].record
        return record.status, record.output

    here.add_service(service("front"), [alias("a", "db", "front")], 0.0)
    assert told() == (CRITICAL, "Service db could not be found on node ")
    here.add_service(service("db"), [], 0.0)
    assert told() == (PASSING, "No checks found.")
    here.add_service(service("db"), [ttl("one", service_id="db"), ttl("two", service_id="db")], 0.0)
    here.update_ttl("one", WARNING, "hot", 0.0)
    assert told() == (CRITICAL, 'Aliased check "two" failing: ')
    here.update_ttl("two", PASSING, "", 0.0)
    assert told() == (WARNING, 'Aliased check "one" failing: hot')
    here.update_ttl("one", PASSING, "", 0.0)
    assert told() == (PASSING, "All checks passing.")
    here.set_maintenance("", True, "", 0.0)
    assert told()[0] == CRITICAL, "checks of the node count"


def test_chained_aliases_update_at_once_and_a_cycle_keeps_its_output_bounded() -> None:
    here = state()
    here.add_service(service("c"), [ttl("c", service_id="c", status=PASSING)], 0.0)
    here.add_service(service("a"), [], 0.0)
    here.add_service(service("b"), [], 0.0)
    here.add_check(alias("a", "b", "a"), 0.0)
    here.add_check(alias("b", "c", "b"), 0.0)
    follow(here)
    assert here.checks["a"].record.status == PASSING
    here.update_ttl("c", CRITICAL, "", 0.0)
    follow(here)
    assert here.checks["a"].record.status == CRITICAL
    here.add_check(alias("b", "a", "b"), 0.0)
    for _ in range(300):
        follow(here)
    assert len(here.checks["a"].record.output) < 5000


def test_check_update_does_not_reevaluate_aliases_of_other_services() -> None:
    here = state()
    here.add_check(ttl("node", status=PASSING), 0.0)
    for name in map(str, range(500)):
        here.add_service(service(name), [ttl(name, service_id=name, status=PASSING)], 0.0)
        here.add_service(service(f"proxy {name}"), [alias(f"alias {name}", name, f"proxy {name}")], 0.0)
    assert follow(here) == 500
    here.update_ttl("7", PASSING, "news", 0.0)
    here.update_ttl("node", PASSING, "news", 0.0)
    assert follow(here) == 0
    here.update_ttl("7", WARNING, "", 0.0)
    assert follow(here) == 1
    here.update_ttl("node", WARNING, "", 0.0)
    assert follow(here) == 500


OWNERS = st.sampled_from(["", "a", "b", "c"])
STEPS = st.tuples(
    st.sampled_from(["add", "remove", "ttl", "alias", "remove check", "report", "restore", "expire", "one step"]),
    OWNERS,
    st.sampled_from(["x", "y", "z"]),
    st.sampled_from([PASSING, WARNING, CRITICAL]),
    st.sampled_from(["", "why"]),
    st.booleans(),
)
FOLLOWS = {"a": "b", "b": "c", "c": "d"}
"""The service whose alias a service may have: a chain without a circle."""


@given(st.lists(STEPS, min_size=10, max_size=60))
def test_alias_checks_match_their_targets_after_any_sequence_of_changes(
    steps: list[tuple[str, str, str, str, str, bool]],
) -> None:
    here = state()
    for what, owner, check_id, status, output, looks in steps:
        check, is_there = here.checks.get(check_id), owner in here.services
        if what == "add" and owner:
            here.add_service(service(owner), [], 0.0)
        elif what == "remove":
            here.remove_service(owner)
        elif what == "ttl" and (is_there or not owner):
            here.add_check(ttl(check_id, service_id=owner, status=status), 0.0)
        elif what == "alias" and is_there:
            here.add_check(alias(check_id, FOLLOWS[owner], owner), 0.0)
        elif what == "remove check":
            here.remove_check(check_id)
        elif what == "report" and check is not None and check.definition.ttl_ns:
            here.update_ttl(check_id, status, output, 0.0)
        elif what == "restore" and check is not None:
            here.restore_status(check, status, output)
        elif what == "expire":
            here.expire(2.0)
        elif what == "one step":
            next(here.follow_aliases(0.0), None)
        if not looks:
            continue
        follow(here)
        for each in here.checks.values():
            if each.definition.aliases_here:
                of = each.definition.alias_service
                records = [other.record for name in ("", of) for other in here.checks_of(name)]
                expected = alias_result(each.definition, of in here.services, records)
                assert (each.record.status, each.record.output) == expected
