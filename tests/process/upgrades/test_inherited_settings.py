"""Settings that only the servers have."""

import base64
import json

import pytest

from pyconsul.agent.inherited_settings import ONLY_SERVERS_TRANSLATE
from tests.kit.processes import Cluster, run_command, wait_for_log

pytestmark = pytest.mark.slow

LIMIT = 3_000_000
"""More than an agent with the default limits reads of any request."""


@pytest.fixture(scope="module")
def agents(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("cluster"), 1) as cluster:
        [server] = cluster.agents
        server.arguments += ["-hcl", f"translate_wan_addrs = true  limits {{ kv_max_value_size = {LIMIT} }}"]
        plain = cluster.new_client(8, name="plain")
        explicit = cluster.new_client(9, ["-hcl", "translate_wan_addrs = true  limits { kv_max_value_size = 524288 }"])
        for agent in (server, plain, explicit):
            agent.start()
        cluster.wait_until_whole()
        yield server, plain, explicit
    cluster.assert_no_tracebacks()


def test_a_client_agent_inherits_the_servers_kv_size_limit_also_after_a_reload(agents):
    _, plain, _ = agents
    operation = {"KV": {"Verb": "set", "Key": "a", "Value": base64.b64encode(bytes(LIMIT // 2)).decode()}}
    for _ in range(2):
        plain.kv_put("a", bytes(LIMIT))
        assert plain.request("PUT", "/v1/txn", json.dumps([operation]).encode()).status == 200
        refused = plain.request("PUT", "/v1/kv/a", bytes(LIMIT + 1))
        assert refused.status == 413 and b"max size: %d bytes" % LIMIT in refused.body
        assert plain.request("PUT", "/v1/agent/reload").status == 200


def test_a_client_agent_keeps_its_own_limit_even_if_that_is_the_default(agents):
    _, _, explicit = agents
    assert explicit.request("PUT", "/v1/kv/a", bytes(524_289)).status == 413


def test_the_log_and_doctor_name_a_client_agent_that_does_not_translate_addresses(agents):
    server, plain, explicit = agents
    assert wait_for_log(plain, ONLY_SERVERS_TRANSLATE).count(ONLY_SERVERS_TRANSLATE) == 1
    assert ONLY_SERVERS_TRANSLATE not in server.log() + explicit.log()
    assert "have translate_wan_addrs, but not plain:" in run_command("doctor", address=agents[0].address).stdout
