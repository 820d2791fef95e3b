"""Watches of configuration files: what they ask for, and when their handlers run."""

from __future__ import annotations

import asyncio
import json
import logging
import os
from collections.abc import AsyncIterator, Callable
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from pyconsul.agent.watch_plans import HttpHandler, ScriptHandler, WatchPlan, plans_of
from pyconsul.agent.watches import AgentWatches
from pyconsul.api.app import App
from pyconsul.errors import ConfigError
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_api import LocalApi
from pyconsul.testing.local_backend import LocalBackend, local_server
from tests.unit.rpc.federation.servers import Server

DEADLINE_S = 30.0

KEY: dict[str, Any] = {"type": "key", "key": "a"}
ALL_KEYS = {"type": "keyprefix", "prefix": "/"}
SECRET = "11111111-2222-3333-4444-555555555555"
HOOK = {"path": "http://127.0.0.1:1/x"}


async def soon(what: Callable[[], object]) -> None:
    async with asyncio.timeout(DEADLINE_S):
        while not what():
            await asyncio.sleep(0.01)


class Site:
    """Handlers write to files in ``folder``."""

    def __init__(self, folder: Path, app: App | None = None) -> None:
        self.folder = folder
        self.local = LocalApi()
        self.watches = AgentWatches(app or self.local.app, logging.getLogger("agent.watch"))

    def script(self, name: str, then: str = "", of: dict[str, Any] = KEY) -> dict[str, Any]:
        """A watch, by default of the key ``a``, whose handler writes down its index and input, and then does more."""
        line = f'{{ echo "$CONSUL_INDEX"; cat; }} >> {self.folder}/{name}; {then}'
        return {**of, "args": ["/bin/sh", "-c", line]}

    def runs(self, name: str) -> list[tuple[int, Any]]:
        path = self.folder / name
        lines = path.read_text().split("\n")[:-1] if path.exists() else []  # the last one may be unfinished
        return [(int(index), json.loads(text)) for index, text in zip(lines[::2], lines[1::2], strict=False)]

    async def put(self, value: str) -> None:
        assert await self.local.ask("PUT", "/v1/kv/a", value) is True


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    found = Site(tmp_path)
    yield found
    await found.watches.stop()


@pytest.fixture
async def guarded(tmp_path: Path) -> AsyncIterator[Site]:
    """Its watches ask a server with a key that only SECRET may read."""
    backend = LocalBackend(management_secret=SECRET)
    server = Server((await local_server(agent_config(acl={"enabled": True, "default_policy": "deny"}), backend)).app)
    assert (await server.ask("PUT", "/v1/kv/a", b"1")).status == 200
    found = Site(tmp_path, server.app)
    yield found
    await found.watches.stop()
    backend.consensus.close()


async def test_a_script_gets_each_change(site: Site) -> None:
    site.watches.configure([site.script("got")])
    await soon(lambda: len(site.runs("got")) == 1)
    await site.put("<1>")
    await soon(lambda: len(site.runs("got")) == 2)
    await site.local.ask("DELETE", "/v1/kv/a")
    await soon(lambda: len(site.runs("got")) == 3)
    (_, first), (index, changed), (_, last) = site.runs("got")
    assert (first, last) == (None, None)
    assert index == changed["ModifyIndex"]
    assert list(changed) == ["Key", "CreateIndex", "ModifyIndex", "LockIndex", "Flags", "Value", "Session"]


async def test_changes_wait_for_a_handler_and_come_together(site: Site) -> None:
    """However long it takes, there is never a second one."""
    wait = f"while [ -e {site.folder}/busy ]; do sleep 0.01; done"
    (site.folder / "busy").touch()
    site.watches.configure([site.script("got", wait)])
    await soon(lambda: len(site.runs("got")) == 1)
    for number in range(5):
        await site.put(str(number))
    (site.folder / "busy").unlink()
    await soon(lambda: len(site.runs("got")) == 2)
    entry = await site.local.ask("GET", "/v1/kv/a")
    assert site.runs("got")[1][1]["Value"] == entry[0]["Value"]


async def test_what_a_reload_changes(site: Site) -> None:
    kept, gone, new = (site.script(name) for name in ("kept", "gone", "new"))
    site.watches.configure([kept, gone])
    await soon(lambda: site.runs("kept") and site.runs("gone"))
    site.watches.configure([new, kept])
    await soon(lambda: site.runs("new"))
    await site.put("1")
    await soon(lambda: len(site.runs("new")) == 2 and len(site.runs("kept")) == 2)
    assert len(site.runs("gone")) == 1


