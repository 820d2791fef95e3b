"""What both clients do at a real HTTP server: the same calls, once blocking and once on an event loop."""

import asyncio
import copy
import inspect
import logging
import queue
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

import pytest

import pyconsul
from pyconsul.client import txn
from pyconsul.client.acl import AsyncAcl
from pyconsul.client.blocking import Acl, Kv, Services
from pyconsul.client.client import settings_of
from pyconsul.client.http.errors import RequestError, SettingsError, StatusError
from pyconsul.client.http.settings import Settings
from pyconsul.client.kv import AsyncKv, Change
from pyconsul.client.locks import ConflictError, InUseError, NotAcquired
from pyconsul.client.services import AsyncServices
from pyconsul.client.txn import TransactionError
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import LocalBackend
from pyconsul.testing.memory_server import server
from tests.kit.memory_thread import running_local_server
from tests.support.recipes import use_all_recipes
from tests.support.refusing_port import refusing_port


@pytest.fixture
def address() -> Iterator[str]:
    with running_local_server() as address:
        yield address


def test_keys_are_written_read_and_deleted(client: pyconsul.Client) -> None:
    kv = client.kv
    kv["app/dsn"] = "postgres://db"
    assert kv["app/dsn"] == b"postgres://db"
    assert "app/dsn" in kv and "app/other" not in kv
    with pytest.raises(KeyError):
        kv["app/other"]
    entry = kv.entry("app/dsn")
    assert entry is not None and entry.text == "postgres://db"
    assert not kv.cas("app/dsn", "lost", entry.modify_index + 1)
    assert kv.cas("app/dsn", "new", entry.modify_index)
    assert not kv.delete("app/dsn", index=entry.modify_index)
    kv.put("app/pool/size", b"5", flags=7)
    assert [(each.key, each.value, each.flags) for each in kv.list("app/")] == [
        ("app/dsn", b"new", 0),
        ("app/pool/size", b"5", 7),
    ]
    assert kv.keys("app/", "/") == ["app/dsn", "app/pool/"]
    del kv["app/dsn"]
    kv.delete_all("app/pool")
    assert kv.keys() == []
    with pytest.raises(ValueError, match="empty"):
        kv.put("", "x")


def test_the_history_of_a_key_is_read_and_forgotten(client: pyconsul.Client) -> None:
    kv = client.kv
    kv["app/dsn"] = "old"
    first = kv.entry("app/dsn")
    assert first is not None
    kv["app/dsn"] = b"new"
    kv["app/size"] = "5"
    kv.delete_all("app/")
    assert [(each.before, each.after) for each in kv.history("app/dsn")] == [
        (b"new", None),
        (b"old", b"new"),
        (None, b"old"),
    ]
    assert kv.history("app/dsn", limit=1)[0].by == "127.0.0.1" and len(kv.history("app/", recurse=True)) == 5
    assert kv.get("app/dsn", at=first.modify_index) == b"old" and kv.get("app/size", at=first.modify_index) is None
    assert [each.value for each in kv.list("app/", at=first.modify_index + 2)] == [b"new", b"5"]
    with pytest.raises(StatusError, match="begins at index"):
        kv.get("app/dsn", at="3d")
    assert kv.undo("app/", recurse=True) == ["app/dsn", "app/size"]
    assert kv.undo("app/dsn", to=first.modify_index) == ["app/dsn"]
    assert kv["app/dsn"] == b"old"
    kv.forget("app/dsn")
    assert kv.history("app/dsn") == []


def test_an_undo_can_be_previewed_and_overwrites_no_newer_write(client: pyconsul.Client) -> None:
    kv = client.kv
    kv.put("app/dsn", "old", flags=7)
    kv["app/large"] = bytes(100_000)
    created = kv.history("app/dsn")[0]
    assert (created.size, created.flags, created.way, created.address) == (3, 7, "kv", "127.0.0.1")
    kv.delete_all("app/")
    assert [(each.deleted, each.after) for each in kv.history("app/large")] == [(True, None), (False, None)]
    plan = kv.plan_undo("app/", recurse=True)
    assert plan.values == {"app/dsn": b"old"} and plan.left == {"app/large": "its value was too large to be kept"}
    assert list(kv) == []
    kv["app/dsn"] = "somebody else's"
    with pytest.raises(StatusError, match="changed since you looked"):
        kv.undo("app/", recurse=True, to=plan.to, cas=plan.cas)
    plan = kv.plan_undo("app/", recurse=True, to=plan.to)
    assert kv.undo("app/", recurse=True, to=plan.to, cas=plan.cas) == ["app/dsn"] and kv["app/dsn"] == b"old"
    assert kv.plan_undo("app/dsn", to=created.modify_index - 1).values == {"app/dsn": None}


