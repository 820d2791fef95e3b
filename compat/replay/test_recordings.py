"""Plays the conversations recorded from Consul 1.16.1 (compat/replay/recordings) against the HTTP API.

By default in this process, over a store in memory: every scenario that one server can show. Those that wait for TTLs
and lock-delays are marked slow. Whole agents and clusters are asked with ``compat/replay/conform.py`` itself.
"""

import asyncio
import ssl
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import msgspec
import pytest

from compat.replay.replaying import CATALOG, KV, Results, files, judge, play, play_all, summary
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import NoLeaderError, PyconsulError
from pyconsul.model.session import Session
from pyconsul.net.tls import TlsServer
from pyconsul.server.backend import ReadMeta, ReadMode
from pyconsul.state.fsm.commands import Command
from pyconsul.system.clock import SystemClock
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import LocalBackend, LocalConsensus
from pyconsul.testing.local_thread import DEADLINE_S, running_in_thread
from pyconsul_cli.certificates import create_ca, create_certificate
from tests.kit.memory_thread import running_local_server

NOT_ONE_SERVER = {"cluster", "lost-quorum", "no-leader"}
SPECIAL = {"dev-mode", "http-config"}
SLOW = {"lock-delay-slow", "session-ttl-slow"}
PLAIN = [name for name in files(KV) if name not in NOT_ONE_SERVER | SPECIAL | SLOW]

AGENT = [
    "agent-anti-entropy",
    "agent-check-alias",
    "agent-check-newer",
    "agent-check-register",
    "agent-check-ttl",
    "agent-maintenance",
    "agent-service-health",
    "agent-service-maintenance",
    "agent-service-read",
    "agent-service-register",
]
"""Of the agent's recordings those about its own services and checks."""

OF_CATALOG = [name for name in files(CATALOG) if "slow" not in name and "cluster" not in name]
CHECK_KINDS = "agent-check-kinds-slow"

HTTP_CONFIG = agent_config(
    http_config={
        "block_endpoints": ["/v1/event", "/v1/kv/sec"],
        "response_headers": {"Access-Control-Allow-Origin": "*", "x-lower": "1"},
    },
    limits={"kv_max_value_size": 100, "txn_max_req_len": 300},
    disable_http_unprintable_char_filter=True,
)

SERVERS = 5
OVER_TLS = ["http-encoding", "http-limits", "http-methods", "kv-basic"]
MORE_OVER_TLS = ["kv-blocking", "kv-cas", "kv-index", "kv-list", "session-create", "status"]
MORE_OVER_TLS += ["txn-catalog", "txn-http", "txn-kv"]
"""Those that are played over HTTPS by default, and in the slow run."""


class NoLeader(LocalConsensus):
    """A server that waits for others: what needs a leader fails when the hold time is over."""

    HOLD_S = 7.1

    def read_now(self, mode: ReadMode) -> ReadMeta | None:
        return None

    def read_then(self, mode: ReadMode, done: Callable[[ReadMeta | PyconsulError], None]) -> None:
        asyncio.get_running_loop().call_later(self.HOLD_S, done, NoLeaderError())

    async def read(self, mode: ReadMode) -> ReadMeta:
        await asyncio.sleep(self.HOLD_S)
        raise NoLeaderError()

    async def renew_session(self, session_id: str, precondition: object = None) -> Session | None:
        await asyncio.sleep(self.HOLD_S)
        raise NoLeaderError()

    def submit[R](self, command: Command[R], done: Callable[[R | PyconsulError], None], *more: object) -> None:
        asyncio.get_running_loop().call_later(self.HOLD_S, done, NoLeaderError())

    def leader_address(self) -> str:
        return ""

    def peer_addresses(self) -> list[str]:
        return []


def without_leader() -> LocalBackend:
    backend = LocalBackend()
    backend.consensus = NoLeader(SystemClock(), backend.node_name, backend.node_id, "127.0.0.1:8300")
    return backend


def play_here(names: list[str], settings: RuntimeConfig, tags: set[str], leader: bool = True) -> Results:
    """What differs, by file and scenario, on a server in this process."""
    with running_local_server(settings, LocalBackend if leader else without_leader) as address:
        return play_all(names, [f"http://{address}"], tags)


