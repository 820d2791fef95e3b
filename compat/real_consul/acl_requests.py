"""The requests whose rights are compared. No answer depends on which of them were made before.

``$name`` stands for an ID that ``rights_data.seed`` returns; ``$token`` for the number of the token that asks.
"""

import json
from typing import NamedTuple

from compat.real_consul.acl_data import AREAS, COORDINATE, accessor

DNS = "DNS"


class Request(NamedTuple):
    """For DNS, ``path`` is a name and ``body`` a type of record. ``local``: Consul takes no ``?dc=`` for it."""

    method: str
    path: str
    body: str = ""
    local: bool = False

    def __str__(self) -> str:
        return f"{self.method} {self.path} {self.body[:90]}".strip()

    @property
    def streams(self) -> bool:
        """An agent of Consul answers it from a subscription."""
        return self.path.startswith("/v1/health/") and self.path.endswith(("?cached", "?index=1"))


def reads(paths: str, local: bool = False) -> list[Request]:
    """``AREA`` stands for each of the areas."""
    each = (f"/v1/{path}".replace("AREA", area) for path in paths.split() for area in AREAS)
    return [Request("GET", path, local=local) for path in dict.fromkeys(each)]


def write(path: str, body: object = None, method: str = "PUT", local: bool = False) -> Request:
    return Request(method, f"/v1/{path}", "" if body is None else json.dumps(body), local)


NOBODY = "00000000-1111-1111-1111-000000000000"
NODE = {"Node": "team-0", "Address": "192.0.2.1"}

READS = reads("""
    kv/AREA-key?raw  kv/?recurse  kv/?keys  kv/team-folder/?recurse&stale  kv/secret-folder/?keys&consistent
    session/list  session/info/$AREA_session  session/node/team-node
    catalog/nodes  catalog/services  catalog/services?cached  catalog/service/AREA-web  catalog/connect/team-web
    catalog/node/AREA-node  catalog/node-services/team-node  catalog/gateway-services/team-gateway
    health/service/AREA-web  health/connect/team-db  health/checks/team-web  health/node/team-node  health/state/any
    health/service/team-db?cached  health/service/secret-db?index=1  health/service/open-db?index=1
    health/connect/team-web?index=1
    query  query/$team_query  query/AREA-query/execute  query/team-query/explain  query/team-captured/explain
    query/team-failover/execute  query/open-failover/execute  query/team-captured/execute  query/team-lent/execute
    coordinate/nodes  coordinate/node/team-node
    config/service-defaults  config/service-resolver/AREA-web  config/proxy-defaults/global  config/service-intentions
    config/service-intentions/secret-db  config/terminating-gateway/team-gateway  discovery-chain/AREA-web
    connect/intentions  connect/intentions/exact?source=team-web&destination=secret-db
    connect/intentions/match?by=destination&name=team-db  connect/intentions/check?source=open-web&destination=team-db
    connect/ca/roots  connect/ca/configuration
    acl/tokens  acl/token/self  acl/policies  acl/policy/name/team-policy  acl/roles  acl/role/name/team-role
    acl/auth-methods  acl/binding-rules  acl/replication
    operator/raft/configuration  operator/autopilot/configuration  operator/autopilot/state
    snapshot  status/leader
    internal/ui/nodes  internal/ui/node/team-node  internal/ui/services  internal/ui/catalog-overview
    internal/ui/service-topology/AREA-web?kind=  internal/ui/service-topology/team-db?kind=
    internal/ui/gateway-services-nodes/team-gateway  internal/ui/gateway-intentions/team-exit
""") + reads(f"acl/token/{accessor('role')}  acl/token/{accessor('role')}?expanded")

LOCAL_READS = reads(
    """
    agent/self  agent/host  agent/members  agent/services  agent/checks  agent/service/AREA-local
    agent/health/service/name/team-local  agent/connect/ca/roots  agent/connect/ca/leaf/team-$token
    event/list  catalog/datacenters  coordinate/datacenters  operator/usage
    """,
    local=True,
)

WRITES = [
    write("kv/team-0", 1),
    write("kv/open-0", 1),
    write("kv/team-0", method="DELETE"),
    write("kv/secret-0?recurse", method="DELETE"),
    write("kv/team-1?acquire=$team_session", 1),
    write("txn", [{"KV": {"Verb": "set", "Key": "team-2", "Value": "MQ=="}}]),
    write("txn", [{"KV": {"Verb": "get", "Key": "team-key"}}, {"KV": {"Verb": "delete", "Key": "secret-0"}}]),
    write("txn", [{"KV": {"Verb": "get-tree", "Key": "team-folder"}}]),
    write("txn", [{"KV": {"Verb": "get", "Key": "secret-key"}}]),
    write("txn", [{"Node": {"Verb": "get", "Node": {"Node": "team-node"}}}]),
    write(
        "txn", [{"Service": {"Verb": "get", "Node": "team-node", "Service": {"ID": "secret-web", "Service": "team-0"}}}]
    ),
    write("session/create", {"Node": "team-node", "NodeChecks": []}),
    write("session/renew/$team_session"),
    write("session/renew/$secret_session"),
    write("catalog/register", {**NODE, "Service": {"Service": "team-0"}}),
    write("catalog/register", {**NODE, "Service": {"Service": "secret-0"}}),
    write("catalog/deregister", {"Node": "team-1"}),
    write("query/$query", {"Name": "team-0", "Service": {"Service": "team-0"}}),
    write("coordinate/update", {"Node": "team-node", "Coord": COORDINATE}),
    write("event/fire/team-0"),
    write("config", {"Kind": "service-defaults", "Name": "team-0"}),
    write("config/service-defaults/secret-0", method="DELETE"),
    write("config", {"Kind": "mesh"}),
    write("connect/intentions/exact?source=team-0&destination=team-1", {"Action": "allow"}),
    write("acl/policy/$policy", {"Name": "team-0"}),
    write("acl/role/$role", {"Name": "team-0"}),
    write("acl/token", {}, local=True),
    write("acl/token", {"Local": True}, local=True),
    write("internal/acl/authorize", [{"Resource": "key", "Segment": "team-key", "Access": "write"}], "POST"),
    write("operator/autopilot/configuration?cas=1", {}),
    write(f"operator/raft/peer?id={NOBODY}", method="DELETE"),
    write("agent/service/register", {"Name": "team-0"}, local=True),
    write("agent/check/pass/team-probe", local=True),
    write("agent/service/maintenance/secret-local?enable=false", local=True),
    write("agent/maintenance?enable=false", local=True),
    write("agent/token/config_file_service_registration", {"Token": ""}, local=True),
    write(
        "agent/connect/authorize",
        {"Target": "team-db", "ClientCertURI": "spiffe://$trust_domain/ns/default/dc/dc1/svc/team-web"},
        "POST",
        local=True,
    ),
]

LOOKUPS = [
    *(Request(DNS, f"{area}-node.node", "A") for area in AREAS),
    *(Request(DNS, f"{area}-web.service", "SRV") for area in AREAS),
    *(Request(DNS, f"{name}.query", "SRV") for name in ("team-query", "team-failover", "team-captured")),
    Request(DNS, "team-node.node", "TXT"),
    Request(DNS, "team-web.connect", "A"),
]

REQUESTS = READS + LOCAL_READS + WRITES + LOOKUPS
