"""What a flood of messages that anybody can send makes a member hold."""

import contextlib
import tracemalloc
from collections.abc import Callable

import pytest

from pyconsul.errors import DecodeError, OverBudgetError
from pyconsul.gossip import serf, user_events
from pyconsul.gossip.member import VERSIONS
from pyconsul.gossip.messages import Alive, Dead, IndirectPing, SimpleMessage, UserMessage
from pyconsul.gossip.serf_messages import JoinIntent, LeaveIntent, QueryResponse, SerfQuery, UserEventMessage
from tests.unit.gossip.harness import Bench, address_of

MEGABYTE = 1024 * 1024
FLOOD = 2500


def text(number: int, size: int) -> str:
    return f"{number:08}" * (size // 8)


def query(number: int) -> SerfQuery:
    payload = text(number, 8000).encode()
    return SerfQuery(5 + number, number, address_of(1), 8301, "p1", (), 1, 0, 3600 * 10**9, "q", payload)


SERF: dict[str, Callable[[int], UserMessage]] = {
    "events": lambda number: UserMessage(UserEventMessage(5 + number, "e", text(number, 8000).encode()).encode()),
    "events of one time": lambda number: UserMessage(UserEventMessage(5, "e", text(number, 8000).encode()).encode()),
    "queries": lambda number: UserMessage(query(number).encode()),
    "leaves": lambda number: UserMessage(LeaveIntent(5 + number, text(number, 8000)).encode()),
    "joins": lambda number: UserMessage(JoinIntent(5 + number, text(number, 200)).encode()),
    "answers": lambda number: UserMessage(QueryResponse(5, number, text(number, 80), 0, bytes(8000)).encode()),
}
SWIM: dict[str, Callable[[int], SimpleMessage]] = {
    "members": lambda number: Alive(1, text(number, 3000), address_of(3), 8301, b"", VERSIONS),
    "deaths": lambda number: Dead(1, text(number, 8000), "x"),
    "indirect pings": lambda number: IndirectPing(number, address_of(3), 8301, text(number, 8000), True),
}


@pytest.mark.gate
@pytest.mark.parametrize("message", [*SERF.values(), *SWIM.values()], ids=[*SERF, *SWIM])
def test_a_flood_of_messages_takes_bounded_memory(
    bench: Bench, message: Callable[[int], UserMessage | SimpleMessage]
) -> None:
    bench.meet(1)
    bench.forget()
    sender = address_of(1), 8301
    flood = [bytearray(message(number).encode()) for number in range(FLOOD)]
    tracemalloc.start()
    try:
        for datagram in flood:
            with contextlib.suppress(DecodeError):
                bench.core.receive(bench.now, bytes(datagram), sender)  # a copy, which counts if it is kept
            bench.core.effects()
        held, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert held < 16 * MEGABYTE


def test_longer_messages_than_serf_allows_are_refused(bench: Bench) -> None:
    with pytest.raises(OverBudgetError):
        bench.hear_serf(UserEventMessage(5, "e", bytes(serf.MESSAGE_SIZE_MAX)))
    assert len(bench.core.serf.queues.events) == 0


def test_user_events_evicted_from_the_full_buffer_are_not_delivered_again(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(user_events, "SIZE_MAX", 10_000)
    events = [UserEventMessage(ltime, "e", bytes(3000)) for ltime in range(5, 10)]
    for event in [*events, *events]:
        bench.hear_serf(event)
    assert bench.kinds().count("user") == 5
    assert bench.core.serf.events.size <= 10_000
    assert [slot.ltime for slot in bench.core.serf.events.slots()] == [7, 8, 9]