def play_on_several(names: list[str], settings: RuntimeConfig, tags: set[str]) -> Results:
    """Several servers share the files: most of the time goes into waiting for what must not happen."""
    results: Results = {}
    with ThreadPoolExecutor(SERVERS) as pool:
        for share in pool.map(lambda first: play_here(names[first::SERVERS], settings, tags), range(SERVERS)):
            results |= share
    return results


@pytest.fixture(scope="module")
def plain() -> Iterator[Results]:
    results = play_on_several(PLAIN, agent_config(), {"plain"})
    print(f"{summary(results)} on one server")
    yield results


@pytest.mark.parametrize("file", PLAIN)
def test_responses_of_an_in_memory_server_match_consuls_recordings(plain: Results, file: str) -> None:
    judge(plain, file)


@pytest.fixture(scope="module")
def agent() -> Iterator[Results]:
    results = play_on_several(AGENT, agent_config(ui_config={"enabled": True}), set())
    print(f"{summary(results)} of the agent's services and checks")
    yield results


@pytest.mark.parametrize("file", AGENT)
def test_agent_service_and_check_endpoints_match_consuls_recordings(agent: Results, file: str) -> None:
    judge(agent, file)


@pytest.fixture(scope="module")
def catalog() -> Iterator[Results]:
    results = play_on_several(OF_CATALOG, agent_config(ui_config={"enabled": True}), set())
    print(f"{summary(results)} of catalog and health")
    yield results


@pytest.mark.parametrize("file", OF_CATALOG)
def test_catalog_and_health_endpoints_match_consuls_recordings(catalog: Results, file: str) -> None:
    judge(catalog, file)


@contextmanager
def https_server(folder: Path) -> Iterator[str]:
    """The base URL of a server in this process."""
    authority = create_ca(1, "consul", "ca", "", [])
    made = create_certificate(authority.certificate_pem, authority.key_pem, 1, ["localhost", "localhost"], [], True)
    file = folder / "server.pem"
    file.write_bytes(made.certificate_pem + made.key_pem)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(file)
    with running_in_thread() as running:
        tls = TlsServer(context, running.http.app.time_slices, running.http.refusals, 30.0)
        started = asyncio.run_coroutine_threadsafe(running.http.start(["127.0.0.1"], tls=tls), running.loop)
        [(host, port)] = started.result(DEADLINE_S)
        yield f"https://{host}:{port}"


@pytest.mark.parametrize(
    "names",
    [pytest.param(OVER_TLS, marks=pytest.mark.gate), pytest.param(MORE_OVER_TLS, marks=pytest.mark.slow)],
    ids=["some", "more"],
)
def test_responses_over_tls_match_consuls_recordings(tmp_path: Path, names: list[str]) -> None:
    with https_server(tmp_path) as url:
        judge(play_all(names, [url], {"plain"}))


def test_responses_in_dev_mode_match_consuls_recordings() -> None:
    judge(play_here(["dev-mode"], msgspec.structs.replace(agent_config(), dev=True), {"dev"}), "dev-mode")


def test_responses_with_custom_http_config_match_consuls_recordings() -> None:
    judge(play_here(["http-config"], HTTP_CONFIG, {"http-config"}), "http-config")


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_health_checks_run_by_the_agent_match_consuls_recordings() -> None:
    judge(play_here([CHECK_KINDS], agent_config(ui_config={"enabled": True}), set()), CHECK_KINDS)


@pytest.mark.consensus
@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("file", sorted(SLOW))
def test_ttl_expiry_and_lock_delays_match_consuls_recordings(file: str) -> None:
    judge(play_here([file], agent_config(), set()), file)


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_delayed_coordinate_updates_match_consuls_recordings() -> None:
    judge(play_here(["coordinate-slow"], agent_config(ui_config={"enabled": True}), set()), "coordinate-slow")


@pytest.mark.consensus
@pytest.mark.slow
def test_responses_without_a_leader_match_consuls_recordings() -> None:
    judge(play_here(["no-leader"], agent_config(), {"no-leader"}, leader=False), "no-leader")


def test_replaying_a_scenario_reports_an_unexpected_status_code() -> None:
    """The judge itself: an answer that differs must not pass."""
    wrong = {"name": "wrong", "steps": [{"method": "GET", "path": "/v1/kv/x", "expect": {"status": 200}}]}
    with running_local_server() as address:
        assert "status: want 200, got 404" in play([f"http://{address}"], wrong)
