"""What must work on Windows. Run ``pytest`` in this folder there; on Linux, ``../test_windows.py`` does.

Those with the fixture ``agent`` need a real one, which the variables ``AGENT_…`` name.
"""

import asyncio
import json
import os
import shlex
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

import pyconsul
from pyconsul.api.routes import ROUTES
from pyconsul.client import txn
from pyconsul_cli.command import Io
from pyconsul_cli.main import main
from pyconsul_cli.registry import COMMANDS, NEED_LINUX, NEED_UNIX

PYCONSUL = [sys.executable, "-m", "pyconsul_cli"]
BINARY = b"a\r\nb\n\x1a\0\xff\x1a"
"""Text mode would change it."""
DEADLINE_SECONDS = 60
NEED_MORE = [name for name in COMMANDS if name in NEED_UNIX or name.startswith(NEED_LINUX)]


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    assert sys.platform == "win32"
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def agent(monkeypatch):
    if "AGENT_HOST" not in os.environ:
        pytest.skip("needs an agent on another system")
    monkeypatch.setenv("CONSUL_HTTP_ADDR", f"{os.environ['AGENT_HOST']}:8500")
    monkeypatch.setenv("CONSUL_HTTP_TOKEN", os.environ["AGENT_TOKEN"])
    with pyconsul.Client() as client:
        yield client


@pytest.fixture
def stopped_agent():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


def run(line, *more, code=0, stdin=None):
    """The output of a command, which runs in this process."""
    with tempfile.TemporaryFile() as output, Path(os.devnull).open("rb") as nothing:
        result = main([*shlex.split(line), *more], Io(stdin or nothing, output, output))
        output.seek(0)
        text = output.read().decode(errors="replace")
    assert code in (result, None), f"{line}: {text}"
    return text


def script(code):
    """The command line of a Python program, for a shell."""
    Path("child.py").write_text(code)
    return f'"{sys.executable}" child.py'


def wait_for(probe):
    deadline = time.monotonic() + DEADLINE_SECONDS
    while not (found := probe()):
        assert time.monotonic() < deadline
        time.sleep(0.02)
    return found


@contextmanager
def ctrl_c_when(probe):
    """As on Windows, the signal arrives in another thread, and so interrupts no system call of this one."""

    def press():
        try:
            wait_for(probe)
        finally:
            signal.raise_signal(signal.SIGINT)

    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    with ThreadPoolExecutor() as pool:
        pressed = pool.submit(press)
        yield
        pressed.result()
    signal.signal(signal.SIGINT, before)


def is_in(function):
    """Whether the main thread runs or waits in a function of this name."""
    return sys._current_frames()[threading.main_thread().ident].f_code.co_name == function


def is_reading():
    return is_in("_recv_in_steps")


def has_asked(server, text):
    return any(text in each.path for each in server.asked) and is_reading()


# --- The library


def test_all_public_names_can_be_imported():
    assert all(getattr(pyconsul, name) for name in pyconsul.__all__)


def test_blocking_client_runs_views_ephemeral_keys_locks_semaphores_and_elections(consul_server):
    client, terms = consul_server.client, []
    client.kv["app/a"] = BINARY
    with client.kv_view("app/") as view, client.service_view("shop") as shops:
        assert view.value["app/a"].value == BINARY
        with client.ephemeral_key("app/b", "1"), client.services.registered("shop", port=80):
            wait_for(lambda: "app/b" in view.value and shops.value)
        wait_for(lambda: "app/b" not in view.value and not shops.value)
    with client.lock("lock") as lock, client.semaphore("slots", 2) as slot:
        assert lock.held and slot.held
    election = client.election("leader")

    def lead(leadership):
        client.transaction([txn.check("leader", leadership.token), txn.put("report", "done")])
        terms.append(leadership.held)
        election.cancel()

    election.campaign(lead)
    assert terms == [True]


