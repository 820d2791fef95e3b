"""A service that is registered at all three servers stays listed, with either client, whatever happens to the first."""

import asyncio

import pytest

import pyconsul
from tests.kit.processes import MANAGEMENT, Cluster, acl_flags, call_api, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.access_control]

RULES = 'service_prefix "shop" { policy = "write" }'


@pytest.mark.parametrize("fault", ["kill9", "pause"])
async def test_a_service_outlives_the_first_server_and_a_token_that_is_replaced_meanwhile(tmp_path, monkeypatch, fault):
    with Cluster(tmp_path, 3, acl_flags(), token=MANAGEMENT, failover=True) as cluster:
        cluster.start()
        first, *others = cluster.agents
        call_api(first, "PUT", "/v1/acl/policy", {"Name": "shop", "Rules": RULES})
        old, new = (call_api(first, "PUT", "/v1/acl/token", {"Policies": [{"Name": "shop"}]}) for _ in range(2))
        (token_file := tmp_path / "token").write_text(old["SecretID"])
        monkeypatch.setenv("CONSUL_HTTP_TOKEN_FILE", str(token_file))
        addresses, options = [each.http_url for each in cluster.agents], {"port": 80, "ttl_s": 6, "everywhere": True}

        async def until_passing_at(servers, copies):
            def is_so():
                rows = call_api(others[0], "GET", "/v1/health/service/shop?passing&stale")
                found = sorted((row["Node"]["Node"], row["Service"]["Address"]) for row in rows)
                return found == sorted((server.name, each) for server in servers for each in copies)

            await asyncio.to_thread(wait_for, f"{copies} pass at {len(servers)} servers", is_so)

        both = ["192.0.2.1", "192.0.2.2"]
        async with pyconsul.AsyncClient(addresses) as on_loop:
            with (
                pyconsul.Client(addresses) as blocking,
                blocking.services.registered("shop", address=both[0], **options),
            ):
                async with on_loop.services.registered("shop", address=both[1], **options) as registration:
                    await until_passing_at(cluster.agents, both)
                    getattr(first, fault)()
                    await until_passing_at(others, both)
                    token_file.write_text(new["SecretID"])
                    call_api(others[0], "DELETE", f"/v1/acl/token/{old['AccessorID']}")
                    await registration.drain()
                    await until_passing_at(others, both[:1])
                    with pyconsul.Client(others[0].http_url, MANAGEMENT) as reader:
                        assert [each.address for each in reader.services.find("shop")] == both[:1]
        await until_passing_at(others, [])
        assert [call_api(each, "GET", "/v1/agent/services") for each in others] == [{}, {}]