def test_a_key_is_deleted_and_its_history_forgotten_in_one_step(client: pyconsul.Client) -> None:
    kv = client.kv
    for key in ("a", "b/1", "c"):
        kv[key] = "secret"
    index = kv.list("a")[0].modify_index
    assert not kv.delete("a", index=index + 1, forget=True) and kv.history("a")
    assert kv.delete("a", index=index, forget=True) and kv.delete("c")
    kv.delete_all("b/", forget=True)
    assert kv.keys() == [] and {each.key for each in kv.history("", recurse=True)} == {"c"}


def test_historical_list_logs_a_warning_for_values_too_large_for_the_history(
    client: pyconsul.Client, caplog: pytest.LogCaptureFixture
) -> None:
    client.kv["certs/bundle"] = bytes(100_000)
    at = client.kv.list("certs/")[0].modify_index
    client.kv["certs/bundle"] = "small"
    assert client.kv.list("certs/", at=at) == []
    assert ("pyconsul", logging.WARNING, '"certs/bundle": its value was too large to be kept') in caplog.record_tuples
    with pytest.raises(StatusError, match="too large to be kept"):
        client.kv.get("certs/bundle", at=at)


def test_key_with_empty_or_dot_segments_is_refused_instead_of_normalized(client: pyconsul.Client) -> None:
    client.kv["a/b"] = "precious"
    operations: list[Callable[[str], object]] = [
        lambda key: client.kv.put(key, "x"), client.kv.get, client.kv.delete, client.kv.delete_all, client.kv.list,
        lambda key: client.lock(key).acquire(0), lambda key: next(client.kv.watch(key)), client.kv.undo,
        client.kv.plan_undo, client.kv.forget,
    ]  # fmt: skip
    for key in ("a//b", "/a/b", "a/./b", "a/c/../b", "a//", "a/b/."):
        for operation in operations:
            with pytest.raises(pyconsul.ClientError, match="transaction"):
                operation(key)
    assert [(entry.key, entry.value) for entry in client.kv.list()] == [("a/b", b"precious")]
    client.kv["a/.b/c../...d/"] = "fine"
    assert client.kv["a/.b/c../...d/"] == b"fine"


def test_kv_watch_yields_existing_keys_followed_by_later_changes(client: pyconsul.Client) -> None:
    client.kv["app/a"] = "1"
    changes = client.kv.watch("app/")
    assert next(changes).key == "app/a"
    client.kv["elsewhere"] = "x"
    client.kv["app/b"] = "2"
    change = next(changes)
    assert change.entry is not None and (change.key, change.entry.value) == ("app/b", b"2")
    del client.kv["app/a"]
    assert next(changes) == Change("app/a", None)


@pytest.mark.consensus
def test_a_lock_has_one_holder_at_a_time(client: pyconsul.Client) -> None:
    with client.lock("deploy", "by me") as lock:
        assert lock.held and client.kv["deploy"] == b"by me"
        with pytest.raises(RuntimeError, match="deploy is held or waited for already"):
            lock.acquire()
        with (
            pytest.raises(NotAcquired, match=r"deploy was not free within 0\.01 s"),
            client.lock("deploy", timeout_s=0.01),
        ):
            pass
    assert not lock.held
    assert client.lock("deploy").acquire(0)


def test_lock_on_a_plain_or_semaphore_key_raises_conflict_error(client: pyconsul.Client) -> None:
    client.kv["data"] = "precious"
    with pytest.raises(ConflictError):
        client.lock("data").acquire()
    with pytest.raises(ConflictError):
        client.lock("data").remove()
    assert client.kv["data"] == b"precious"
    with client.semaphore("both", 2), pytest.raises(ConflictError, match="does not match lock use"):
        client.lock("both/.lock").acquire()


@pytest.mark.parametrize("kind", ["lock", "semaphore"])
@pytest.mark.consensus
def test_the_holder_of_a_lost_lock_is_notified_once(client: pyconsul.Client, kind: str) -> None:
    told: queue.SimpleQueue[str] = queue.SimpleQueue()
    make = client.lock if kind == "lock" else partial(client.semaphore, limit=2)
    lock = make("deploy", on_lost=lambda: told.put("lost"))
    assert lock.acquire()
    client.request("PUT", f"/v1/session/destroy/{lock.session}")
    assert told.get(timeout=60) == "lost"
    assert not lock.held
    lock.release()
    assert told.empty()


