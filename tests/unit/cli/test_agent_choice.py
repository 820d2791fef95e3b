"""With ``PYCONSUL_ADDRESSES``, work for the cluster goes on without the first agent, and other work never moves."""

import pytest

import pyconsul
from pyconsul import testing
from pyconsul_cli import registry
from pyconsul_cli.agent_client import CLUSTER_COMMANDS, concerns_cluster
from tests.support.refusing_port import refusing_port


@pytest.fixture
def second():
    with testing.server() as server:
        yield server


@pytest.fixture
def without_first(second):
    with refusing_port() as port:
        first = f"127.0.0.1:{port}"
        yield {"CONSUL_HTTP_ADDR": first, "PYCONSUL_ADDRESSES": f"{first}, {second.address}"}


def test_a_command_for_the_cluster_uses_the_next_agent_and_warns_once(run, second, without_first):
    code, _, warning = run("kv", "put", "a", "1", environ=without_first)
    assert code == 0 and warning.count("does not answer, or knows no leader") == 1 and second.client.kv["a"] == b"1"


@pytest.mark.parametrize(("leader", "is_kept"), [("", False), ("10.0.0.1:8300", True)])
def test_the_first_agent_is_passed_over_only_if_it_knows_no_leader(run, agent, second, leader, is_kept):
    agent.says("GET /v1/status/leader", leader)
    agent.says("PUT /v1/kv/a", b"No cluster leader", 500)
    environ = {**agent.environ, "PYCONSUL_ADDRESSES": f"{agent.address},{second.address}"}
    assert run("kv", "put", "a", "1", environ=environ)[0] == is_kept
    assert ("a" in second.client.kv) != is_kept


@pytest.mark.parametrize("words", [["leave"], ["reload"], ["maint", "-enable"], ["services", "register", "-name=a"]])
def test_a_command_for_one_agent_reaches_no_other(run, second, without_first, words):
    assert run(*words, environ=without_first)[0] == 1 and not second.asked


def test_the_list_does_not_count_if_another_address_is_given(run, second, without_first):
    first = without_first["CONSUL_HTTP_ADDR"]
    assert run("kv", "put", f"-http-addr={first}", "a", "1", environ=without_first)[0] == 1
    assert run("kv", "put", "a", "1", environ={**without_first, "CONSUL_HTTP_ADDR": f"http://{first}/other"})[0] == 1
    assert not second.asked


def test_the_python_client_uses_the_list_only_without_an_address(monkeypatch, second, without_first):
    for name, value in without_first.items():
        monkeypatch.setenv(name, value)
    with pyconsul.Client(retry_s=0) as client, pyconsul.Client(without_first["CONSUL_HTTP_ADDR"], retry_s=0) as pinned:
        client.kv.put("a", "1")
        with pytest.raises(pyconsul.RequestError):
            pinned.kv.put("a", "2")
    assert second.client.kv["a"] == b"1"


def test_each_name_in_the_list_of_the_clusters_commands_exists():
    assert set(CLUSTER_COMMANDS) <= {*registry.COMMANDS, *registry.GROUPS}
    assert not concerns_cluster("acl set-agent-token")
