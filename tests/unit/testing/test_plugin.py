"""The fixtures that other projects use, and the examples of their page."""

import os

import pytest

import pyconsul
from pyconsul.client.http.errors import StatusError
from pyconsul.testing import TestServer, server


def test_consul_server_fixture_starts_empty_and_sets_consul_http_addr_for_clients(consul_server: TestServer) -> None:
    assert os.environ["CONSUL_HTTP_ADDR"] == consul_server.address
    with pyconsul.Client() as client:
        assert client.kv.keys() == []
        client.kv["a"] = "1"
    assert consul_server.client.kv["a"] == b"1"
    assert [(asked.method, asked.path, asked.body) for asked in consul_server.asked][:2] == [
        ("GET", "/v1/kv/?keys=", b""),
        ("PUT", "/v1/kv/a", b"1"),
    ]


def test_advancing_the_clock_expires_sessions_and_ttl_checks(consul_server: TestServer) -> None:
    client = consul_server.client
    answer = client.request("PUT", "/v1/session/create", body={"TTL": "30s", "Behavior": "delete"})
    client.request("PUT", "/v1/kv/mine", [("acquire", answer.json()["ID"])])
    client.services.register("web", check={"TTL": "30s"})
    client.services.report("web")
    consul_server.advance(10)
    assert client.kv.keys() == ["mine"]
    assert client.services.find("web")
    consul_server.advance(60)
    assert client.kv.keys() == []
    assert client.services.find("web") == []


def test_the_fixture_injects_failures_and_a_missing_leader(consul_server: TestServer) -> None:
    with pyconsul.Client(consul_server.url, retry_s=0) as client:
        with consul_server.no_leader():
            assert client.leader() == ""
            with pytest.raises(StatusError, match="No cluster leader"):
                client.kv["a"] = "1"
            with pytest.raises(StatusError, match="No cluster leader"):
                client.kv.get("a")
            assert client.kv.get("a", stale=True) is None
        consul_server.fail_next(status=503, text="away")
        with pytest.raises(StatusError, match="503"):
            client.kv.get("a")
        with consul_server.slow(1):
            client.kv["a"] = "1"
        assert client.kv["a"] == b"1"


def test_two_test_servers_have_independent_state() -> None:
    with server() as one, server() as two:
        one.client.kv["a"] = "1"
        assert two.client.kv.keys() == []
