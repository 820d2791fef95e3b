"""Which requests are sent again, and which are not because they may have been carried out."""

from base64 import b64encode
from collections.abc import Awaitable, Callable
from types import SimpleNamespace

import pytest

from pyconsul.client.client import AsyncClient
from pyconsul.client.http.client import Answer
from pyconsul.client.http.errors import ClientError, RequestError, StatusError
from pyconsul.client.kv import AsyncKv
from pyconsul.client.locks import LOCK_FLAGS, AsyncLock
from pyconsul.client.requests import PermissionDenied, Requests
from pyconsul.client.threads import run
from pyconsul.client.transport import Call, Helper, Transport
from tests.unit.client.scripted_responses import REFUSED, Script

TRUE = Answer(200, {"x-consul-index": "5"}, b"true")
NO_LEADER = Answer(500, {}, b"No cluster leader")
LOST_LEADER = Answer(500, {}, b"rpc error making call: leadership lost while committing log")
BROKEN = RequestError("EOF", sent=True)
OLD_LEADER = Answer(500, {}, b"raft apply failed: node is not the leader")
BUSY_LEADER = Answer(500, {}, b"raft apply failed: leadership transfer in progress")
"""Consul says these before it stores anything."""


def write(script: Script) -> None:
    run(AsyncKv(Requests(script, "", 10.0, 15.0)).put("a", "1"))


@pytest.mark.parametrize("first", [NO_LEADER, OLD_LEADER, BUSY_LEADER, REFUSED, Answer(429, {}, b"")])
def test_a_write_that_was_not_carried_out_is_sent_again(first: Answer | RequestError) -> None:
    script = Script(first, first, TRUE)
    write(script)
    assert len(script.calls) == 3


@pytest.mark.parametrize("first", [LOST_LEADER, BROKEN, Answer(400, {}, b"bad")])
def test_a_write_that_may_have_been_carried_out_is_not_sent_again(first: Answer | RequestError) -> None:
    script = Script(first, TRUE)
    with pytest.raises(ClientError):
        write(script)
    assert len(script.calls) == 1


def test_retries_end_at_the_deadline() -> None:
    script = Script(NO_LEADER)
    with pytest.raises(StatusError, match="No cluster leader"):
        write(script)
    assert script.time == pytest.approx(15)


def test_retrying_an_unreachable_agent_is_reported_once_within_a_second() -> None:
    told: list[tuple[float, str]] = []
    script = Script(REFUSED)
    requests = Requests(script, tell=lambda text: told.append((script.time, text)))
    with pytest.raises(RequestError):
        run(requests.read("/v1/kv/a"))
    [(time, text)] = told
    assert time < 1 and text == "connection refused. Trying again for 15 s"
    run(Requests(Script(NO_LEADER, NO_LEADER, TRUE), tell=pytest.fail).read("/v1/kv/a"))  # as during an election


def test_read_is_retried_after_a_broken_connection_or_lost_leadership() -> None:
    script = Script(BROKEN, LOST_LEADER, Answer(404, {}, b""))
    assert run(AsyncKv(Requests(script, "dc2", 10.0, 15.0)).get("a")) is None
    assert script.calls[2].query == [("dc", "dc2")]


def test_status_403_raises_permission_denied() -> None:
    with pytest.raises(PermissionDenied, match="Permission denied"):
        write(Script(Answer(403, {}, b"Permission denied")))


def test_running_watch_retries_through_a_long_outage_but_a_failed_first_request_raises() -> None:
    found = Answer(200, {"x-consul-index": "7"}, b'[{"Key":"a","Value":"MQ==","ModifyIndex":7}]')
    gone = Answer(404, {"x-consul-index": "8"}, b"")
    away: list[Answer | RequestError] = [REFUSED, BROKEN, NO_LEADER]
    script = Script(found, *away * 50, gone)
    changes = AsyncKv(Requests(script)).watch()
    assert [run(changes.__anext__()).entry is None for _ in range(2)] == [False, True]
    assert script.time > 100
    with pytest.raises(RequestError):
        run(AsyncKv(Requests(Script(REFUSED))).watch().__anext__())