@pytest.mark.consensus
def test_lock_survives_writes_to_its_key_and_is_lost_when_the_key_is_deleted(client: pyconsul.Client) -> None:
    told: queue.Queue[str] = queue.Queue()
    lock = client.lock("leader", on_lost=lambda: told.put("lost"))
    assert lock.acquire()
    for value in ("first", "second"):
        client.kv["leader"] = value
        assert lock.held
    del client.kv["leader"]
    assert told.get(timeout=60) == "lost" and not lock.held
    with client.lock("leader", "by another"):
        lock.release()
        assert client.kv["leader"] == b"by another"


async def test_a_write_whose_answer_is_lost_is_not_sent_again_by_the_http_client() -> None:
    heads: list[bytes] = []

    async def hang_up(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        heads.append(await reader.readuntil(b"\r\n\r\n"))
        writer.close()

    server = await asyncio.start_server(hang_up, "127.0.0.1", 0)
    host, port = server.sockets[0].getsockname()
    async with pyconsul.AsyncClient(f"http://{host}:{port}") as client:
        with pytest.raises(RequestError) as caught:
            await client.kv.cas("a", "1", 0)
    assert caught.value.sent and len(heads) == 1
    server.close()


@pytest.mark.consensus
def test_a_lock_that_nobody_holds_can_be_removed(client: pyconsul.Client) -> None:
    for lock in (client.lock("deploy"), client.semaphore("workers", 2)):
        lock.remove()
        with lock, pytest.raises(InUseError):
            lock.remove()
        lock.remove()
    assert client.kv.keys() == []


@pytest.mark.consensus
def test_semaphore_admits_holders_only_up_to_its_limit(client: pyconsul.Client) -> None:
    with client.semaphore("workers", 2) as first, client.semaphore("workers", 2) as second:
        assert first.held and second.held
        assert not client.semaphore("workers", 2).acquire(0)
        with pytest.raises(ConflictError, match="limit"):
            client.semaphore("workers", 3).acquire(0)
    assert client.kv.keys("workers") == []


def test_services_are_registered_found_and_deregistered(client: pyconsul.Client) -> None:
    client.services.register("web", port=80, tags=["v1"], meta={"zone": "a"}, check={"TTL": "30s"})
    assert client.services.find("web") == []
    client.services.report("web")
    [instance] = client.services.find("web", tag="v1")
    assert (instance.port, instance.status, instance.meta) == (80, "passing", {"zone": "a"})
    changes = client.services.watch("web")
    assert next(changes) == [instance]
    client.services.deregister("web")
    assert next(changes) == []
    assert client.services.names() == {"consul": []}


def test_a_transaction_happens_whole_or_not_at_all(client: pyconsul.Client) -> None:
    client.transaction([txn.put("a", "1"), txn.put("b", "2"), txn.check("c", 0)])
    with pytest.raises(txn.TransactionError) as failed:
        client.transaction([txn.delete("b"), txn.cas("a", "3", 0), txn.check("c", 1)])
    assert list(failed.value.errors) == [1, 2]
    assert [entry.value for entry in client.kv.list()] == [b"1", b"2"]


def test_nodes_are_listed_and_events_are_received(client: pyconsul.Client) -> None:
    client.fire("deploy", "before")
    events = client.events("deploy")
    with ThreadPoolExecutor() as pool:
        next_one = pool.submit(next, events)
        while not next_one.done():  # it may not be listening yet
            client.fire("deploy", "v2")
        assert next_one.result() == b"v2"
    assert client.nodes() == {"local": "127.0.0.1"}


@pytest.mark.access_control
def test_put_policy_keeps_a_restriction_to_datacenters() -> None:
    with (
        running_local_server(
            agent_config(acl={"enabled": True, "default_policy": "deny"}), lambda: LocalBackend(management_secret="m")
        ) as address,
        pyconsul.Client(address, "m") as manager,
    ):
        manager.request("PUT", "/v1/acl/policy", body=b'{"Name": "app", "Datacenters": ["staging"]}')
        manager.acl.put_policy("app", rules := 'key_prefix "" { policy = "write" }')
        policy = manager.request("GET", "/v1/acl/policy/name/app").json_object()
        assert (policy["Rules"], policy["Datacenters"]) == (rules, ["staging"])


@pytest.mark.access_control
def test_tokens_are_created_listed_and_enforced() -> None:
    with (
        running_local_server(
            agent_config(acl={"enabled": True, "default_policy": "deny"}), lambda: LocalBackend(management_secret="m")
        ) as address,
        pyconsul.Client(address, "m") as manager,
    ):
        manager.acl.put_policy("app", 'key_prefix "x/" { policy = "write" }')
        manager.acl.put_policy("app", 'key_prefix "app/" { policy = "write" }')
        token = manager.acl.create_token("app", description="for tests")
        assert token in manager.acl.tokens()
        with pyconsul.Client(address, token.secret) as client:
            client.kv["app/a"] = "1"
            with pytest.raises(pyconsul.PermissionDenied):
                client.kv["x/a"] = "1"
            manager.acl.delete_token(token.accessor)
            with pytest.raises(pyconsul.PermissionDenied):
                client.kv["app/a"] = "2"


async def test_async_client_supports_keys_watches_locks_and_sessions(address: str) -> None:
    async with pyconsul.AsyncClient(address) as client:
        await client.kv.put("a", "1")
        assert await client.kv.get("a") == b"1"
        async for change in client.kv.watch():
            assert change.key == "a"
            break
        async with client.lock("deploy") as lock:
            assert lock.held
            assert not await client.lock("deploy").acquire(0)
        async with client.session("mine", delete=True) as session:
            await client.request("PUT", "/v1/kv/owned", [("acquire", session.id)], b"x")
        assert await client.kv.get("owned") is None
        assert await client.leader()


async def test_concurrent_acquire_on_one_lock_object_raises_runtime_error(address: str) -> None:
    async with pyconsul.AsyncClient(address) as client:
        lock = client.lock("deploy")
        results = await asyncio.gather(lock.acquire(), lock.acquire(), return_exceptions=True)
        assert results[0] is True and isinstance(results[1], RuntimeError)
        _, refused = await asyncio.gather(lock.release(), lock.acquire(), return_exceptions=True)
        assert isinstance(refused, RuntimeError)
        assert await lock.acquire()
        await lock.release()


@pytest.mark.parametrize("make", ["lock", "session"])
def test_an_exception_in_a_with_block_takes_precedence_over_errors_of_its_exit(make: str) -> None:
    with server() as consul, pyconsul.Client(consul.url, retry_s=0) as client:
        with pytest.raises(KeyError), getattr(client, make)("deploy"):
            consul.fail_next(20)
            raise KeyError
        with pytest.raises(pyconsul.ClientError), getattr(client, make)("build"):
            consul.fail_next(20)


def test_value_other_than_str_or_bytes_raises_type_error(client: pyconsul.Client) -> None:
    client.kv["a"] = "1"
    others: tuple[Any, ...] = (0, None, {}, False)
    for value in others:
        with pytest.raises(TypeError, match=f"^a value is str or bytes, not {type(value).__name__}$"):
            client.kv["a"] = value
    assert client.kv["a"] == b"1"
    client.kv["a"] = bytearray(b"2")  # type: ignore[assignment]
    assert client.kv["a"] == b"2"


def test_iteration_yields_all_keys(client: pyconsul.Client) -> None:
    assert list(client.kv) == []
    client.kv["b"] = "1"
    client.kv["a/b"] = "2"
    assert list(client.kv) == ["a/b", "b"]
    assert dict(client.kv) == {"a/b": b"2", "b": b"1"}


@pytest.mark.consensus
def test_entering_a_held_lock_raises_not_acquired_which_is_a_timeout_error(client: pyconsul.Client) -> None:
    with client.lock("a"), pytest.raises(TimeoutError, match=r"^a was not free within 0 s$") as failed:
        client.lock("a", timeout_s=0).__enter__()
    assert isinstance(failed.value, pyconsul.NotAcquired)


def test_dir_of_the_package_lists_exactly_its_public_names() -> None:
    offered = [name for name in dir(pyconsul) if not name.startswith("_")]
    assert offered == sorted([*(name for name in pyconsul.__all__ if name != "__version__"), "testing"])


@pytest.mark.loopback_addresses
def test_the_error_for_an_address_without_a_port_suggests_one(monkeypatch: pytest.MonkeyPatch) -> None:
    with pyconsul.Client("127.0.35.9", retry_s=0) as client, pytest.raises(pyconsul.RequestError) as failed:
        client.kv.get("a")
    assert failed.value.__notes__ == ["The port is missing: 127.0.35.9:8500"]


@pytest.mark.parametrize("scheme", ["", "http://", "https://"])
def test_an_address_with_a_password_is_refused_without_showing_it(scheme: str) -> None:
    with pytest.raises(SettingsError, match="CONSUL_HTTP_AUTH") as refused:
        Settings(f"{scheme}user:hunter2@127.0.0.1:8500")
    assert "hunter2" not in str(refused.value)


def test_errors_can_be_pickled() -> None:
    for error in (
        pyconsul.PermissionDenied(403, b"no"),
        TransactionError({1: "stale"}),
        RequestError("gone"),
        NotAcquired("a"),
    ):
        again = copy.copy(error)
        assert (type(again), str(again), vars(again)) == (type(error), str(error), vars(error))


@pytest.mark.access_control
def test_explicit_token_overrides_consul_http_token_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "token").write_text("of the operator")
    monkeypatch.setenv("CONSUL_HTTP_TOKEN_FILE", str(tmp_path / "token"))
    assert settings_of("", "").token == "of the operator"
    assert settings_of("", "mine").token == "mine"


