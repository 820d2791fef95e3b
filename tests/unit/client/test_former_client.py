"""Programs that were written for the client of pyconsul 0.1.0: its modules, and its blocking locks."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator

import pytest

from pyconsul.client.client import Answer, Client
from pyconsul.client.errors import ClientError, RequestError, StatusError
from pyconsul.client.http1 import Connection
from pyconsul.client.locks import ConflictError, InUseError, Lock, Semaphore
from pyconsul.client.settings import Settings, resolve
from pyconsul.client.urls import escape_path
from pyconsul.testing.local_thread import running_local_server


@pytest.fixture
def connect() -> Iterator[Callable[[], Client]]:
    with running_local_server() as address:
        yield lambda: Client(resolve({}, {"http-addr": address}))


def test_client_api_of_version_0_1_still_sends_requests_and_raises_errors(connect: Callable[[], Client]) -> None:
    with connect() as client:
        assert client.put("/v1/kv/a b", (), b"x").body.strip() == b"true"
        answer = client.get("/v1/kv/a b", [("raw", "")])
        assert isinstance(answer, Answer)
        assert (answer.body, answer.index > 0) == (b"x", True)
        with pytest.raises(StatusError):
            client.get("/v1/kv/none")
        Connection(client.settings, 5.0).close()
    with pytest.raises(RequestError):
        Client(Settings("127.0.0.1:1")).get(escape_path("/v1/status/leader"))


@pytest.mark.slow
@pytest.mark.consensus
def test_lock_excludes_others_and_notifies_its_holder_when_its_session_is_destroyed(
    connect: Callable[[], Client],
) -> None:
    first, second = (Lock(connect, "job/.lock", name, 3) for name in ("first", "second"))
    assert first.acquire(None)
    lost = threading.Event()
    first.watch(lost.set)
    assert not second.acquire(0.1)
    with pytest.raises(InUseError):
        second.clean_up()
    with connect() as client:
        client.put(f"/v1/session/destroy/{first.session}")
    assert lost.wait(10)
    first.end_session()
    assert second.acquire(30)
    second.release()
    second.clean_up()
    with connect() as client, pytest.raises(StatusError, match="404"):
        client.get("/v1/kv/job/.lock")


def test_interrupt_ends_a_blocked_acquire_and_destroys_its_session(connect: Callable[[], Client]) -> None:
    first, second = (Lock(connect, "job", name, 0) for name in ("first", "second"))
    assert first.acquire(5)
    threading.Timer(0.1, second.interrupt).start()
    assert not second.acquire(None)
    with connect() as client:
        assert [each["Name"] for each in client.get("/v1/session/list").json_objects()] == ["first"]
    first.release()


@pytest.mark.consensus
def test_semaphore_admits_holders_up_to_its_limit_and_refuses_a_conflicting_limit(
    connect: Callable[[], Client],
) -> None:
    held = [Semaphore(connect, "jobs", "jobs/.lock", str(number), 0, 2) for number in range(3)]
    assert [each.acquire(0.1) for each in held] == [True, True, False]
    with pytest.raises(ConflictError):
        Semaphore(connect, "jobs", "jobs/.lock", "other", 0, 5).acquire(1)
    held[0].release()
    assert held[2].acquire(5)
    for each in held[1:]:
        each.release()


def test_a_lock_fails_to_create_its_session_without_an_agent() -> None:
    with pytest.raises(ClientError, match="failed to create session: "):
        Lock(lambda: Client(Settings("127.0.0.1:1")), "job", "", 0).acquire(1)
