"""Watches of configuration files: when their handlers run, and what they get."""

import asyncio
import json
import logging
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from pyconsul.agent.watches.runner import AgentWatches
from pyconsul.system.processes import kill_group
from pyconsul.testing.config import agent_config
from tests.kit.memory import MANAGEMENT, MemoryAgent
from tests.kit.virtual_time import until

ALL_KEYS = {"type": "keyprefix", "prefix": "/"}
KEY: dict[str, Any] = {"type": "key", "key": "a"}


class WatchRunner:
    """Handlers write to files in ``folder``."""

    def __init__(self, folder: Path, agent: MemoryAgent) -> None:
        self.folder = folder
        self.agent = agent
        self.watches = AgentWatches(agent.app, logging.getLogger("agent.watch"))

    def script(self, name: str, then: str = "", of: dict[str, Any] = KEY) -> dict[str, Any]:
        """A watch, by default of the key ``a``, whose handler writes down its index and input, and then does more."""
        line = f'{{ echo "$CONSUL_INDEX"; cat; }} >> {self.folder}/{name}; {then}'
        return {**of, "args": ["/bin/sh", "-c", line]}

    def runs(self, name: str) -> list[tuple[int, Any]]:
        path = self.folder / name
        lines = path.read_text().split("\n")[:-1] if path.exists() else []  # the last one may be unfinished
        return [(int(index), json.loads(text)) for index, text in zip(lines[::2], lines[1::2], strict=False)]

    async def put(self, value: str) -> None:
        assert await self.agent.ask("PUT", "/v1/kv/a", value) is True


