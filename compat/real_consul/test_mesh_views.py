"""After each change of a random sequence, the derived views of the mesh equal Consul's, and blocked readers get them.

Consul maintains its tables of links write by write, so they depend on the order of writes (docs/design/gateways.md). If
a view differs, Consul restores its own snapshot, which rebuilds them from the same state. Then it has to agree.
"""

import json
import select
from collections import Counter
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from typing import Any

import pytest

from compat.real_consul.conftest import Start
from compat.real_consul.later_fields import without_fields
from compat.real_consul.mesh_changes import INGRESS_GATEWAYS, SERVICES, TERMINATING_GATEWAYS, mesh_changes
from compat.replay.config_entries.consul_server import differences
from tests.kit.processes import HTTP_PORT, AgentProcess, call_api
from tests.support.soak import scaled

pytestmark = pytest.mark.timeout(2400)  # Consul may have to be built

CHANGES = 30
LINKS, INGRESS, CHAIN = "catalog/gateway-services/{}?", "health/ingress/{}?", "discovery-chain/{}?"
TOPOLOGY = "internal/ui/service-topology/{}?kind="
INGRESS_TOPOLOGY = TOPOLOGY + "ingress-gateway"
BY_SERVICE = ("health/connect/{}?", "catalog/connect/{}?", INGRESS, CHAIN, TOPOLOGY)
BY_GATEWAY = (LINKS, "internal/ui/gateway-services-nodes/{}?")
VIEWS = [
    *(view.format(name) for view in BY_SERVICE for name in SERVICES),
    *(view.format(name) for view in BY_GATEWAY for name in INGRESS_GATEWAYS + TERMINATING_GATEWAYS),
    *map(INGRESS_TOPOLOGY.format, INGRESS_GATEWAYS),
    "internal/ui/services?filter=Service.Service!=consul",
]


def comparable(view: str, body: Any) -> Any:
    """Without indexes, and without the fields of instances, which other tests compare."""
    if view.startswith("health/"):
        return sorted(
            (row["Node"]["Node"], row["Service"]["ID"], [check["Status"] for check in row["Checks"]]) for row in body
        )
    if view.startswith("catalog/connect"):
        return sorted((row["Node"], row["ServiceID"]) for row in body)
    if view.startswith("catalog/gateway-services"):
        # Consul sets the kind only in some orders of writes.
        return [_without(link, "CreateIndex", "ModifyIndex", "ServiceKind") for link in body or ()]
    if "gateway-services-nodes" in view:
        # Consul counts an instance once for each listener.
        return [_without(row, "InstanceCount", "ConnectedWithProxy", "ConnectedWithGateway") for row in body]
    if "topology" in view:
        return body | {
            end: {row["Name"]: _without(row, "ConnectedWithProxy", "ConnectedWithGateway") for row in body[end]}
            for end in ("Upstreams", "Downstreams")
        }
    if view.startswith("discovery-chain"):
        return without_fields(body, ["TransparentProxy"])  # Consul 1.12 lacks it.
    return body


def _without(fields: dict[str, Any], *names: str) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if name not in names}


class ViewReader:
    """Reads views over one connection. ``index``: of the last response."""

    def __init__(self, stack: ExitStack, agent: AgentProcess) -> None:
        self._connection = stack.enter_context(closing(HTTPConnection(agent.address, HTTP_PORT, timeout=60)))
        self._token = agent.token
        self.index = 0

    def send(self, view: str, index: int = 0) -> None:
        self._connection.request("GET", f"/v1/{view}&index={index}", headers={"X-Consul-Token": self._token})

    def receive(self, view: str) -> Any:
        response = self._connection.getresponse()
        body = response.read()
        assert response.status == 200, (view, body)
        self.index = int(response.headers["X-Consul-Index"])
        return comparable(view, json.loads(body))

    def has_response(self) -> bool:
        poll = select.poll()
        poll.register(self._connection.sock, select.POLLIN)
        return bool(poll.poll(0))

    def read_all(self) -> dict[str, Any]:
        found = {}
        for view in VIEWS:
            self.send(view)
            found[view] = self.receive(view)
        return found


class ViewWatcher:
    """Follows one view with blocking queries."""

    def __init__(self, reader: ViewReader, view: str) -> None:
        self._reader, self._view, self._value = reader, view, None
        reader.send(view)

    def expect(self, value: Any) -> bool:
        """Returns whether the value is new. Raises TimeoutError if the query stays blocked."""
        reader, is_new = self._reader, value != self._value
        while self._value != value or reader.has_response():
            before, self._value = reader.index, reader.receive(self._view)
            assert reader.index > before, self._view
            reader.send(self._view, reader.index)
        return is_new


def repeats_a_stored_mismatch(consul: AgentProcess, entry: Any, refusal: str) -> bool:
    """Both let a service behind a TCP listener change its protocol. Only Consul then refuses to keep that listener."""
    if not refusal.endswith('listener protocol "tcp"') or (entry or {}).get("Kind") != "ingress-gateway":
        return False
    links = call_api(consul, "GET", "/v1/" + LINKS.format(entry["Name"])) or ()
    return any(link["Protocol"] == "tcp" and f'service "{link["Service"]["Name"]}"' in refusal for link in links)


def snapshot_of(agent: AgentProcess) -> bytes:
    return agent.request("GET", "/v1/snapshot").body


def compare_sequence(seed: int, consul: AgentProcess, server: AgentProcess, counts: Counter[str]) -> None:
    with ExitStack() as stack:
        theirs, ours = ViewReader(stack, consul), ViewReader(stack, server)
        watchers = {view: ViewWatcher(ViewReader(stack, server), view) for view in VIEWS}
        story = f"seed {seed}:"
        for writes in mesh_changes(seed, CHANGES):
            for method, path, body in writes:
                expected = consul.request(method, path, json.dumps(body).encode())
                if repeats_a_stored_mismatch(consul, body, expected.body.decode()):
                    counts["skipped writes"] += 1
                    continue
                got = server.request(method, path, json.dumps(body).encode())
                story += f"\n{got.status} {method} {path} {body}"
                assert got.status == expected.status, f"{story}\n{got.body!r}, in Consul {expected.body!r}"
            views = ours.read_all()
            if any(differences(theirs.read_all(), views)):
                counts["rebuilds"] += 1
                call_api(consul, "PUT", "/v1/snapshot", snapshot_of(consul))
                differing = list(differences(theirs.read_all(), views))
                assert not differing, "\n".join([story, *differing])
            counts["changes"] += 1
            counts["results of blocking queries"] += sum(watchers[view].expect(views[view]) for view in VIEWS)
        call_api(server, "PUT", "/v1/snapshot", snapshot_of(consul))
        assert not list(differences(views, ours.read_all())), f"{story}\nConsul's snapshot gives other views"


@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param(range(10), marks=pytest.mark.slow, id="some"),
        pytest.param(range(10, 10 + scaled(290)), marks=pytest.mark.soak, id="more"),
    ],
)
def test_mesh_endpoints_match_consuls_and_wake_blocking_queries_after_random_changes(
    start: Start, seeds: range
) -> None:
    consul, server = start(real=True), start()
    empty, counts = snapshot_of(consul), Counter[str]()
    for seed in seeds:
        for agent in (consul, server):  # which also gives both the same trust domain
            call_api(agent, "PUT", "/v1/snapshot", empty)
        compare_sequence(seed, consul, server, counts)
    print(f"{len(seeds)} sequences: {dict(counts)}")
    assert counts["rebuilds"] < counts["changes"] / 5, "most changes must agree without a rebuild"
