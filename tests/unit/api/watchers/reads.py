"""The blocking queries that are checked, each with its subject: the rows whose change may wake it."""

import json
from collections.abc import Callable
from typing import Any, NamedTuple

from pyconsul.api.context import Api
from pyconsul.state.fsm.digests import TABLES
from tests.unit.api.watchers.writes import IDS, PREFIXES, SECRETS

Subject = Callable[[Api], Any]


class Read(NamedTuple):
    """``target``: for GET, unless it has a method. SESSION, QUERY and INTENTION stand for the ID of such a record.

    ``result``: the part of a response's body that its watchers use.
    """

    target: str
    subject: Subject
    body: bytes = b""
    token: str = ""
    result: Callable[[bytes], Any] = bytes


def without_links(body: bytes) -> Any:
    """A secondary datacenter has the names of policies and roles from its own copies of them."""
    return [{**token, "Policies": None, "Roles": None} for token in json.loads(body)] if body[:1] == b"[" else body


def reads(subject: Subject, *targets: str, **fields: Any) -> list[Read]:
    return [Read(target, subject, **fields) for target in targets]


def tables(*names: str) -> Subject:
    kinds = [kind for kind, name in TABLES.items() if name in names]
    assert len(kinds) == len(names), names
    return lambda api: [list(api.consensus.store.parts[kind].freeze()) for kind in kinds]


def under(prefix: str) -> Subject:
    return lambda api: api.consensus.store.kv.list(prefix.encode())


CATALOG_ROWS = tables("nodes", "services", "checks")
MESH_ROWS = tables("nodes", "services", "checks", "config-entries")
ENTRIES = tables("config-entries")
ROLE_ROWS = tables("acl-roles", "acl-policies")
TOKEN_ROWS = tables("acl-tokens", "acl-roles", "acl-policies")


def web(api: Api) -> Any:
    """Services without instances share one index, as in Consul."""
    catalog = api.consensus.store.catalog
    found = catalog.instances("web")
    rows = [(each, catalog.node(each.node), catalog.checks_of_instance(each.node, each.id)) for each in found]
    return rows or catalog.services()


def n1(api: Api) -> Any:
    catalog = api.consensus.store.catalog
    return catalog.node("n1"), catalog.services_of_node("n1"), catalog.checks_of_node("n1")


def checks_of_web(api: Api) -> Any:
    return api.consensus.store.catalog.checks_of_service("web")


def checks_and_nodes_of_web(api: Api) -> Any:
    return [(check, api.consensus.store.catalog.node(check.node)) for check in checks_of_web(api)]


ID, RACK, MERGED, PAIR = IDS[0], "node-meta=rack:1", "merge-central-config", "source=db&destination=web"
LISTS = ("recurse", "keys&separator=/", "recurse&page-size=1")

