"""The declared metrics, beside those that a server of Consul exports."""

import re
from collections.abc import Callable
from fnmatch import fnmatchcase

import pytest

from pyconsul.telemetry.differences import ABSENT
from pyconsul.telemetry.formats import PROMETHEUS_KINDS
from pyconsul.telemetry.names import ALL
from tests.kit.processes import AgentProcess, call_api, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]  # Consul may have to be built

TELEMETRY = '-hcl=telemetry { prometheus_retention_time = "1h" disable_hostname = true }'
GONE_SINCE_1_12 = ["acl_blocked_node_deregistration", "consul_kv_entries"]


def underscored(name: str) -> str:
    return re.sub("[.-]", "_", name)


def test_each_metric_of_consul_has_the_same_kind_and_labels_or_is_listed_as_absent(
    start: Callable[..., AgentProcess],
) -> None:
    consul = start(TELEMETRY, real=True)
    consul.kv_put("a", b"1")
    call_api(consul, "PUT", "/v1/session/create")
    call_api(consul, "GET", "/v1/health/service/consul")

    def page() -> str:
        text = consul.request("GET", "/v1/agent/metrics?format=prometheus").body.decode()
        return text if "consul_state_nodes{" in text else ""

    text = wait_for("Consul has measured its state", page)
    ours = {underscored(metric.name): metric for metric in ALL}
    absent = underscored(" ".join(ABSENT)).split()
    unlisted = []
    for full_name, kind in re.findall(r"(?m)^# TYPE (\S+) (\S+)", text):
        name = full_name.removeprefix("consul_")
        if name in ours:
            assert ours[name].of_process or PROMETHEUS_KINDS[ours[name].kind] == kind, name
            for labels in re.findall(rf"(?m)^{full_name}(?:_count)?{{(.*)}} ", text):
                assert set(re.findall(r'(\w+)="', labels)) - {"quantile"} in (set(), set(ours[name].labels)), name
        elif not any(fnmatchcase(name, each) for each in absent):
            unlisted.append(name)
    assert unlisted == GONE_SINCE_1_12