async def test_cancelled_lock_release_leaves_no_renewal_task_running(address: str) -> None:
    async with pyconsul.AsyncClient(address) as client:
        for steps in range(20):
            held, done = asyncio.Event(), asyncio.Event()

            async def job(key: str, held: asyncio.Event, done: asyncio.Event) -> None:
                async with client.lock(key):
                    held.set()
                    await done.wait()

            task = asyncio.create_task(job(f"jobs/{steps}", held, done))
            await held.wait()
            done.set()
            for _ in range(steps):
                await asyncio.sleep(0)
            task.cancel()
            await asyncio.wait([task])
            assert asyncio.all_tasks() == {asyncio.current_task()}, steps


async def test_invalid_address_raises_client_error() -> None:
    for address in ("ftp://a", "127.0.0.1:99999", "http://"):
        with pytest.raises(pyconsul.ClientError):
            async with pyconsul.AsyncClient(address, retry_s=0) as client:
                await client.kv.get("a")


async def test_connect_timeout_and_refused_connection_raise_request_error_with_the_cause(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Behind a firewall that drops packets, connecting never ends."""
    with refusing_port() as port:
        with monkeypatch.context() as firewall:
            firewall.setattr(asyncio.get_running_loop(), "sock_connect", lambda *_: asyncio.Event().wait())
            firewall.setattr("pyconsul.client.aio.CONNECT_S", 0.01)
            async with pyconsul.AsyncClient(f"127.0.0.1:{port}", timeout_s=300, retry_s=0) as client:
                with pytest.raises(pyconsul.RequestError, match="timeout") as failed:
                    await client.kv.get("a")
        assert not failed.value.sent
        async with pyconsul.AsyncClient(f"127.0.0.1:{port}", retry_s=0) as client:
            with pytest.raises(pyconsul.RequestError, match="connection refused"):
                await client.kv.get("a")


@pytest.mark.parametrize(("blocking", "twin"), [(Acl, AsyncAcl), (Kv, AsyncKv), (Services, AsyncServices)])
def test_sync_acl_kv_and_services_apis_have_every_method_of_their_async_counterparts(
    blocking: type[Any], twin: type[Any]
) -> None:
    for name, operation in inspect.getmembers(twin, inspect.isfunction):
        if not name.startswith("_"):
            assert getattr(blocking, name)._operation is operation


def test_using_all_high_level_helpers_of_the_sync_client_leaves_no_thread_or_warning(client, caplog) -> None:
    before = set(threading.enumerate())
    use_all_recipes(client)
    client.close()  # which ends no recipe, but the thread that closes idle connections
    assert [each for each in set(threading.enumerate()) - before if each.name == "pyconsul"] == []
    assert [each for each in caplog.records if each.name == "pyconsul"] == []


def test_tags_given_as_a_string_or_a_query_that_is_not_a_list_of_pairs_raise_type_error(client) -> None:
    for register in (client.services.register, client.services.registered):
        with pytest.raises(TypeError, match=r"write tags=\['v1'\]"):
            register("web", tags="v1")
    for query in ({"dc": "paris"}, ("dc", "eu"), "dc=paris"):
        with pytest.raises(TypeError, match="list of pairs"):
            client.request("PUT", "/v1/kv/a", query)
    assert client.kv.keys() == []
