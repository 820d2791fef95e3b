"""Two agents claim one name (docs/design/gossip.md, "Name conflicts")."""

import pytest
from msgspec.structs import replace

from pyconsul.gossip.address_change import FAILED_ROUNDS, ROUNDS_MAX
from pyconsul.gossip.context import WriteLog
from pyconsul.gossip.member import ALIVE, LEFT, VERSIONS
from pyconsul.gossip.messages import Ack, Alive, Dead, Ping
from pyconsul.gossip.name_conflicts import MISSED_PINGS_MAX, PING_SECONDS
from pyconsul.gossip.serf_messages import JoinIntent, LeaveIntent, encode_tags
from tests.unit.gossip.harness import Bench, address_of

RIVAL = Alive(1, "p1", address_of(66), 8301, encode_tags({}), VERSIONS)


def running(bench: Bench) -> list[tuple[str, str]]:
    return list(bench.core.serf.name_conflicts.rivals(running=True))


def ack(bench: Bench) -> None:
    pings = [ping for address, ping in bench.sent(Ping) if address == RIVAL.address]
    bench.hear(Ack(pings[-1].seq), source=66)


def test_name_conflict_lasts_as_long_as_the_second_claimant_acks_pings(bench: Bench) -> None:
    bench.meet(1)
    bench.hear(RIVAL)
    assert running(bench) == [], "the claim may be outdated"
    for _ in range(2 * MISSED_PINGS_MAX):
        ack(bench)
        bench.advance(PING_SECONDS)
    assert running(bench) == [("p1", "10.0.0.66:8301")]
    bench.advance((MISSED_PINGS_MAX + 1) * PING_SECONDS)
    assert list(bench.core.serf.name_conflicts.rivals()) == []


def test_a_name_conflict_is_reported_to_the_servers_once(bench: Bench) -> None:
    bench.meet(1, 2)
    bench.hear(Alive(1, "server", address_of(9), 8301, encode_tags({"role": "consul"}), VERSIONS))
    bench.hear(RIVAL)
    ack(bench)
    ack(bench)
    assert [address for address, claim in bench.sent(Alive) if claim == RIVAL] == [address_of(9)]


def test_leave_of_a_second_claimant_of_a_name_does_not_remove_the_original_member(bench: Bench) -> None:
    bench.meet(1)
    bench.hear(RIVAL)
    ack(bench)
    bench.hear_serf(LeaveIntent(5, "p1", False), source=66)
    bench.hear(Dead(1, "p1", "p1"), source=66)
    bench.hear_serf(JoinIntent(6, "p1"))
    bench.meet(1, incarnation=2)
    assert bench.member("p1").status == ALIVE and "member-leave" not in bench.kinds()


def test_member_can_leave_while_another_agent_claims_its_name(bench: Bench) -> None:
    bench.meet(1)
    bench.hear(RIVAL)
    ack(bench)
    bench.hear_serf(LeaveIntent(5, "p1", False))
    bench.hear(Dead(1, "p1", "p1"))
    bench.advance(30)
    assert bench.member("p1").status == LEFT


SERVER = Alive(1, "p1", address_of(1), 8301, encode_tags({"role": "consul", "id": "a", "dc": "dc1"}), VERSIONS)


def claim_the_server(bench: Bench) -> None:
    bench.hear(SERVER, replace(SERVER, address=RIVAL.address, incarnation=5))
    ack(bench)


def let_the_rival_ack(bench: Bench, rounds: int) -> None:
    for _ in range(rounds):
        pings = [ping for address, ping in bench.sent(Ping) if address == RIVAL.address]
        bench.hear(*(Ack(ping.seq) for ping in pings[-2:]), source=66)
        bench.advance(PING_SECONDS)


def log_of(bench: Bench) -> str:
    return "\n".join(effect.text for effect in bench.other if isinstance(effect, WriteLog))


@pytest.mark.parametrize("sign", ["none", "late ack", "ack by TCP", "refutation"])
def test_server_address_is_not_replaced_if_the_old_address_acks_or_refutes_in_time(bench: Bench, sign: str) -> None:
    claim_the_server(bench)
    [ping] = [ping for address, ping in bench.sent(Ping) if address == SERVER.address]
    let_the_rival_ack(bench, FAILED_ROUNDS - 1)
    if sign == "late ack":
        bench.hear(Ack(ping.seq))
    elif sign == "ack by TCP":
        bench.core.stream_reply(bench.now, bench.streams[0].id, Ack(ping.seq))
    elif sign == "refutation":
        bench.hear(replace(SERVER, incarnation=2))
    let_the_rival_ack(bench, 1)
    assert bench.member("p1").address == (RIVAL if sign == "none" else SERVER).address


def test_address_change_is_given_up_if_no_member_confirms_that_the_old_address_is_dead(bench: Bench) -> None:
    bench.meet(2)
    claim_the_server(bench)
    let_the_rival_ack(bench, ROUNDS_MAX)
    assert "other members do not confirm" in log_of(bench)


def test_server_address_change_logs_a_warning_if_another_datacenter_runs_consul(bench: Bench) -> None:
    bench.hear(Alive(1, "far.dc2", address_of(9), 8301, encode_tags({"role": "consul", "dc": "dc2"}), VERSIONS))
    claim_the_server(bench)
    assert "far.dc2 runs Consul" in log_of(bench) and "Not accepting" not in log_of(bench)
