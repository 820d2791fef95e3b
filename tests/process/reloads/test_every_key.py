"""An agent that is reloaded is the agent that a start would give, for every reloadable key."""

import asyncio
from base64 import b64encode
from contextlib import AsyncExitStack, ExitStack, suppress
from inspect import isawaitable
from pathlib import Path
from uuid import uuid4

import pytest

from pyconsul.config.keys import keys_with_effect
from tests.kit.virtual_time import poll, until
from tests.process.reloads.cases import CLIENT, GROUPS, SERVER
from tests.process.reloads.kit import ROOT, Host, with_certificate

ALWAYS_AN_ERROR = {"tls.defaults.verify_server_hostname"}


def test_every_reloadable_key_has_a_case():
    reloadable = {key.name for key in keys_with_effect() if key.live} - ALWAYS_AN_ERROR
    unmatched = sorted(reloadable ^ {key for cases, _ in GROUPS.values() for key in cases})
    assert not unmatched, f"add or remove a case in tests/process/reloads/cases.py for {unmatched}"


async def observed(host, cases):
    """What the probes find, and what the agent tells others of its settings."""
    found = {}
    for probe in {case.probe for case in cases.values()}:
        found[probe] = await result if isawaitable(result := probe(host)) else result
    pools, name = filter(None, (host.agent.lan, host.agent.wan)), host.agent.config.node_name
    tags = [member.tags for pool in pools for member in pool.members() if member.name.startswith(name)]
    shown = (await host.ask("GET", "/v1/agent/self"))["DebugConfig"]
    return {key: found[case.probe] for key, case in cases.items()} | {"gossip tags": tags, "DebugConfig": shown}


async def as_started(host, settings, cases):
    async with host.running(settings):
        if settings.get("auto_encrypt.tls") or settings.get("auto_encrypt.allow_tls"):
            await until(lambda: host.agent.local.tls._roots_pem, "the roots of the Connect CA")
        return await observed(host, cases)


async def reload_beside_readers(host, settings):
    """Reloads while a stream, a blocking query and a TLS connection are open. They may do just what new ones may."""
    with ExitStack() as stack:
        await host.ask("PUT", "/v1/kv/a", "before")
        [entry], value = await host.ask("GET", "/v1/kv/a"), str(uuid4())
        streams, queries = [{token: await host.connect(stack) for token in (ROOT, "")} for _ in range(2)]
        for token in (ROOT, ""):
            queries[token].send(f"/v1/kv/a?raw&index={entry['ModifyIndex']}", token)
            streams[token].send("/v1/stream?kv=a", token)
            assert await streams[token].gets(b"end-of-snapshot")
        secure, default = await host.connect(stack, "of-old"), host.agent.http.api.tokens.default
        was_served = secure is not None and await secure.is_served()

        assert await host.reload(settings) == []

        await poll(lambda: host.request("PUT", "/v1/kv/a", value.encode()), lambda got: got.status == 200)
        for token in (ROOT, ""):
            stays = bool(token) or default == host.agent.http.api.tokens.default
            assert await streams[token].gets(b64encode(value.encode())) == stays
            assert await queries[token].response() == (200, value.encode() if stays else b'"before"')
        if was_served and host.agent.config.tls.https.cert_file:
            assert await secure.is_served() == await (await host.connect(stack, "of-old")).is_served()


@pytest.mark.gate
@pytest.mark.parametrize("group", GROUPS)
@pytest.mark.parametrize("kind", [SERVER, CLIENT])
async def test_a_reloaded_agent_equals_one_that_was_started_so(kind, group, addresses, tmp_path):
    cases, unset = GROUPS[group]
    cases = {key: case for key, case in cases.items() if case.only in ("", kind)}
    first, second = ({**unset, **{key: case[at] for key, case in cases.items()}} for at in (0, 1))
    host = server = Host(tmp_path, addresses[0])
    async with AsyncExitStack() as stack:
        await stack.enter_async_context(server.running(with_certificate("second") | {"auto_encrypt.allow_tls": True}))
        await server.create_tokens()
        roots = await server.request("GET", "/v1/connect/ca/roots?pem=true")
        await asyncio.to_thread(Path("connect-ca.pem").write_bytes, roots.body)
        if kind == SERVER:
            await stack.aclose()
        else:
            host = Host(tmp_path, addresses[1], join=server)

        steps = [(each, await as_started(host, each, cases)) for each in (first, second, unset)]
        blind = [key for key in cases if all(started[key] == steps[0][1][key] for _, started in steps)]
        assert not blind, f"the probes of {blind} find no difference between their values"

        async with host.running(unset):
            await observed(host, cases)
            for settings, started in steps:
                await reload_beside_readers(host, settings)
                with suppress(TimeoutError):
                    await poll(lambda: observed(host, cases), started.__eq__, 20)
                assert await observed(host, cases) == started
