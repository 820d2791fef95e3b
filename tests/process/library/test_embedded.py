"""Servers inside this process."""

import asyncio
import json
import signal
import socket
import threading
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

import pyconsul
import pyconsul.testing
from pyconsul.agent import member_agent, server_agent, supervisor
from pyconsul.agent.http import AgentHttp
from pyconsul.agent.telemetry import Telemetry
from pyconsul.agent.watches.runner import AgentWatches
from pyconsul.errors import ConfigError, InvariantError, PyconsulError, StorageError
from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.local.leaf_certificates import LeafCertificateCache
from pyconsul.server.peer_rpc.connections import Connections
from pyconsul.server.replication import startup
from pyconsul.server.verification.repair import Repair
from pyconsul.storage.raft_storage import RaftStorage
from pyconsul.testing.local_backend import LocalConsensus
from tests.kit.processes import AddressBlock, wait_for

pytestmark = pytest.mark.consensus


@pytest.fixture
def block() -> Iterator[AddressBlock]:
    with AddressBlock() as block:
        yield block


async def test_an_embedded_server_keeps_data_across_restarts_and_changes_no_signal_handlers(
    block: AddressBlock, tmp_path: Path
) -> None:
    before = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)}
    for value in (None, b"1"):
        async with (
            pyconsul.Server(tmp_path, bind=block.address(1)) as server,
            pyconsul.AsyncClient(server.address) as client,
        ):
            assert await client.kv.get("a") == value
            await client.kv.put("a", "1")
            assert {number: signal.getsignal(number) for number in before} == before


def test_an_unknown_config_key_raises_a_config_error_that_names_it(tmp_path: Path) -> None:
    with pytest.raises(ConfigError) as refused:
        pyconsul.Server(tmp_path, config={"foo": 1})
    assert str(refused.value).strip() == "config: 1 error occurred:\n\t* invalid config key foo"


@pytest.mark.parametrize(
    ("settings", "host"),
    [
        ({"bind": "192.0.2.1"}, "127.0.0.1"),
        ({"bind": "2001:db8::1"}, "127.0.0.1"),
        ({"bind": "0.0.0.0", "config": {"advertise_addr": "192.0.2.1"}}, "127.0.0.1"),
        ({"bind": '{{ "192.0.2.1" }}'}, "127.0.0.1"),
        ({"bind": "127.0.0.2"}, "127.0.0.2"),
        ({"bind": "::1"}, "::1"),
        ({"bind": "[::1]"}, "::1"),
        ({"bind": "192.0.2.1", "client": "192.0.2.1"}, "192.0.2.1"),
        ({"bind": "192.0.2.1", "config": {"client_addr": "192.0.2.1"}}, "192.0.2.1"),
    ],
)
def test_the_api_and_dns_listen_on_loopback_unless_another_client_address_is_given(
    tmp_path: Path, settings: dict[str, Any], host: str
) -> None:
    addresses = pyconsul.Server(tmp_path, **settings).config.addresses
    assert {each.host for each in (*addresses.http, *addresses.dns)} == {host}


def test_three_servers_in_one_process_form_a_cluster(block: AddressBlock, tmp_path: Path) -> None:
    threads = set(threading.enumerate())
    with ExitStack() as servers:
        first, second, third = [
            servers.enter_context(
                pyconsul.Server(
                    tmp_path / str(number),
                    node=f"n{number}",
                    bind=block.address(number),
                    expect=3,
                    join=[block.address(1)],
                )
            )
            for number in (1, 2, 3)
        ]
        with pyconsul.Client(third.address, retry_s=60) as client:
            client.kv["a"] = "1"
        with pyconsul.Client(second.address) as client:
            assert client.kv["a"] == b"1"
        first.__exit__()
        with pyconsul.Client(second.address, retry_s=60) as client:
            client.kv["a"] = "2"
    left = {thread.name for thread in set(threading.enumerate()) - threads}
    assert left <= {"small files_0"}  # one for the whole process