def test_watch_yields_the_differences_when_the_servers_index_goes_backwards() -> None:
    def pairs(index: int, **values: str) -> Answer:
        rows = ",".join(f'{{"Key":"{key}","Value":"{value}","ModifyIndex":{index}}}' for key, value in values.items())
        return Answer(200, {"x-consul-index": str(index)}, f"[{rows}]".encode())

    script = Script(pairs(50, a="MQ==", b="MQ=="), BROKEN, pairs(3, a="Mg=="), pairs(4, a="Mw=="))
    changes = AsyncKv(Requests(script, "", 10.0, 15.0)).watch()
    told = [run(changes.__anext__()) for _ in range(5)]
    assert [(change.key, change.entry and change.entry.value) for change in told] == [
        ("a", b"1"), ("b", b"1"), ("b", None), ("a", b"2"), ("a", b"3")
    ]  # fmt: skip
    indexes = [dict(call.query).get("index") for call in script.calls]
    assert indexes == [None, "50", None, None], "neither the read after an error waits, nor that after a lower index"


def test_new_user_events_are_yielded_in_the_order_in_which_the_agent_lists_them() -> None:
    rows = [f'{{"ID":"{number}","Payload":"{b64encode(str(number).encode()).decode()}"}}' for number in range(12)]
    answers = [
        Answer(200, {"x-consul-index": str(len(some))}, f"[{','.join(some)}]".encode()) for some in (rows[:1], rows)
    ]
    events = AsyncClient(transport=Script(*answers)).events("deploy")
    assert [run(events.__anext__()) for _ in rows[1:]] == [str(number).encode() for number in range(1, 12)]


def test_sub_millisecond_wait_sends_a_plain_read_instead_of_a_blocking_query() -> None:
    script = Script(TRUE)
    run(Requests(script).changed("/v1/kv/a", (), 5, 0.0004))
    assert script.calls[0].query == []


class Alone(Script):
    """Nothing runs beside: a session is never renewed."""

    def beside(self, work: Callable[[Transport], Awaitable[None]]) -> Helper:
        return SimpleNamespace(stop=self.close)


@pytest.mark.consensus
def test_a_lock_waiter_whose_session_has_expired_acquires_with_a_new_session() -> None:
    def pair(session: str) -> Answer:
        value = f'[{{"Key":"a","Flags":{LOCK_FLAGS},"ModifyIndex":7,"Session":"{session}"}}]'
        return Answer(200, {"x-consul-index": "7"}, value.encode())

    class Waits(Alone):
        async def request(self, call: Call) -> Answer:
            self.time += 50 if "index" in dict(call.query) else 0
            return await super().request(call)

    first, second = (Answer(200, {}, f'{{"ID":"{each}"}}'.encode()) for each in ("first", "second"))
    script = Waits(first, pair("other"), pair(""), TRUE, second, TRUE)
    lock = AsyncLock(Requests(script, "", 10.0, 15.0), "a")
    assert run(lock.acquire()) and lock.held and lock.session == "second"


def test_session_create_retries_a_missing_node_and_counts_the_ttl_from_the_last_attempt() -> None:
    script = Alone(*[Answer(500, {}, b"Missing node registration")] * 10, Answer(200, {}, b'{"ID":"1"}'))
    session = AsyncClient(transport=script).session()
    run(session.begin())
    assert script.time > 5 and session.remaining_s == pytest.approx(15)


def test_lock_in_another_datacenter_fails_at_once_on_missing_node_registration() -> None:
    peers = [Answer(200, {}, each) for each in (b'["own:8300"]', b'["remote:8300"]')]
    script = Alone(Answer(500, {}, b"Missing node registration"), *peers)
    with pytest.raises(StatusError, match="use an agent in paris"):
        run(AsyncClient(datacenter="paris", transport=script).lock("a").acquire())


def test_lock_retries_tls_errors_between_agent_and_server_but_not_the_clients_own() -> None:
    text = "x509: certificate signed by unknown authority"
    script = Alone(*[Answer(500, {}, f"rpc error getting client: {text}".encode())] * 100, RequestError(text))
    with pytest.raises(RequestError):
        run(AsyncClient(transport=script).lock("a").acquire())


def test_delete_with_forget_does_not_fall_back_to_a_plain_delete_at_an_old_agent() -> None:
    script = Script(Answer(404, {}, b"Invalid URL path"))
    with pytest.raises(StatusError, match="Nothing was deleted"):
        run(AsyncKv(Requests(script)).delete("a", forget=True))
    assert [call.path for call in script.calls] == ["/v1/erase/a"]