def test_async_client_runs_views_ephemeral_keys_locks_and_elections(consul_server):
    async def use():
        async with pyconsul.AsyncClient() as client, client.kv_view("app/") as view, client.lock("lock") as lock:
            async with client.ephemeral_key("app/b", BINARY), client.services.registered("shop", port=80):
                await asyncio.to_thread(wait_for, lambda: "app/b" in view.value)
                assert lock.held and await client.kv.get("app/b") == BINARY
            election, worked = client.election("leader"), asyncio.Event()

            async def lead(leadership):
                assert await leadership.to_thread(lambda: leadership.held)
                worked.set()
                await asyncio.Event().wait()

            campaign = asyncio.create_task(election.campaign(lead))
            async with asyncio.timeout(DEADLINE_SECONDS):
                await worked.wait()
            campaign.cancel()
            await asyncio.wait([campaign])

    asyncio.run(use())
    assert "shop" not in consul_server.client.request("GET", "/v1/agent/services").json()


def test_ctrl_c_interrupts_waiting_on_a_service_registration(consul_server):
    with consul_server.client.services.registered("shop", port=80) as registration:
        waits = threading.Event()
        with ctrl_c_when(lambda: waits.is_set() and is_in("wait")), pytest.raises(KeyboardInterrupt):
            waits.set()
            registration.wait()


def test_consul_server_fixture_advances_its_clock_and_injects_faults(consul_server):
    client = consul_server.client
    client.request("PUT", "/v1/session/create", body={"TTL": "10s"})
    consul_server.advance(60)
    assert client.request("GET", "/v1/session/list").json() == []
    consul_server.fail_next()
    with consul_server.slow(300):  # longer than one step of a read
        assert client.kv.get("a") is None


def test_consul_server_fixture_answers_get_requests_without_logging_an_exception(consul_server, caplog):
    endless = ("/v1/agent/monitor", "/v1/agent/metrics/stream", "/v1/operator/top")
    for path in (route.path.decode() for route in ROUTES):
        if path.startswith("/v1/") and "{" not in path and path not in endless:
            with socket.create_connection(consul_server.address.split(":")) as connection:
                connection.sendall(f"GET {path} HTTP/1.0\r\n\r\n".encode())
                assert connection.recv(1), path
    assert [record.exc_info[1] for record in caplog.records if record.exc_info] == []


@pytest.mark.slow  # the imitation has no proactor loop
def test_consul_server_fixture_keeps_serving_after_a_socket_shutdown_fails(consul_server, monkeypatch, caplog):
    """Windows fails ``shutdown`` if the peer has reset the connection. Wine does not, so the error is injected."""
    failed = []

    def shutdown(connection, how):
        failed.append(connection)
        raise ConnectionResetError

    with monkeypatch.context() as patch:
        patch.setattr(socket.socket, "shutdown", shutdown)
        socket.create_connection(consul_server.address.split(":")).close()
        wait_for(lambda: consul_server.failure or (failed and failed[0].fileno() < 0))
    assert consul_server.failure is None and consul_server.client.kv.get("a") is None
    assert caplog.records == []


@pytest.mark.slow
def test_consul_server_fixture_holds_more_than_the_512_connections_of_a_selector_loop(consul_server):
    with ExitStack() as held:
        for _ in range(600):
            connection = socket.create_connection(consul_server.address.split(":"), DEADLINE_SECONDS)
            held.enter_context(connection).sendall(b"GET /v1/status/leader HTTP/1.1\r\nHost: a\r\n\r\n")
            assert connection.recv(1000).startswith(b"HTTP/1.1 200")


def test_consul_server_fixture_runs_http_and_tcp_health_checks(consul_server, stopped_agent):
    client = consul_server.client
    checks = {"http": f"{consul_server.url}/v1/status/leader", "tcp": consul_server.address}
    for name, target in checks.items():
        client.services.register(name, check={name: target, "Interval": "1s"})
    client.services.register("down", check={"TCP": stopped_agent, "Interval": "1s"})

    def results():
        found = client.request("GET", "/v1/agent/checks").json()
        return all(each["Output"] for each in found.values()) and found

    found = wait_for(results)
    assert [found[f"service:{name}"]["Status"] for name in checks] == ["passing", "passing"], found
    assert "connection refused" in found["service:down"]["Output"]


