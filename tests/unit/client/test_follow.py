"""``follow`` in both clients, at agents with scripted responses."""

import asyncio
import signal
import tempfile
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

import pyconsul
from pyconsul.client import streams
from pyconsul.client.client import settings_of
from pyconsul.client.http.client import Answer
from pyconsul.client.kv import Change, Entry
from pyconsul.client.services import Instance
from pyconsul.client.streams import InstanceChange, StreamEvent
from pyconsul.client.threads import run
from pyconsul.client.transport import Call, Query, Stream
from pyconsul.system.retry import RetryPolicy
from pyconsul_cli.signals import on_end_signals
from tests.support.refusing_port import refusing_port
from tests.unit.client.scripted_responses import REFUSED, Script
from tests.unit.client.scripted_stream import (
    END,
    WAIT_S,
    Open,
    ScriptedAgent,
    body,
    change,
    event,
    put,
    refusal,
    scripted_agent,
)

Follow = Callable[..., list[StreamEvent]]
NO_LEADER = refusal(500, b"No cluster leader")


def _blocking(address: str, count: int, *what: Any, **options: Any) -> list[StreamEvent]:
    with pyconsul.Client(address, "secret") as client:
        return [each for _, each in zip(range(count), client.follow(*what or ("",), **options), strict=False)]


def _on_a_loop(address: str, count: int, *what: Any, **options: Any) -> list[StreamEvent]:
    async def take() -> list[StreamEvent]:
        async with pyconsul.AsyncClient(address, "secret") as client:
            events = client.follow(*what or ("",), **options)
            return [await anext(events) for _ in range(count)]

    return asyncio.run(take())


