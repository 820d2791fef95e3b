"""What a reload takes away is gone for those who are connected, and a reload that changes nothing disturbs nobody."""

import asyncio
import shutil
from contextlib import ExitStack
from pathlib import Path

import pytest

from pyconsul import AsyncClient
from pyconsul.net import dial, listener
from tests.kit.virtual_time import poll, until
from tests.process.reloads.kit import DENIED, READER, ROOT, Host, with_certificate

pytestmark = pytest.mark.access_control

VERIFYING = {"tls.defaults.verify_incoming": True, "tls.defaults.verify_outgoing": True}
BLOCKING_READS = ["/v1/kv/a?", "/v1/health/service/web?", "/v1/health/service/web?cached&"]


@pytest.fixture
def hosts(addresses, tmp_path, monkeypatch):
    for module in (dial, listener):
        monkeypatch.setattr(module, "REDIAL_SECONDS", 0.05)
    server = Host(tmp_path, addresses[0])
    return server, Host(tmp_path, addresses[1], join=server)


async def waiting_read(host, stack, target, token=""):
    index = (await host.request("GET", target)).info.index
    connection, open_before = await host.connect(stack), pending_reads(host)
    connection.send(f"{target}index={index}", token)
    await until(lambda: pending_reads(host) > open_before, "the read to wait")
    return connection


def pending_reads(host):
    return sum(each.pending_read is not None for each in host.agent.http._server.connections)


@pytest.mark.parametrize("by_reload", [True, False])
@pytest.mark.parametrize("at_client", [False, True])
async def test_waiting_reads_without_a_token_are_answered_for_the_new_default_token(hosts, at_client, by_reload):
    server, client = hosts
    host, settings = client if at_client else server, {"acl.tokens.agent": ROOT, "acl.tokens.default": ROOT}
    async with server.running(settings), client.running(settings):
        with ExitStack() as stack:
            await server.ask("PUT", "/v1/kv/a", "old")
            reads = [await waiting_read(host, stack, each) for each in BLOCKING_READS]
            own = await waiting_read(host, stack, f"/v1/kv/a?raw&token={ROOT}&")
            if by_reload:
                await host.reload(settings | {"acl.tokens.default": DENIED})
            else:
                await host.ask("PUT", "/v1/agent/token/default", {"Token": DENIED})
            await server.ask("PUT", "/v1/kv/a", "new")
            for each in reads:
                status, body = await each.response()
                assert (status, body.removeprefix(b"rpc error making call: ")) == (403, b"ACL not found")
            assert await own.response() == (200, b'"new"')


async def test_a_configured_watch_gets_nothing_more_for_a_former_default_token(hosts, tmp_path, caplog):
    server, client = hosts
    seen = tmp_path / "seen"
    settings = {"watches": [{"type": "key", "key": "a", "args": ["sh", "-c", f"cat >> {seen}"]}]}
    async with server.running({}):
        await server.create_tokens()
        async with client.running(settings | {"acl.tokens.default": READER}):
            await until(lambda: server.agent.http.api.blocked, "the watch to wait")
            caplog.clear()
            await client.reload(settings | {"acl.tokens.default": DENIED})
            await server.ask("PUT", "/v1/kv/a", "new")
            await until(lambda: "Watch errored" in caplog.messages, "the refusal of the watch")
    assert seen.read_text() == "null\n"


@pytest.mark.parametrize("at_client", [False, True])
async def test_a_view_without_a_token_gets_the_keys_of_the_new_default_token(hosts, at_client):
    server, client = hosts
    host, settings = client if at_client else server, {"acl.tokens.agent": ROOT}
    async with server.running(settings), client.running(settings):
        for key, secret in (("a", READER), ("b", DENIED)):
            await server.ask("PUT", "/v1/acl/policy", {"Name": key, "Rules": f'key "{key}" {{ policy = "deny" }}'})
            await server.ask("PUT", "/v1/acl/token", {"SecretID": secret, "Policies": [{"Name": key}]})
        for key in "ab":
            await server.ask("PUT", f"/v1/kv/{key}", "value")
        await host.reload(settings | {"acl.tokens.default": READER})
        async with AsyncClient(f"{host.address}:8500") as library, library.kv_view("") as view:
            assert list(view.value) == ["b"]
            await host.reload(settings | {"acl.tokens.default": DENIED})
            await until(lambda: list(view.value) == ["a"], "the keys of the new token")