def test_client_raises_a_timeout_error_if_the_server_never_responds():
    with socket.create_server(("127.0.0.1", 0)) as silent:
        client = pyconsul.Client(f"127.0.0.1:{silent.getsockname()[1]}", timeout_s=0.3, retry_s=0)
        with pytest.raises(pyconsul.RequestError, match="i/o timeout"):
            client.kv.get("a")


def test_clients_and_cli_report_connection_refused_if_the_agent_is_stopped(stopped_agent):
    async def read():
        async with pyconsul.AsyncClient(stopped_agent, retry_s=0) as client:
            await client.kv.get("a")

    with pytest.raises(pyconsul.RequestError, match="connect: connection refused"):
        pyconsul.Client(stopped_agent, retry_s=0).kv.get("a")
    with pytest.raises(pyconsul.RequestError, match="connect: connection refused"):
        asyncio.run(read())
    assert "connect: connection refused" in run(f"members -http-addr={stopped_agent}", code=1)


def test_clients_and_cli_present_the_tls_client_certificate_from_the_environment(agent, monkeypatch):
    folder = Path(os.environ["AGENT_TLS"])
    monkeypatch.setenv("CONSUL_HTTP_ADDR", f"https://{os.environ['AGENT_HOST']}:8501")
    monkeypatch.setenv("CONSUL_TLS_SERVER_NAME", "localhost")
    monkeypatch.setenv("CONSUL_CACERT", str(folder / "consul-agent-ca.pem"))
    assert "Error loading" not in run("kv put secret 1", code=1)
    monkeypatch.setenv("CONSUL_CLIENT_CERT", str(folder / "dc1-client-consul-0.pem"))
    monkeypatch.setenv("CONSUL_CLIENT_KEY", str(folder / "dc1-client-consul-0-key.pem"))

    async def read():
        async with pyconsul.AsyncClient() as client:
            return await client.kv.get("secret")

    run("kv put secret 2")
    with pyconsul.Client() as client:
        assert client.kv["secret"] == asyncio.run(read()) == b"2"
        assert client.request("GET", "/v1/kv/secret", [("index", "1000000"), ("wait", "500ms")]).status == 200


def test_unix_only_features_fail_with_a_short_message_that_they_need_linux():
    with pytest.raises(RuntimeError, match=r"^pyconsul\.Server needs Linux or macOS"):
        pyconsul.Server("data")
    with pytest.raises(RuntimeError, match="need Linux"), pyconsul.testing.cluster():
        pass
    with pytest.raises(pyconsul.SettingsError, match="needs Linux or macOS"):
        pyconsul.AsyncClient("unix:///run/consul.sock")
    for line in (*NEED_MORE, "members -http-addr=unix:///run/consul.sock"):
        [sentence] = run(line, code=1).splitlines()
        assert "needs Linux" in sentence


# --- The commands


def test_all_commands_have_help():
    for name in COMMANDS:
        assert name in run(name, "-h")


def test_kv_put_and_get_pass_binary_data_unchanged_through_stdin_and_stdout(consul_server):
    subprocess.run([*PYCONSUL, "kv", "put", "größe", "-"], input=BINARY, capture_output=True, check=True)
    assert consul_server.client.kv["größe"] == BINARY
    done = subprocess.run([*PYCONSUL, "kv", "get", "größe"], input=b"", capture_output=True, check=True)
    assert done.stdout == BINARY + b"\n"


@pytest.mark.slow
def test_a_closed_pipe_ends_a_command_quietly(consul_server):
    consul_server.client.kv["large"] = "x" * 500_000
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen([*PYCONSUL, "kv", "get", "large"], **pipes) as process:
        process.stdout.close()
        assert (process.stderr.read(), process.wait()) == (b"", 141)