@pytest.fixture(params=[_blocking, _on_a_loop])
def follow(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Follow:
    """``follow(address, count, …)``: the first events."""
    monkeypatch.setattr(streams, "RETRY", RetryPolicy(0.0, 1.0))
    chosen: Follow = request.param
    return chosen


def test_stream_events_are_parsed_into_typed_records_and_unknown_kinds_skipped(follow: Follow) -> None:
    names = {"Node": {"Node": "n1"}, "Service": {"ID": "web1", "Service": "web"}}
    row = {
        "Node": {"Node": "n1", "Address": "10.0.0.1"},
        "Service": {"ID": "web1", "Service": "web", "Address": "", "Port": 80, "Tags": None, "Meta": None},
        "Checks": [{"Status": "warning"}],
    }
    deletes = [{"Op": "delete", "KV": {"Key": "a"}}, {"Op": "delete", "Instance": names}]
    unknown = [{"Op": "touch", "KV": {"Key": "a"}}, {"Op": "put", "Intention": {}}]
    response = body(
        event("snapshot", 0, Index=4, Changes=[put("a", b""), {"Op": "put", "Instance": row}]),
        event("end-of-snapshot", 4, Index=4, Later=1),
        b"event: later\ndata: no JSON\nretry: 5\n\n: heartbeat\n\n",
        event("change", 5, Index=5, Changes=deletes + unknown),
        event("reset", 0, Reason="restored"),
    )
    with scripted_agent(Open(response)) as agent:
        found = follow(f"http://{agent.address}/behind", 4, ["a", "b c/"], "web", stale=True)
    web = Instance("web1", "web", "10.0.0.1", 80, "n1", (), {}, "warning")
    assert found == [
        StreamEvent("snapshot", 0, [Change("a", Entry("a", b"", 1))], [InstanceChange("web", "n1", "web1", web)]),
        StreamEvent("end-of-snapshot", 4, [], []),
        StreamEvent("change", 5, [Change("a", None)], [InstanceChange("web", "n1", "web1", None)]),
        StreamEvent("reset", 0, [], [], "restored"),
    ]
    [(target, headers)] = agent.requests
    assert target == "/behind/v1/stream?kv=a&kv=b+c%2F&service=web&stale=&timeline="
    assert headers["x-consul-token"] == "secret"


def test_follow_reconnects_with_the_id_of_the_last_complete_event(
    follow: Follow, caplog: pytest.LogCaptureFixture
) -> None:
    with scripted_agent(
        body(change(4), change(5)[:-1]) + END,
        NO_LEADER,
        NO_LEADER,
        body(change(5), b": heartbeat\nid: 9\n\n: heartbeat\n\n") + END,
        body(event("end", None, Status=500, Error="No cluster leader")) + END,
        body() + b"ff\r\nevent: cut",
        body(event("reset", 0, Reason="old")) + END,
        Open(body(change(12))),
    ) as agent:
        assert [each.index for each in follow(agent.address, 4, index=3)] == [4, 5, 0, 12]
    assert agent.last_ids == ["3", "4", "4", "4", "9", "9", "9", "0"]
    url = f"http://{agent.address}/v1/stream?kv=&timeline="
    assert caplog.messages[:3] == [
        f'Get "{url}": the agent ended the stream. Trying again',
        "Unexpected response code: 500 (No cluster leader). Trying again",
        f"Connected to {url}",
    ]


def timelines(agent: ScriptedAgent) -> list[str]:
    return [target.partition("timeline=")[2] for target, _ in agent.requests]


def test_follow_reconnects_with_the_last_received_timeline(follow: Follow) -> None:
    with scripted_agent(
        body(event("timeline", 3, Index=3, Timeline="one"), change(4)) + END,
        body(event("reset", 0, Reason="rebuilt"), event("end-of-snapshot", 2, Index=2, Timeline="two")) + END,
        Open(body(event("timeline", 2, Index=2, Timeline="two"), change(3))),
    ) as agent:
        found = [(each.kind, each.timeline) for each in follow(agent.address, 4, index=3)]
    assert found == [("change", "one"), ("reset", ""), ("end-of-snapshot", "two"), ("change", "two")]
    assert (agent.last_ids, timelines(agent)) == (["3", "4", "2"], ["", "one", "two"])


def test_stream_event_unpacks_as_a_five_item_tuple() -> None:
    assert tuple(streams.event_of("change", {"Index": 1, "Timeline": "one"})) == ("change", 1, [], [], "")


def test_a_silent_connection_is_replaced(follow: Follow, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(streams, "SILENCE_S", 0.02)
    with scripted_agent(Open(body()), *[body(change(2)) + END] * 20) as agent:  # a busy machine may be silent, too
        assert follow(agent.address, 1)[0].index == 2
    assert agent.hung_up.is_set()


async def test_a_slow_consumer_does_not_trigger_the_idle_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    with scripted_agent(Open(body(*map(change, range(1, 3000))))) as agent:  # several reads
        async with pyconsul.AsyncClient(agent.address) as client:
            events, loop = client.follow(""), asyncio.get_running_loop()
            await anext(events)
            monkeypatch.setattr(loop, "time", lambda real=loop.time: real() + 10 * streams.SILENCE_S)
            for _ in range(3):
                await asyncio.sleep(0)  # timers that are due run
            assert [(await anext(events)).index for _ in range(2998)] == list(range(2, 3000))
    assert len(agent.requests) == 1


def test_a_stream_fails_over_to_other_agents(follow: Follow) -> None:
    with (
        refusing_port() as down,
        tempfile.TemporaryDirectory() as folder,
        scripted_agent(body(change(1)) + END, Open(body(change(3)))) as own,
        scripted_agent(refusal(404, b"")) as older,
        scripted_agent(NO_LEADER) as cut_off,
        scripted_agent(body(change(2)) + END, socket_path=f"{folder}/s") as local,
    ):
        others = [f"127.0.0.1:{down}", older.address, cut_off.address, local.address]
        assert [each.index for each in follow(own.address, 3, addresses=others)] == [1, 2, 3]
    assert (own.last_ids, older.last_ids, cut_off.last_ids, local.last_ids) == ([None, "2"], ["1"], ["1"], ["1"])
    assert local.requests[0][1]["x-consul-token"] == "secret"


def test_connected_stream_retries_after_a_404_from_an_older_server(follow: Follow) -> None:
    with scripted_agent(body(change(1)) + END, refusal(404, b""), Open(body(change(2)))) as agent:
        assert [each.index for each in follow(agent.address, 2)] == [1, 2]
    assert agent.last_ids == [None, "1", "1"]


@pytest.mark.access_control
def test_fallback_address_without_a_scheme_inherits_https_and_the_tls_context() -> None:
    settings = settings_of("https://a:8501/behind", "secret")
    other = settings.at("b:8501")
    assert (other.scheme, other.host, other.prefix, other.tls_context) == ("https", "b", "", settings.tls_context)


@pytest.mark.parametrize(
    ("response", "kind", "text"),
    [
        (refusal(400, b"too many"), pyconsul.StatusError, "too many"),
        (refusal(403, b"ACL not found"), pyconsul.PermissionDenied, "ACL not found"),
        (body(event("end", None, Status=403, Error="ACL not found")) + END, pyconsul.PermissionDenied, "ACL not found"),
        (refusal(404, b"Invalid URL path"), pyconsul.StatusError, "is Consul, which has no /v1/stream"),
        (refusal(200, b"<html>"), pyconsul.AnswerError, "not a stream"),
        (body(b"event: change\ndata: []\n\n") + END, pyconsul.AnswerError, "malformed change event"),
        (body(b"id: \xff\n\n") + END, pyconsul.AnswerError, "not an index"),
    ],
)
def test_a_permanent_error_is_not_retried(follow: Follow, response: bytes, kind: type[Exception], text: str) -> None:
    with scripted_agent(response) as agent, pytest.raises(kind, match=text):
        follow(agent.address, 1)
    assert len(agent.requests) == 1


def test_wrong_arguments_fail_before_any_request() -> None:
    with scripted_agent() as agent, pyconsul.Client(agent.address) as client:
        with pytest.raises(ValueError, match="what to follow"):
            client.follow()
        with pytest.raises(pyconsul.SettingsError, match="ftp"):
            client.follow("", addresses="ftp://a")


class Outage(Script):
    """``times``: of the attempts. The first ``streams`` of them get a stream that ends at once."""

    def __init__(self, streams: int, chunk: bytes = b"id: 1\n\n") -> None:
        super().__init__()
        self.streams, self.chunk = streams, chunk
        self.times: list[float] = []

    async def open(self, call: Call, headers: Query, address: str, silence_s: float) -> Stream:
        self.times.append(self.time)
        if len(self.times) > 100:
            raise pyconsul.SettingsError("enough")
        if len(self.times) > self.streams:
            raise REFUSED
        return Ended(self.chunk)


class Ended:
    url = ""
    head = Answer(200, {"content-type": "text/event-stream"}, b"")

    def __init__(self, chunk: bytes) -> None:
        self._chunks = iter([chunk])

    async def read(self) -> bytes | None:
        return next(self._chunks, None)

    def abort(self) -> None: ...
    def close(self) -> None: ...


@pytest.mark.parametrize("streams", [1, 100])
def test_follow_retries_for_ever_with_backoff_once_it_has_connected(streams: int) -> None:
    outage = Outage(streams)
    with pytest.raises(pyconsul.SettingsError, match="enough"):
        run(anext(pyconsul.AsyncClient(transport=outage).follow("")))
    pauses = [after - before for before, after in zip(outage.times, outage.times[1:], strict=False)]
    assert pauses[0] == 0 and 0 < pauses[1] <= 0.1
    assert all(0.49 < pause < 1.01 for pause in pauses[5:]) and len(set(pauses)) > 50


@pytest.mark.parametrize(("retry_s", "addresses"), [(15.0, []), (0.0, []), (0.0, ["b", "c"])])
def test_follow_raises_request_error_if_its_first_connection_fails_for_retry_s(
    retry_s: float, addresses: list[str]
) -> None:
    outage = Outage(0)
    with pytest.raises(pyconsul.RequestError):
        run(anext(pyconsul.AsyncClient(transport=outage, retry_s=retry_s).follow("", addresses=addresses)))
    assert retry_s <= outage.time <= retry_s + 1 and (retry_s or len(outage.times) == 1 + len(addresses))


def test_stream_that_starts_with_an_end_event_counts_as_a_failed_first_connection() -> None:
    """Agents refuse in this way if a proxy has replaced the User-Agent."""
    outage = Outage(100, event("end", None, Status=500, Error="No cluster leader"))
    with pytest.raises(pyconsul.StatusError, match="No cluster leader"):
        run(anext(pyconsul.AsyncClient(transport=outage, retry_s=15).follow("")))
    assert 15 <= outage.time <= 16


@pytest.mark.parametrize("way", ["break", "close", "close the client", "interrupt"])
def test_stopping_a_sync_follow_iterator_closes_its_connection(way: str, caplog: pytest.LogCaptureFixture) -> None:
    with scripted_agent(Open(body(change(1)))) as agent, pyconsul.Client(agent.address) as client:
        events = client.follow("")
        next(events)
        if way == "break":
            del events
        elif way == "close":
            events.close()
        elif way == "close the client":
            with ThreadPoolExecutor() as pool:
                rest = pool.submit(list, events)
                client.close()
                assert rest.result(WAIT_S) == []
        else:
            ctrl_c = threading.Timer(0.01, signal.pthread_kill, (threading.get_ident(), signal.SIGINT))
            with on_end_signals(signal.default_int_handler), pytest.raises(KeyboardInterrupt):  # CI may ignore it
                ctrl_c.start()
                next(events)
            ctrl_c.join()
            events.close()
        assert agent.hung_up.wait(WAIT_S)
    assert len(agent.requests) == 1 and not caplog.messages


@pytest.mark.parametrize("way", ["break", "close", "close the client", "cancel"])
async def test_stopping_an_async_follow_iterator_closes_its_connection(
    way: str, caplog: pytest.LogCaptureFixture
) -> None:
    with scripted_agent(Open(body(change(1)))) as agent:
        async with pyconsul.AsyncClient(agent.address) as client:
            events = client.follow("")
            await anext(events)
            if way == "break":
                del events
            elif way == "close":
                await events.aclose()
            else:
                waiting = asyncio.ensure_future(anext(events, None))
                await asyncio.sleep(0)
                if way == "cancel":
                    waiting.cancel()
                else:
                    await client.close()
                await asyncio.wait([waiting], timeout=WAIT_S)
                assert waiting.cancelled() if way == "cancel" else waiting.result() is None
            assert await asyncio.to_thread(agent.hung_up.wait, WAIT_S)
    assert len(agent.requests) == 1 and not [each for each in caplog.records if each.name == "pyconsul"]
