"""What three real engines wrote, judged every second: no false alarm while they work, and the one damage they did."""

from collections import deque
from collections.abc import Iterator

import pytest

from compat.replay.docker_cluster_store.trace import SCENARIOS, Exchange, load
from pyconsul.docker.rules import SCAN_INTERVAL_SECONDS, find_damages
from pyconsul.docker.scan import NETWORK_KEYS, Scan
from pyconsul.model.kv import KVEntry

DAMAGES = {"churn-sample": {"1 key without a network", "1 VXLAN id without a network: 263"}}
"""An engine that removed a network did not know its VXLAN id yet: its own fault, with any store."""


def looks(writes: list[Exchange]) -> Iterator[Scan]:
    """One for each second, until what is there at the end has lasted."""
    store: dict[str, KVEntry] = {}
    writes = sorted(writes, key=lambda write: write.t_done)
    at = 0
    for second in range(int(writes[-1].t_done + 2 * SCAN_INTERVAL_SECONDS)):
        while at < len(writes) and writes[at].t_done <= second:
            write = writes[at]
            at += 1
            key = write.key or ""
            if write.method == "DELETE":
                store.pop(key, None)
            elif key not in store or store[key].value != write.body:
                store[key] = KVEntry(key.encode(), write.body, 0, at, at)
        yield Scan(f"docker/{NETWORK_KEYS}", store.values())


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_docker_check_reports_only_real_corruption_in_recorded_dockerd_traces(scenario: str) -> None:
    exchanges = load(scenario).exchanges
    writes = [each for each in exchanges if each.method in ("PUT", "DELETE") and each.key and each.succeeded]
    found: set[str] = set()
    recent: deque[Scan] = deque(maxlen=int(SCAN_INTERVAL_SECONDS) + 1)
    for look in looks(writes):
        recent.append(look)
        found |= {damage.what for damage in find_damages(recent[0], look) if len(recent) == recent.maxlen}
    assert found == DAMAGES.get(scenario, set())