def test_tls_command_creates_a_ca_and_a_client_certificate():
    run("tls ca create")
    run("tls cert create -client")
    assert Path("dc1-client-consul-0.pem").read_bytes().startswith(b"-----BEGIN CERTIFICATE-----\n")


def test_lock_command_runs_its_child_and_reports_child_failures(consul_server):
    assert run("lock job echo one && echo two").split() == ["one", "two"]
    assert "exit status 3" in run("lock -child-exit-code job exit 3", code=2)
    assert "executable file not found" in run("lock -shell=false job no-such-program")
    code = "import os; print(os.environ['CONSUL_LOCK_HELD'])"
    assert run("lock -n=2 -shell=false jobs", sys.executable, "-c", code).strip() == "true"


def test_kv_sync_and_kv_run_bring_a_file_to_a_program_whose_exit_code_passes_through(consul_server):
    Path("conf/prod").mkdir(parents=True)
    Path("conf/prod/db.json").write_text('{"port": 7}', encoding="utf-16")
    assert "create  app/prod/db/port" in run("kv sync -yes app conf")
    code = "import os, sys; sys.exit(int(os.environ['DB_PORT']))"
    command = [*PYCONSUL, "kv", "run", "-prefix=app/prod", sys.executable, "-c", code]
    assert subprocess.run(command, check=False).returncode == 7


def test_lock_command_kills_the_child_of_its_shell_when_the_lock_is_lost(consul_server):
    client = consul_server.client
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        listener.settimeout(DEADLINE_SECONDS)
        child = script(f"import socket; socket.create_connection({listener.getsockname()}).recv(1)")
        started = pool.submit(listener.accept)
        started.add_done_callback(lambda _: client.kv.delete("job/.lock"))
        assert "Lock lost" in run("lock -verbose job", f"{child} && echo survived", code=2)
        with started.result()[0] as connection:
            connection.settimeout(DEADLINE_SECONDS)
            with suppress(ConnectionResetError):
                assert connection.recv(1) == b""


@pytest.mark.slow
def test_ctrl_c_ends_the_lock_command_and_kills_a_child_that_ignores_ctrl_c(consul_server):
    child = script("import threading; open('started', 'w').close(); threading.Event().wait()")
    with ctrl_c_when(Path("started").exists):
        assert "Shutdown triggered, killing child" in run("lock -verbose job", child)
    assert consul_server.client.kv.keys("job/") == []


@pytest.mark.slow
def test_ctrl_c_ends_the_watch_command_even_if_its_handler_ignores_ctrl_c(consul_server):
    child = script("import threading; open('started', 'w').close(); threading.Event().wait()")
    with ctrl_c_when(Path("started").exists):
        run("watch -type=nodes", child)


def test_ctrl_c_ends_the_wait_for_a_lock(consul_server):
    with consul_server.client.lock("job/.lock"):
        wait_for(lambda: any("index=" in each.path for each in consul_server.asked))  # the holder's own query
        others = len(consul_server.asked)
        with ctrl_c_when(lambda: sum("index=" in each.path for each in consul_server.asked[others:]) and is_reading()):
            assert "Shutdown triggered" in run("lock job echo never", code=1)


def test_watch_runs_its_handler_until_ctrl_c(consul_server):
    consul_server.client.kv["a"] = "1"
    child = script("import sys; print(sys.stdin.read())")
    with ctrl_c_when(lambda: has_asked(consul_server, "index=")):
        assert json.loads(run("watch -type=key -key=a", child))["Key"] == "a"


def test_ctrl_c_ends_kv_follow(consul_server):
    with ctrl_c_when(lambda: has_asked(consul_server, "/v1/stream")):
        run("kv follow")


def test_ctrl_c_ends_monitor(agent):
    with ctrl_c_when(is_reading):
        run("monitor -log-level=err")