@pytest.fixture(autouse=True)
async def _reaped_handlers(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[None]:
    """Handlers outlive their watches. One that outlives the event loop would fail a later test with a warning."""
    started, create = [], asyncio.create_subprocess_exec

    async def start(*arguments: Any, **options: Any) -> asyncio.subprocess.Process:
        started.append(process := await create(*arguments, **options))
        return process

    monkeypatch.setattr(asyncio, "create_subprocess_exec", start)
    yield
    for process in started:
        if process.returncode is None:
            kill_group(process)
        await process.wait()


@pytest.fixture
async def runner(tmp_path: Path) -> AsyncIterator[WatchRunner]:
    found = WatchRunner(tmp_path, MemoryAgent())
    yield found
    await found.watches.stop()


@pytest.fixture
async def guarded(tmp_path: Path) -> AsyncIterator[WatchRunner]:
    """Its watches ask a server with a key that only MANAGEMENT may read."""
    agent = await MemoryAgent(agent_config(acl={"enabled": True, "default_policy": "deny"})).with_acls()
    await agent.ask("PUT", "/v1/kv/a", b"1")
    found = WatchRunner(tmp_path, agent)
    yield found
    await found.watches.stop()


async def test_a_script_gets_each_change(runner: WatchRunner) -> None:
    runner.watches.configure([runner.script("got")])
    await until(lambda: len(runner.runs("got")) == 1)
    await runner.put("<1>")
    await until(lambda: len(runner.runs("got")) == 2)
    await runner.agent.ask("DELETE", "/v1/kv/a")
    await until(lambda: len(runner.runs("got")) == 3)
    (_, first), (index, changed), (_, last) = runner.runs("got")
    assert (first, last) == (None, None)
    assert index == changed["ModifyIndex"]
    assert list(changed) == ["Key", "CreateIndex", "ModifyIndex", "LockIndex", "Flags", "Value", "Session"]


async def test_changes_during_a_running_handler_are_coalesced_into_its_next_run(runner: WatchRunner) -> None:
    """However long it takes, there is never a second one."""
    wait = f"while [ -e {runner.folder}/busy ]; do sleep 0.01; done"
    (runner.folder / "busy").touch()
    runner.watches.configure([runner.script("got", wait)])
    await until(lambda: len(runner.runs("got")) == 1)
    for number in range(5):
        await runner.put(str(number))
    (runner.folder / "busy").unlink()
    await until(lambda: len(runner.runs("got")) == 2)
    entry = await runner.agent.ask("GET", "/v1/kv/a")
    assert runner.runs("got")[1][1]["Value"] == entry[0]["Value"]


async def test_a_reload_starts_new_watches_stops_removed_ones_and_keeps_the_rest(runner: WatchRunner) -> None:
    kept, gone, new = (runner.script(name) for name in ("kept", "gone", "new"))
    runner.watches.configure([kept, gone])
    await until(lambda: runner.runs("kept") and runner.runs("gone"))
    runner.watches.configure([new, kept])
    await until(lambda: runner.runs("new"))
    await runner.put("1")
    await until(lambda: len(runner.runs("new")) == 2 and len(runner.runs("kept")) == 2)
    assert len(runner.runs("gone")) == 1


async def test_a_reload_leaves_the_blocking_query_of_a_healthy_watch_alone(runner: WatchRunner) -> None:
    watches, blocked = [runner.script("got")], runner.agent.app.api.meter.watches
    runner.watches.configure(watches)
    await until(lambda: blocked)
    (query,) = blocked
    runner.watches.configure([*watches, runner.script("witness")])
    await until(lambda: runner.runs("witness"))
    assert query in blocked


async def test_failures_are_logged_and_the_watch_goes_on(runner: WatchRunner, caplog: pytest.LogCaptureFixture) -> None:
    missing = {**KEY, "args": ["/no/such/program"]}
    runner.watches.configure([runner.script("got", "exit 3"), missing])
    await until(lambda: len(caplog.records) >= 2)
    await runner.put("1")
    await until(lambda: len(runner.runs("got")) == 2)
    errors = {record.pairs["error"] for record in caplog.records if record.levelno == logging.ERROR}  # type: ignore[attr-defined]
    assert errors == {"exit status 3", "fork/exec /no/such/program: no such file or directory"}


async def test_an_http_handler_gets_the_configured_request_and_its_error_status_is_logged(
    runner: WatchRunner, caplog: pytest.LogCaptureFixture
) -> None:
    heads: list[bytes] = []

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        heads.append(await reader.readuntil(b"\r\n\r\n") + await reader.readuntil(b"\n"))
        status = b"200 OK" if len(heads) == 1 else b"503 Busy"
        writer.write(b"HTTP/1.1 %b\r\nContent-Length: 4\r\n\r\nsaid" % status)
        writer.close()

    server = await asyncio.start_server(answer, "127.0.0.1", 0)
    async with server:
        port = server.sockets[0].getsockname()[1]
        config = {"path": f"http://127.0.0.1:{port}/x?y=1", "method": "PUT", "header": {"X-A": ["1", "2"]}}
        runner.watches.configure([{**KEY, "handler_type": "http", "http_handler_config": config}])
        await until(lambda: len(heads) == 1)
        await runner.put("1")
        await until(lambda: len(caplog.records) == 1)
    assert heads[0].startswith(b"PUT /x?y=1 HTTP/1.1\r\n") and heads[0].endswith(b"\r\n\r\nnull\n")
    for line in (b"Content-Type: application/json", b"X-Consul-Index: 1", b"X-A: 1", b"X-A: 2"):
        assert b"\r\n%b\r\n" % line in heads[0]
    assert caplog.records[0].pairs["status"] == "503 Busy"  # type: ignore[attr-defined]


async def test_a_handler_gets_all_of_a_large_result(runner: WatchRunner) -> None:
    for number in range(40):
        await runner.agent.ask("PUT", f"/v1/kv/many/{number}", "x" * 10_000)
    runner.watches.configure([runner.script("got", of={"type": "keyprefix", "prefix": "many/"})])
    await until(lambda: runner.runs("got"))
    assert len(runner.runs("got")[0][1]) == 40


async def test_watched_keys_are_normalized_like_paths(runner: WatchRunner) -> None:
    await runner.agent.ask("PUT", "/v1/kv/a/b", "1")
    watches = [{"type": "key", "key": key} for key in ("/a/b", "a//b", "./a/c/../b", "../a/b")]
    watches += [{"type": "keyprefix", "prefix": prefix} for prefix in ("/", "//", ".", "/a/")]
    runner.watches.configure([runner.script(str(at), of=watch) for at, watch in enumerate(watches)])
    await until(lambda: all(runner.runs(str(at)) for at in range(8)))
    got = [runner.runs(str(at))[0][1] for at in range(8)]
    assert got[0]["Key"] == "a/b" and got == 4 * [got[0]] + 4 * [[got[0]]]


async def test_an_agent_service_watch_follows_the_registration(runner: WatchRunner) -> None:
    await runner.agent.ask("PUT", "/v1/agent/service/register", {"Name": "web"})
    runner.watches.configure([runner.script("got", of={"type": "agent_service", "service_id": "web"})])
    await until(lambda: runner.runs("got"))
    await runner.agent.ask("PUT", "/v1/agent/service/register", {"Name": "web", "Port": 80})
    await until(lambda: len(runner.runs("got")) == 2)
    assert [(index, service["Port"]) for index, service in runner.runs("got")] == [(0, 0), (0, 80)]


async def test_a_handler_gets_port_0_for_a_service_without_a_port(runner: WatchRunner) -> None:
    await runner.agent.ask("PUT", "/v1/catalog/register", {"Node": "n", "Address": "a", "Service": {"Service": "web"}})
    runner.watches.configure([runner.script("got", of={"type": "service", "service": "web"})])
    await until(lambda: runner.runs("got"))
    assert runner.runs("got")[0][1][0]["Service"]["Port"] == 0


@pytest.mark.access_control
@pytest.mark.parametrize(
    ("own", "variable", "file", "allowed"),
    [
        ("", "", None, False),
        ("", MANAGEMENT, None, True),
        ("", "anonymous", MANAGEMENT, True),
        ("", MANAGEMENT, "anonymous", False),
        (MANAGEMENT, "anonymous", "anonymous", True),
        ("anonymous", MANAGEMENT, MANAGEMENT, False),
    ],
)
async def test_token_precedence_is_the_watch_then_the_token_file_then_the_environment(
    guarded: WatchRunner, monkeypatch: pytest.MonkeyPatch, own: str, variable: str, file: str | None, allowed: bool
) -> None:
    (guarded.folder / "token").write_text(f"{file}\n")
    monkeypatch.setenv("CONSUL_HTTP_TOKEN", variable)
    monkeypatch.setenv("CONSUL_HTTP_TOKEN_FILE", str(guarded.folder / "token") if file else "")
    guarded.watches.configure([guarded.script("got", of={**ALL_KEYS, "token": own})])
    await until(lambda: guarded.runs("got"))
    assert bool(guarded.runs("got")[0][1]) == allowed


@pytest.mark.access_control
async def test_a_reload_reads_the_token_file_again(
    guarded: WatchRunner, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    file, watches = guarded.folder / "token", [guarded.script("got", of=ALL_KEYS)]
    monkeypatch.setenv("CONSUL_HTTP_TOKEN_FILE", str(file))
    guarded.watches.configure(watches)
    assert caplog.messages == ["Failed to run watch"]
    file.write_text("anonymous")
    guarded.watches.configure(watches)
    await until(lambda: guarded.runs("got"))
    file.write_text(MANAGEMENT)
    guarded.watches.configure(watches)
    await until(lambda: len(guarded.runs("got")) == 2)
    assert [bool(keys) for _, keys in guarded.runs("got")] == [False, True]


async def reader(guarded: WatchRunner, name: str) -> dict[str, Any]:
    """Creates a token that may read all keys, and writes it to the token file."""
    token: dict[str, Any] = await guarded.agent.create_token('key_prefix "" { policy = "read" }', name)
    (guarded.folder / "token").write_text(token["SecretID"])
    return token


@pytest.fixture
def _token_file(guarded: WatchRunner, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CONSUL_HTTP_TOKEN_FILE", str(guarded.folder / "token"))


@pytest.mark.access_control
@pytest.mark.usefixtures("_token_file")
@pytest.mark.parametrize("method", ["DELETE", "PUT"], ids=["deleted", "without policies"])
async def test_a_watch_reads_the_token_file_again_when_its_token_has_lost_its_rights(
    guarded: WatchRunner, caplog: pytest.LogCaptureFixture, method: str
) -> None:
    """A token without policies gets an empty list instead of an error. The handler must not get that list."""
    old = await reader(guarded, "old")
    guarded.watches.configure([guarded.script("got", of=ALL_KEYS)])
    await until(lambda: guarded.runs("got"))
    await reader(guarded, "new")
    await guarded.agent.ask(method, f"/v1/acl/token/{old['AccessorID']}", {"Policies": []})
    await guarded.agent.ask("PUT", "/v1/kv/a", b"2")
    await until(lambda: len(guarded.runs("got")) == 2)
    assert [keys and keys[0]["Value"] for _, keys in guarded.runs("got")] == ["MQ==", "Mg=="]
    assert "Watch errored" not in caplog.messages


@pytest.mark.access_control
@pytest.mark.usefixtures("_token_file")
@pytest.mark.parametrize("file", ["replaced", "removed"])
async def test_a_reload_after_a_change_of_the_token_file_does_not_run_the_handler_again(
    guarded: WatchRunner, file: str
) -> None:
    watches = [guarded.script("got")]
    await reader(guarded, "old")
    guarded.watches.configure(watches)
    await until(lambda: guarded.runs("got"))
    await reader(guarded, "new")
    if file == "removed":
        (guarded.folder / "token").unlink()
    guarded.watches.configure([*watches, guarded.script("witness", of={**KEY, "token": MANAGEMENT})])
    await until(lambda: guarded.runs("witness"))
    await guarded.agent.ask("PUT", "/v1/kv/a", b"2")
    await until(lambda: guarded.runs("got")[-1][1]["Value"] == "Mg==")
    assert len(guarded.runs("got")) == 2


@pytest.mark.access_control
async def test_a_reload_ends_the_pause_of_a_refused_watch(
    guarded: WatchRunner, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("pyconsul.client.http.watch.RETRY_S", 180)
    secret = "22222222-2222-4222-8222-222222222222"
    watches = [guarded.script("got", of={**KEY, "token": secret})]
    guarded.watches.configure(watches)
    await until(lambda: "Watch errored" in caplog.messages)
    await guarded.agent.ask("PUT", "/v1/acl/token", {"SecretID": secret, "Policies": [{"Name": "global-management"}]})
    guarded.watches.configure(watches)
    await until(lambda: guarded.runs("got"))
    assert caplog.messages.count("Watch errored") == 1


@pytest.mark.access_control
async def test_a_reload_gives_a_watch_the_keys_that_its_token_could_not_read_before(guarded: WatchRunner) -> None:
    token = await guarded.agent.create_token('key "b" { policy = "read" }', "narrow")
    watches = [guarded.script("got", of={**ALL_KEYS, "token": token["SecretID"]})]
    guarded.watches.configure(watches)
    await until(lambda: guarded.runs("got"))
    wider = {"Policies": [{"Name": "global-management"}]}
    await guarded.agent.ask("PUT", f"/v1/acl/token/{token['AccessorID']}", wider)
    guarded.watches.configure(watches)
    await until(lambda: len(guarded.runs("got")) == 2)
    assert [bool(keys) for _, keys in guarded.runs("got")] == [False, True]


@pytest.mark.parametrize(
    ("handler", "program"),
    [
        ({"args": ["/bin/sh", "-c", "exit 1", "Wq7"]}, "/bin/sh"),
        ({"args": ["/no/such/program", "-pWq7"]}, "/no/such/program"),
        ({"args": "mysql -pWq7"}, "hidden"),
        ({"handler": "MYSQL_PWD=Wq7 false"}, "/bin/sh"),
    ],
)
async def test_the_log_of_a_failed_program_has_its_name_and_the_watched_path_but_no_argument(
    runner: WatchRunner, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch,
    handler: dict[str, Any], program: str,
) -> None:  # fmt: skip
    monkeypatch.setenv("SHELL", "/bin/sh")
    caplog.set_level(logging.DEBUG, "agent.watch")
    runner.watches.configure([KEY | handler])
    await until(lambda: "watch handler output" in caplog.messages)
    logged = [vars(record)["pairs"] for record in caplog.records if "watch handler" in record.message]
    assert [(each["watch_handler"], each["watched"]) for each in logged] == 2 * [(program, "/v1/kv/a")]
    assert "Wq7" not in str(logged)