# fmt: off
KEYS = [
    *reads(lambda api: api.consensus.store.kv.get(b"a/b/1"), "/v1/kv/a/b/1", "/v1/kv/a/b/1?raw"),
    *(Read(f"/v1/kv/{prefix}?{form}", under(prefix)) for prefix in PREFIXES for form in LISTS),
]
SESSIONS = [
    *reads(tables("sessions"), "/v1/session/list", "/v1/session/info/SESSION"),
    *reads(lambda api: api.consensus.store.sessions.of_node("n1"), "/v1/session/node/n1"),
    *reads(tables("prepared-queries"), "/v1/query", "/v1/query/QUERY"),
    *reads(under("a/"), "/v1/kv/a/?recurse"),
]
CATALOG = [
    *reads(tables("nodes"), "/v1/catalog/nodes", f"/v1/catalog/nodes?{RACK}"),
    *reads(n1, "/v1/catalog/node/n1", "/v1/catalog/node-services/n1", "/v1/health/node/n1",
           f"/v1/health/node/n1?{RACK}"),
    *reads(web, "/v1/catalog/service/web", f"/v1/catalog/service/web?tag=x&{RACK}", "/v1/health/service/web",
           "/v1/health/service/web?passing&cached", "/v1/health/service/web?filter=Node.Meta.rack==1"),
    *reads(checks_of_web, "/v1/health/checks/web"),
    *reads(checks_and_nodes_of_web, f"/v1/health/checks/web?{RACK}"),
    *reads(tables("checks"), "/v1/health/state/any", "/v1/health/state/critical"),
    *reads(tables("checks", "nodes"), f"/v1/health/state/any?{RACK}"),
    *reads(tables("services", "checks"), "/v1/catalog/services", "/v1/catalog/services?filter=ServiceName==web",
           "/v1/catalog/services?filter=ServiceMeta.ID!=1"),
    *reads(tables("coordinates"), "/v1/coordinate/nodes", "/v1/coordinate/node/n1"),
    *reads(CATALOG_ROWS, f"/v1/catalog/services?{RACK}", "/v1/catalog/services?filter=NodeMeta.rack==1",
           f"/v1/catalog/node/{ID}", "/v1/operator/usage", "/v1/internal/ui/catalog-changes", "/services-at/10.0.0.9",
           "/service-dump?kind="),
    *reads(MESH_ROWS, "/v1/internal/ui/nodes", "/v1/internal/ui/node/n1", "/service-names"),
]
MESH = [
    *reads(MESH_ROWS, "/v1/catalog/connect/web", "/v1/health/connect/web", "/v1/health/ingress/web",
           f"/v1/health/connect/web?{MERGED}", f"/v1/catalog/service/proxy?{MERGED}",
           f"/v1/catalog/node-services/n1?{MERGED}", "/v1/catalog/gateway-services/out",
           "/v1/catalog/gateway-services/in", "/v1/internal/ui/services", "/v1/internal/ui/gateway-services-nodes/out",
           "/v1/internal/ui/gateway-intentions/out", "/v1/internal/ui/service-topology/web?kind=", "/service-dump",
           "/behind-gateway/out", "/gateways-of/web?kind=terminating-gateway", "/upstreams/db", "/destinations/db",
           "/topology/web"),
]
CONFIG = [
    *reads(ENTRIES, "/v1/config/service-defaults", "/v1/config/service-defaults/web", "/v1/discovery-chain/web",
           "/v1/connect/intentions", "/v1/connect/intentions/INTENTION", f"/v1/connect/intentions/exact?{PAIR}",
           f"/v1/connect/intentions/check?{PAIR}", "/v1/connect/intentions/match?by=destination&name=web",
           "/replicated/legacy-intentions", "/replicated/config-entries?kind=service-defaults"),
    *reads(ENTRIES, "POST /v1/discovery-chain/web", "POST /legacy-discovery-chain/web", body=b"{}"),
    *reads(ENTRIES, "/resolved-config/web", body=b'["","",[["db",""]],false]'),
    *reads(tables("config-entries", "connect-ca"), "/v1/internal/connect/decisions?name=web"),
]
ACCESS = [
    *reads(tables("acl-policies"), "/v1/acl/policies", f"/v1/acl/policy/{ID}", "/v1/acl/policy/name/one",
           f"/replicated/policies?ids={ID}"),
    *reads(ROLE_ROWS, "/v1/acl/roles", f"/v1/acl/role/{ID}", "/v1/acl/role/name/one", f"/replicated/roles?ids={ID}"),
    *reads(TOKEN_ROWS, "/v1/acl/tokens", f"/v1/acl/tokens?policy={ID}", f"/v1/acl/token/{ID}",
           f"/v1/acl/token/{ID}?expanded", f"/replicated/tokens?ids={ID}", f"/resolved/token/{SECRETS[ID]}"),
    *reads(tables("acl-tokens"), "/replicated/tokens-of-one-kind", result=without_links),
    *reads(TOKEN_ROWS, "/v1/acl/token/self", f"/resolved/policies?ids={ID}", f"/resolved/roles?ids={ID}",
           token=SECRETS[ID]),
    *reads(tables("acl-auth-methods"), "/v1/acl/auth-methods", "/v1/acl/auth-method/method"),
    *reads(tables("acl-binding-rules"), "/v1/acl/binding-rules", f"/v1/acl/binding-rule/{ID}"),
]
AGENT = [
    *reads(tables("connect-ca"), "/v1/connect/ca/roots", "/v1/connect/ca/roots?pem=true", "/v1/agent/connect/ca/roots",
           "/v1/agent/connect/ca/leaf/web"),
    *reads(lambda api: api.events.named("web"), "/v1/event/list?name=web"),
    *reads(lambda api: api.local.state.services.get("web"), "/v1/agent/service/web"),
]
PEERINGS = reads(tables(), "/v1/peerings", "/from-peers", "/for-peers")
# fmt: on

ALL = [*KEYS, *SESSIONS, *CATALOG, *MESH, *CONFIG, *ACCESS, *AGENT, *PEERINGS]