def test_migrate_copies_kv_changes_until_the_enter_key_is_pressed(agent):
    with pyconsul.testing.server() as source, ThreadPoolExecutor() as pool:
        reading, writing = os.pipe()
        with os.fdopen(reading, "rb") as stdin, os.fdopen(writing, "wb", buffering=0) as keyboard:
            migrating = pool.submit(run, f"migrate -from={source.url} -prefix=moved/", stdin=stdin)
            source.client.kv["moved/a"] = BINARY
            wait_for(lambda: migrating.done() or agent.kv.get("moved/a"))
            keyboard.write(b"\r\n")
            assert "same 1 keys" in migrating.result(DEADLINE_SECONDS)


def test_snapshots_are_saved_and_restored(agent):
    agent.kv["saved"] = BINARY
    for line in ("save a.snap", "save a.snap", "inspect a.snap"):
        run(f"snapshot {line}")
    del agent.kv["saved"]
    run("snapshot restore a.snap")
    assert agent.kv["saved"] == BINARY
    with ctrl_c_when(lambda: list(Path().glob("consul-*.snap"))):
        assert "ERROR" not in run("snapshot agent")


FILES = {
    "service.hcl": 'service {\r\n name = "web"\r\n port = 80\r\n}\r\n',
    "entry.hcl": 'Kind = "service-defaults"\r\nName = "web"\r\n',
    "rules.hcl": 'key_prefix "" { policy = "read" }\r\n',
    "keys.json": '[{"key": "imported", "value": "MQ=="}]',
}
SUCCEEDING = """
    version; keygen; info; members; ready; reload; health; catalog datacenters; catalog nodes; catalog services;
    kv put a 1; kv put a @rules.hcl; kv get -detailed a; kv history a; kv undo -yes a; kv export; kv import @keys.json;
    kv delete a; services register service.hcl; maint -enable -service=web; services deregister -id=web;
    config write entry.hcl; config list -kind=service-defaults; config read -kind=service-defaults -name=web;
    config delete -kind=service-defaults -name=web; event -name=deploy; keyring -list; docker check;
    operator raft list-peers; operator raft verify; operator usage instances; operator autopilot get-config;
    operator autopilot set-config -max-trailing-logs=300; operator autopilot state; connect ca get-config;
    intention create web db; intention get web db; intention check web db; intention list; intention match db;
    intention delete web db; acl policy create -name=app -rules=@rules.hcl; acl policy read -name=app;
    acl policy update -name=app -description=x; acl policy list; acl role create -name=app -policy-name=app;
    acl role read -name=app; acl role list; acl role delete -name=app; acl token create -policy-name=app;
    acl token read -self; acl token list; acl policy delete -name=app; acl auth-method list; acl binding-rule list;
    watch -type=nodes
"""
LASTING = ("debug", "leave", "monitor", "kv follow", "snapshot agent", "top", "logout")


def test_common_cli_commands_exit_0_against_a_real_agent(agent):
    for name, text in FILES.items():
        Path(name).write_bytes(text.encode())
    # For a moment after a restore, as in the check before this one, autopilot has no state.
    wait_for(lambda: "no state found" not in run("operator autopilot state", code=None))
    for line in SUCCEEDING.split(";"):
        run(line)


@pytest.mark.slow
def test_exec_top_doctor_migrate_and_debug_commands_produce_their_output(agent):
    assert "hello" in run("exec echo hello")
    assert "Servers" in run("top -duration=1s -format=json")
    assert "No problems found" in run("doctor")
    with pyconsul.testing.server() as other:
        assert "data_dir" in run(f"migrate -to={other.url} -print-config")
        print(run(f"migrate -to={other.url} -agents -check", code=None))
    run("debug -duration=10s -interval=5s -output=captured")
    assert list(Path().iterdir()) == [Path("captured.tar.gz")]


@pytest.mark.slow
@pytest.mark.parametrize("name", sorted(COMMANDS.keys() - {*LASTING, *NEED_MORE}))
def test_commands_run_without_arguments_raise_no_exception(agent, name):
    run(name, code=None)