async def test_handlers_end_with_the_agent(site: Site) -> None:
    """Also what they have started."""
    pids = site.folder / "pids"
    site.watches.configure([{**KEY, "handler": f"sleep 600 & echo $! $$ > {pids}.new; mv {pids}.new {pids}; wait"}])
    await soon(pids.exists)
    await site.watches.stop()
    for pid in map(int, pids.read_text().split()):
        await soon(partial(has_ended, pid))


def has_ended(pid: int) -> bool:
    """Somebody else may have to take note of its end."""
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return True
    stat = Path(f"/proc/{pid}/stat")
    return stat.exists() and ") Z" in stat.read_text()


async def test_failures_are_logged_and_the_watch_goes_on(site: Site, caplog: pytest.LogCaptureFixture) -> None:
    missing = {**KEY, "args": ["/no/such/program"]}
    site.watches.configure([site.script("got", "exit 3"), missing])
    await soon(lambda: len(caplog.records) >= 2)
    await site.put("1")
    await soon(lambda: len(site.runs("got")) == 2)
    errors = {record.pairs["error"] for record in caplog.records if record.levelno == logging.ERROR}  # type: ignore[attr-defined]
    assert errors == {"exit status 3", "fork/exec /no/such/program: no such file or directory"}


async def test_a_hook_gets_a_request(site: Site, caplog: pytest.LogCaptureFixture) -> None:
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
        site.watches.configure([{**KEY, "handler_type": "http", "http_handler_config": config}])
        await soon(lambda: len(heads) == 1)
        await site.put("1")
        await soon(lambda: len(caplog.records) == 1)
    assert heads[0].startswith(b"PUT /x?y=1 HTTP/1.1\r\n") and heads[0].endswith(b"\r\n\r\nnull\n")
    for line in (b"Content-Type: application/json", b"X-Consul-Index: 1", b"X-A: 1", b"X-A: 2"):
        assert b"\r\n%b\r\n" % line in heads[0]
    assert caplog.records[0].pairs["status"] == "503 Busy"  # type: ignore[attr-defined]


async def test_large_answers(site: Site) -> None:
    for number in range(40):
        await site.local.ask("PUT", f"/v1/kv/many/{number}", "x" * 10_000)
    site.watches.configure([site.script("got", of={"type": "keyprefix", "prefix": "many/"})])
    await soon(lambda: site.runs("got"))
    assert len(site.runs("got")[0][1]) == 40


async def test_names_that_the_api_would_redirect(site: Site) -> None:
    await site.local.ask("PUT", "/v1/kv/a/b", "1")
    watches = [{"type": "key", "key": key} for key in ("/a/b", "a//b", "./a/c/../b", "../a/b")]
    watches += [{"type": "keyprefix", "prefix": prefix} for prefix in ("/", "//", ".", "/a/")]
    site.watches.configure([site.script(str(at), of=watch) for at, watch in enumerate(watches)])
    await soon(lambda: all(site.runs(str(at)) for at in range(8)))
    got = [site.runs(str(at))[0][1] for at in range(8)]
    assert got[0]["Key"] == "a/b" and got == 4 * [got[0]] + 4 * [[got[0]]]


async def test_a_service_of_the_agent(site: Site) -> None:
    await site.local.ask("PUT", "/v1/agent/service/register", {"Name": "web"})
    site.watches.configure([site.script("got", of={"type": "agent_service", "service_id": "web"})])
    await soon(lambda: site.runs("got"))
    await site.local.ask("PUT", "/v1/agent/service/register", {"Name": "web", "Port": 80})
    await soon(lambda: len(site.runs("got")) == 2)
    assert [(index, service["Port"]) for index, service in site.runs("got")] == [(0, 0), (0, 80)]


async def test_a_service_without_a_port(site: Site) -> None:
    await site.local.ask("PUT", "/v1/catalog/register", {"Node": "n", "Address": "a", "Service": {"Service": "web"}})
    site.watches.configure([site.script("got", of={"type": "service", "service": "web"})])
    await soon(lambda: site.runs("got"))
    assert site.runs("got")[0][1][0]["Service"]["Port"] == 0


@pytest.mark.parametrize(
    ("own", "variable", "file", "allowed"),
    [
        ("", "", None, False),
        ("", SECRET, None, True),
        ("", "anonymous", SECRET, True),
        ("", SECRET, "anonymous", False),
        (SECRET, "anonymous", "anonymous", True),
        ("anonymous", SECRET, SECRET, False),
    ],
)
async def test_which_token_counts(
    guarded: Site, monkeypatch: pytest.MonkeyPatch, own: str, variable: str, file: str | None, allowed: bool
) -> None:
    (guarded.folder / "token").write_text(f"{file}\n")
    monkeypatch.setenv("CONSUL_HTTP_TOKEN", variable)
    monkeypatch.setenv("CONSUL_HTTP_TOKEN_FILE", str(guarded.folder / "token") if file else "")
    guarded.watches.configure([guarded.script("got", of={**ALL_KEYS, "token": own})])
    await soon(lambda: guarded.runs("got"))
    assert bool(guarded.runs("got")[0][1]) == allowed