async def test_a_stream_of_a_replaced_recovery_token_ends(hosts):
    server, _ = hosts
    async with server.running({"acl.tokens.agent_recovery": "old"}):
        with ExitStack() as stack:
            stream = await server.connect(stack)
            stream.send("/v1/agent/metrics/stream", "old")
            assert await stream.gets(b"200 OK")
            await server.reload({"acl.tokens.agent_recovery": "new"})
            assert not await stream.gets(b"the end of the connection comes first")


@pytest.mark.parametrize("removed_at_client", [False, True])
async def test_a_connection_with_a_certificate_of_a_removed_ca_is_closed(hosts, tmp_path, removed_at_client):
    """The file of CAs keeps its name, so that the settings are the same before and after."""
    server, client = hosts
    trusting = client if removed_at_client else server
    shutil.copy("ca+old/ca.pem", cas := tmp_path / "ca.pem")
    settings = {
        host: with_certificate("first" if host is trusting else "of-old", "ca+old") | VERIFYING for host in hosts
    }
    settings[trusting]["tls.defaults.ca_file"] = str(cas)
    async with server.running(settings[server]), client.running(settings[client]):
        with ExitStack() as stack:
            stream = await client.connect(stack)
            stream.send("/v1/stream?kv=a", ROOT)
            assert await stream.gets(b"end-of-snapshot")
            await asyncio.to_thread(cas.write_bytes, await asyncio.to_thread(Path("ca/ca.pem").read_bytes))
            await trusting.reload(settings[trusting])
            assert await stream.gets(b"event: end\n")
            client.agent.rpc.hold_seconds = 0.0
            assert (await client.request("PUT", "/v1/kv/a")).status == 500


async def test_an_https_client_without_a_certificate_is_closed_once_one_is_required(hosts):
    server, _ = hosts
    async with server.running(with_certificate("first")):
        with ExitStack() as stack:
            connection = await server.connect(stack, "")
            assert await connection.is_served()
            await server.reload(with_certificate("first") | {"tls.https.verify_incoming": True})
            assert not await connection.is_served()


async def test_an_https_client_is_closed_once_its_own_certificate_is_no_longer_in_the_ca_file(hosts):
    server, _ = hosts
    settings = with_certificate("first") | {"tls.https.verify_incoming": True, "tls.https.ca_file": "second.pem"}
    async with server.running(settings):
        with ExitStack() as stack:
            connection = await server.connect(stack, "second")
            await server.reload(settings)
            assert await connection.is_served()
            await server.reload(settings | {"tls.https.ca_file": "first.pem"})
            assert not await connection.is_served()


async def test_a_reload_that_changes_nothing_closes_no_connection_and_wakes_no_watcher(hosts):
    server, client = hosts
    common = {"acl.tokens.default": ROOT, "services": [{"name": "web", "check": {"ttl": "1h"}}], **VERIFYING}
    settings = {
        server: with_certificate("first") | common | {"auto_encrypt.allow_tls": True},
        client: {"tls.defaults.ca_file": "ca/ca.pem", "auto_encrypt.tls": True} | common,
    }
    async with server.running(settings[server]), client.running(settings[client]):
        with ExitStack() as stack:
            await server.ask("PUT", "/v1/kv/a", "old")
            for host in hosts:
                for target in BLOCKING_READS:
                    await waiting_read(host, stack, target)
            secure = [await host.connect(stack, "second") for host in hosts]
            port, pool = server.agent._server.connections.listener, client.agent.rpc.pool
            before = set(port.accepted), dict(pool._clients), client.agent._tls.auto_encrypt.pem
            for host in hosts:
                assert await host.reload(settings[host]) == []
                await poll(host.agent.local.sync.sync_full, bool)
            assert [await each.is_served() for each in secure] == [True, True]
            assert not port._disallowed()
            assert (port.accepted, pool._clients, client.agent._tls.auto_encrypt.pem) == before
            assert [pending_reads(host) for host in hosts] == [len(BLOCKING_READS)] * 2


async def test_the_response_to_a_reload_names_each_key_that_needs_a_restart(hosts, caplog):
    server, _ = hosts
    fixed = {f"gossip_{pool}.{name}": 7 for pool in ("lan", "wan") for name in ("gossip_nodes", "suspicion_mult")}
    fixed |= {f"ports.{name}": 7000 + at for at, name in enumerate(("http", "dns", "server", "serf_lan", "serf_wan"))}
    async with server.running({}):
        await server.reload(fixed | {"datacenter": "dc1"})  # That is the default.
        warnings = (await server.request("PUT", "/v1/agent/reload")).info.warnings
    assert [key for each in warnings for key in each.partition(": ")[2].split(", ")] == sorted(fixed)
    logged = [each.pairs["setting"] for each in caplog.records if each.message.endswith("after a restart")]
    assert logged == sorted(fixed) * 2
