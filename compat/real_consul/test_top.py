"""``pyconsul top`` shows what the clients of Consul's agents do."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from compat.real_consul.fleet import client_agent
from tests.kit.processes import MANAGEMENT, call_api, run_command, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]  # Consul may have to be built


@pytest.mark.access_control
def test_top_command_attributes_a_consul_agents_rpcs_and_subscriptions_to_node_and_token(start, consul, tmp_path):
    server = start()
    accessor = call_api(server, "GET", "/v1/acl/token/self")["AccessorID"]
    with ExitStack() as stack, ThreadPoolExecutor(1) as pool:
        config = {"retry_join": [server.address], "acl": {"enabled": True}}
        client = client_agent(stack, (consul,), tmp_path, "worker", MANAGEMENT, **config)
        call_api(client, "GET", "/v1/health/service/web?index=1&wait=10ms")  # the agent keeps the subscription

        def rows_with_errors():
            report = pool.submit(call_api, server, "GET", "/v1/operator/top?duration=300ms")
            while not report.done():
                assert client.request("PUT", "/v1/kv/locks/db?acquire=expired", b"").status == 500
            rows = {row["Resource"]["Name"]: row for row in report.result()["By"]["All"] if row["Resource"]}
            return rows if rows.get("locks/db", {}).get("Errors") else None

        rows = wait_for("a failed write is measured", rows_with_errors)
        at_consul = run_command("top", address=client.address)
    assert (rows["locks/db"]["Route"], rows["locks/db"]["ErrorStatus"]) == ("PUT /v1/kv/{key}", 500)
    assert rows["web"]["Watches"] == 1
    for row in (rows["locks/db"], rows["web"]):
        assert (row["Client"]["Node"], row["Token"]["AccessorID"]) == ("worker", accessor)
    assert at_consul.returncode == 1 and "the address of a pyconsul server" in at_consul.stderr