async def test_a_reload_reads_the_token_file_again(
    guarded: Site, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    file, watches = guarded.folder / "token", [guarded.script("got", of=ALL_KEYS)]
    monkeypatch.setenv("CONSUL_HTTP_TOKEN_FILE", str(file))
    guarded.watches.configure(watches)
    assert caplog.messages == ["Failed to run watch"]
    file.write_text("anonymous")
    guarded.watches.configure(watches)
    await soon(lambda: guarded.runs("got"))
    file.write_text(SECRET)
    guarded.watches.configure(watches)
    await soon(lambda: len(guarded.runs("got")) == 2)
    assert [bool(keys) for _, keys in guarded.runs("got")] == [False, True]


# What files may say


def test_all_parameters() -> None:
    plans, warnings = plans_of(
        [
            {"Type": "service", "service": "web", "tag": "a", "passingonly": True, "token": "t", "args": ["x", "y"]},
            {"type": "nodes", "datacenter": "dc1", "stale": True, "filter": "Node == a", "handler": "x y"},
            {**KEY, "handler_type": "http", "http_handler_config": {**HOOK, "timeout": "3s", "tls_skip_verify": True}},
            {"type": "agent_service", "service_id": "web", "args": ["x"]},
            {"type": "agent_service", "service": "web", "args": ["x"]},
            {**KEY, "handler_type": "http", "http_handler_config": {"path": "127.0.0.1:9000/x"}},
        ]
    )
    assert plans == [
        WatchPlan("service", {"service": "web", "tag": ["a"], "passingonly": True}, (), "t", ScriptHandler(("x", "y"))),
        WatchPlan(
            "nodes", {"filter": "Node == a"}, (("dc", "dc1"), ("stale", "")), "", ScriptHandler(("x y",), by_shell=True)
        ),
        WatchPlan("key", {"key": "a"}, (), "", HttpHandler(HOOK["path"], timeout_seconds=3.0, verifies=False)),
        WatchPlan("agent_service", {"service_id": "web"}, (), "", ScriptHandler(("x",))),
        WatchPlan("key", {"key": "a"}, (), "", HttpHandler("127.0.0.1:9000/x")),
    ]
    assert warnings == [
        "watches[1]: 'handler' is deprecated: use 'args'",
        "watches[4] has no effect: Must specify a single service_id to watch",
        "watches[5]: the handler cannot be called: 'path' in http_handler_config must begin with http:// or https://",
    ]


@pytest.mark.parametrize(
    ("given", "error"),
    [
        ({"key": "a"}, "Watch type must be specified"),
        ({"type": "connect_roots", "args": ["x"]}, "Watch type connect_roots is not allowed in agent config"),
        ({"type": "keys", "args": ["x"]}, "Unsupported watch type: keys"),
        ({"type": "key", "args": ["x"]}, "Must specify a single key to watch"),
        (KEY, "Must define a watch handler"),
        ({**KEY, "args": ["x"], "handler": "x"}, "Only one watch handler allowed"),
        ({**KEY, "args": [1]}, "Expecting args to be a list of strings"),
        ({**KEY, "args": ["x"], "handler_type": "ftp"}, "Handler type 'ftp' not recognized"),
        ({**KEY, "args": ["x"], "keyy": ""}, "Invalid parameters: [keyy]"),
        ({"type": "key", "key": 5, "args": ["x"]}, "Expecting key to be a string"),
        ({**KEY, "args": ["x"], "stale": "yes"}, "Expecting stale to be a boolean"),
        ({**KEY, "handler_type": "http"}, "Handler type 'http' requires 'http_handler_config' to be set"),
        (
            {**KEY, "handler_type": "http", "http_handler_config": {"method": "PUT"}},
            "Failed to parse 'http_handler_config': Requires 'path' to be set",
        ),
        (
            {**KEY, "handler_type": "http", "http_handler_config": {**HOOK, "timeout": "5"}},
            "Failed to parse 'http_handler_config': Failed to parse timeout: time: missing unit in duration \"5\"",
        ),
        ({"type": "checks", "service": "a", "state": "any", "args": ["x"]}, "Cannot specify service and state"),
    ],
)
def test_mistakes(given: dict[str, Any], error: str) -> None:
    with pytest.raises(ConfigError) as caught:
        plans_of([given])
    assert str(caught.value) == f"Failed to parse watch (watches[0]): {error}"