def test_a_joining_server_does_not_bootstrap(block: AddressBlock, tmp_path: Path) -> None:
    with ExitStack() as servers:
        for number in (1, 2, 3):
            join = [block.address(1)] if number > 1 else []
            server = pyconsul.Server(tmp_path / str(number), node=f"n{number}", bind=block.address(number), join=join)
            servers.enter_context(server)
            with pyconsul.Client(server.address, retry_s=60) as client:
                assert client.kv.get("first") == (b"1" if join else None)
                client.kv["first"] = "1"


@pytest.mark.slow
def test_a_server_that_was_removed_while_it_was_away_comes_back(block: AddressBlock, tmp_path: Path) -> None:
    """Each was told to start a cluster, as nothing else is said."""
    with ExitStack() as stack:
        servers = [
            pyconsul.Server(
                tmp_path / str(number),
                node=f"n{number}",
                bind=block.address(number),
                join=[block.address(1)] if number > 1 else [],
            )
            for number in (1, 2, 3, 4)
        ]
        first, *_, last = [stack.enter_context(server) for server in servers]

        def peers() -> int:
            with urllib.request.urlopen(f"http://{first.address}/v1/status/peers") as answer:
                return len(json.load(answer))

        wait_for("all are there", lambda: peers() == 4, 60)
        last.__exit__()
        wait_for("the last is removed", lambda: peers() == 3, 120)
        with last:
            wait_for("it is back", lambda: peers() == 4, 60)


def test_an_unknown_config_key_or_an_address_in_use_raises_config_error(block: AddressBlock, tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="no_such_key"):
        pyconsul.Server(tmp_path, config={"no_such_key": 1})
    with (
        pyconsul.Server(tmp_path / "1", bind=block.address(1)),
        pytest.raises(ConfigError, match="address already in use"),
        pyconsul.Server(tmp_path / "2", bind=block.address(1)),
    ):
        pass


@pytest.fixture
def failing_disk(monkeypatch: pytest.MonkeyPatch) -> Callable[[], None]:
    """A function that makes the next write to the Raft log fail."""

    def fail_once(*_: object) -> None:
        monkeypatch.undo()
        raise StorageError("planted")

    return lambda: monkeypatch.setattr(RaftStorage, "save", fail_once)


def assert_ports_closed(host: str) -> None:
    for port in (8300, 8301, 8500, 8600):
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((host, port))


async def test_a_failed_server_stops_by_itself_and_can_be_started_again(
    block: AddressBlock, tmp_path: Path, failing_disk: Callable[[], None], caplog: pytest.LogCaptureFixture
) -> None:
    server = pyconsul.Server(tmp_path, bind=block.address(1))
    async with server, pyconsul.AsyncClient(server.address) as client:
        await client.kv.put("a", "1")
        failing_disk()
        writing = asyncio.ensure_future(client.kv.put("b", "1"))
        await asyncio.wait_for(server.wait_stopped(), 30)
        writing.cancel()
        await asyncio.gather(writing, return_exceptions=True)
        assert isinstance(server.failure, PyconsulError)
        assert any("planted" in str(getattr(record, "pairs", "")) for record in caplog.records)
        assert_ports_closed(block.address(1))
        assert asyncio.get_running_loop().get_exception_handler() is None
    async with server, pyconsul.AsyncClient(server.address) as client:
        assert await client.kv.get("a") == b"1"
        assert not server.wait(0)
    assert server.failure is None


def test_a_failed_threaded_server_stops_even_if_a_component_hangs_or_raises_on_stop(
    block: AddressBlock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    error = InvariantError("planted")
    monkeypatch.setattr(Telemetry, "run", AsyncMock(side_effect=error))
    monkeypatch.setattr(LeafCertificateCache, "stop", AsyncMock(side_effect=ZeroDivisionError))
    monkeypatch.setattr(AgentWatches, "stop", lambda self: asyncio.Event().wait())
    monkeypatch.setattr(supervisor, "PART_STOP_SECONDS_MAX", 1.0)
    with pyconsul.Server(tmp_path, bind=block.address(1)) as server:
        assert server.wait(30)
        assert server.failure is error
        assert_ports_closed(block.address(1))
        monkeypatch.undo()
        with pyconsul.Server(tmp_path, bind=block.address(1)) as again:
            assert again.failure is None


@pytest.mark.slow
def test_a_leave_over_http_stops_the_server_without_a_failure(block: AddressBlock, tmp_path: Path) -> None:
    config = {"performance": {"leave_drain_time": "1ms"}}
    with pyconsul.Server(tmp_path, bind=block.address(1), config=config) as server:
        urllib.request.urlopen(urllib.request.Request(f"http://{server.address}/v1/agent/leave", method="PUT")).close()
        assert server.wait(30)
        assert server.failure is None
        assert_ports_closed(block.address(1))


def test_an_unexpected_exception_of_the_start_reaches_the_program(
    block: AddressBlock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(member_agent, "register_configured", AsyncMock(side_effect=ZeroDivisionError))
    with pytest.raises(ZeroDivisionError), pyconsul.Server(tmp_path, bind=block.address(1)):
        pass
    assert_ports_closed(block.address(1))


def test_a_start_that_fails_while_the_data_is_opened_releases_the_data_directory(
    block: AddressBlock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    server = pyconsul.Server(tmp_path, bind=block.address(1))
    with monkeypatch.context() as patch, pytest.raises(StorageError, match="planted"):
        patch.setattr(Repair, "open", AsyncMock(side_effect=StorageError("planted")))
        server.__enter__()
    with server:
        assert server.failure is None


async def test_a_start_that_is_cancelled_while_the_data_is_loaded_releases_the_data_directory(
    block: AddressBlock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    server, loop, restore = (
        pyconsul.Server(tmp_path, bind=block.address(1)),
        asyncio.get_running_loop(),
        startup.restore_newest,
    )
    with monkeypatch.context() as patch, pytest.raises(asyncio.CancelledError):
        starting = asyncio.create_task(server.start())
        patch.setattr(
            startup, "restore_newest", lambda *given: loop.call_soon_threadsafe(starting.cancel) and restore(*given)
        )
        await starting
    async with server:
        assert server.failure is None


@pytest.mark.parametrize("part", [Connections, GossipPool, AgentHttp], ids=lambda each: each.__name__)
async def test_a_start_that_is_cancelled_again_and_again_while_it_opens_a_port_holds_nothing(
    part, block, tmp_path, monkeypatch
):
    name, loop = "listen" if part is Connections else "start", asyncio.get_running_loop()
    server, opening = pyconsul.Server(tmp_path, bind=block.address(1)), getattr(part, name)

    def cancel():
        if starting.cancel():
            loop.call_soon(cancel)

    async def open_and_cancel(*given):
        await opening(*given)
        cancel()
        await asyncio.sleep(0)

    with monkeypatch.context() as patch, pytest.raises(asyncio.CancelledError):
        patch.setattr(part, name, open_and_cancel)
        starting = asyncio.create_task(server.start())
        await starting
    async with pyconsul.Server(tmp_path, bind=block.address(1)) as again:
        assert again.failure is None


async def test_a_start_that_is_cancelled_while_it_looks_for_peers_ends_without_founding_a_cluster(
    block, tmp_path, monkeypatch
):
    async def hang(*_):
        starting.cancel()
        await asyncio.Event().wait()

    with monkeypatch.context() as patch, pytest.raises(asyncio.CancelledError):
        patch.setattr(server_agent, "discover_before_bootstrap", hang)
        starting = asyncio.create_task(pyconsul.Server(tmp_path, bind=block.address(1)).start())
        await starting
    async with pyconsul.Server(tmp_path, bind=block.address(1), expect=3) as again:
        peers = await asyncio.to_thread(urllib.request.urlopen, f"http://{again.address}/v1/status/peers")
        with peers:
            assert json.load(peers) == []


def test_the_server_in_memory_stops_when_it_cannot_apply_a_write(monkeypatch: pytest.MonkeyPatch) -> None:
    with pyconsul.testing.server() as server:
        monkeypatch.setattr(LocalConsensus, "apply", lambda *_: 1 / 0)
        with pytest.raises(OSError):
            urllib.request.urlopen(urllib.request.Request(f"{server.url}/v1/kv/a", method="PUT"), timeout=30)
        assert isinstance(server.failure, ZeroDivisionError)
