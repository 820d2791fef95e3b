"""The tokens and the data with which rights are compared.

Names begin with who may read them: ``open-`` everybody, ``team-`` the narrow tokens, ``secret-`` only the broad ones.
"""

import re
from functools import partial

from compat.real_consul.federation import ASKING, DATACENTERS, PRIMARY, REPLICATING, Federation
from pyconsul.acl.resolver import ANONYMOUS_ID
from tests.kit.processes import MANAGEMENT, AgentProcess, call_api, wait_for

AREAS = "open", "team", "secret"
SEEDED = re.compile(r'(?:open|team|secret)-[a-z]+(?:-dc\d)?|\b10\.\d\.\d\.\d\b|5ec2e700-[-0-9]{27}|(?<="Name":")host')
"""Names, addresses and secrets of the data, and members. What requests write has a digit behind the area."""


def rules(prefix: str, policy: str, *resources: str) -> str:
    return "".join(f'{resource}_prefix "{prefix}" {{ policy = "{policy}" }}\n' for resource in resources)


NAMED = "key", "node", "service", "session", "query", "event"
TEAM_RULES = rules("team-", "write", *NAMED)
POLICIES = {
    "open-policy": {"Rules": rules("open-", "read", *NAMED)},
    "team-policy": {"Rules": TEAM_RULES},
    "team-limited": {"Rules": TEAM_RULES, "Datacenters": [ASKING]},
    "secret-reader": {
        "Rules": rules("", "read", *NAMED, "agent") + 'acl = "read"\noperator = "read"\nkeyring = "read"\n'
    },
    "secret-operator": {"Rules": rules("", "write", "agent") + 'operator = "write"\nkeyring = "write"\n'},
    "secret-denied": {"Rules": rules("", "write", *NAMED) + rules("secret-", "deny", *NAMED)},
}


def with_policy(name: str) -> dict:
    return {"Policies": [{"Name": name}]}


TEAM, ALL = with_policy("team-policy"), with_policy("global-management")
TOKENS = {
    "global management": (PRIMARY, ALL),
    "global narrow": (PRIMARY, TEAM),
    "reads everything": (PRIMARY, with_policy("secret-reader")),
    "operator": (PRIMARY, with_policy("secret-operator")),
    "all but a denied prefix": (PRIMARY, with_policy("secret-denied")),
    "local narrow of the primary": (PRIMARY, {**TEAM, "Local": True}),
    "local management of the primary": (PRIMARY, {**ALL, "Local": True}),
    "local narrow of a secondary": (REPLICATING, {**TEAM, "Local": True}),
    "local management of a secondary": (REPLICATING, {**ALL, "Local": True}),
    "service identity": (PRIMARY, {"ServiceIdentities": [{"ServiceName": "team-web"}]}),
    "service identity in dc3": (PRIMARY, {"ServiceIdentities": [{"ServiceName": "team-web", "Datacenters": ["dc3"]}]}),
    "node identity in dc2": (PRIMARY, {"NodeIdentities": [{"NodeName": "team-node", "Datacenter": "dc2"}]}),
    "role": (PRIMARY, {"Roles": [{"Name": "team-role"}]}),
    "policy in dc2": (PRIMARY, with_policy("team-limited")),
    "revoked": (PRIMARY, ALL),
    "expired": (PRIMARY, {**ALL, "ExpirationTTL": "1m"}),  # the shortest there is
}
"""By kind: the datacenter in which it is made, and its fields."""

SECRETS = {kind: f"5ec2e700-0000-0000-0000-{number:012}" for number, kind in enumerate([*TOKENS, "unknown"])}
SECRETS["anonymous"] = ""


def accessor(kind: str) -> str:
    return SECRETS[kind].replace("5ec2e700", "acce5500")


def put(agent: AgentProcess, path: str, body: object = None, method: str = "PUT"):
    """Repeated while a server that has just started refuses it."""
    return wait_for(f"{agent.name} takes {path}", lambda: [call_api(agent, method, path, body)])[0]


def seed(federation: Federation) -> dict[str, dict[str, str]]:
    """Returns the IDs that the servers have chosen, by datacenter."""
    primary = federation.server(PRIMARY)
    shared = seed_rights(federation)
    shared["trust_domain"] = wait_for(
        "the CA is ready", lambda: call_api(primary, "GET", "/v1/connect/ca/roots")["TrustDomain"]
    )
    seed_entries(primary)
    for agent in federation.agents.values():
        for area in AREAS:
            check = {"CheckID": f"{area}-probe", "Name": f"{area}-probe", "TTL": "24h", "Status": "passing"}
            put(agent, "/v1/agent/service/register", {"Name": f"{area}-local", "Port": 80, "Check": check})
    return {dc: shared | seed_datacenter(federation.server(dc), dc) for dc in DATACENTERS}


def seed_rights(federation: Federation) -> dict[str, str]:
    primary = federation.server(PRIMARY)
    for name, fields in POLICIES.items():
        put(primary, "/v1/acl/policy", {"Name": name, **fields})
    put(primary, "/v1/acl/role", {"Name": "team-role", **TEAM})
    put(primary, f"/v1/acl/token/{ANONYMOUS_ID}", with_policy("open-policy"))
    for kind, (dc, fields) in TOKENS.items():
        put(federation.server(dc), "/v1/acl/token", {"AccessorID": accessor(kind), "SecretID": SECRETS[kind], **fields})
    for agent in federation.agents.values():  # it has been in every cache
        wait_for(
            f"{agent.name} takes a token", partial(call_api, agent, "GET", "/v1/agent/self", None, SECRETS["revoked"])
        )
    call_api(primary, "DELETE", f"/v1/acl/token/{accessor('revoked')}")
    return {
        "policy": put(primary, "/v1/acl/policy", {"Name": "team-0"})["ID"],
        "role": put(primary, "/v1/acl/role", {"Name": "team-0"})["ID"],
    }


def seed_entries(primary: AgentProcess) -> None:
    for area in AREAS:
        web, meta = f"{area}-web", {"note": f"{area}-entry"}
        put(primary, "/v1/config", {"Kind": "service-defaults", "Name": web, "Meta": meta})
        failover = {"*": {"Service": f"{area}-spare"}}
        put(primary, "/v1/config", {"Kind": "service-resolver", "Name": web, "Failover": failover})
        sources = [{"Name": f"{each}-web", "Action": "allow", "Description": f"{area}-intention"} for each in AREAS]
        put(primary, "/v1/config", {"Kind": "service-intentions", "Name": f"{area}-db", "Sources": sources})
    put(primary, "/v1/config", {"Kind": "proxy-defaults", "Name": "global", "Meta": {"note": "open-defaults"}})
    services = [{"Name": f"{area}-db"} for area in AREAS]
    put(primary, "/v1/config", {"Kind": "terminating-gateway", "Name": "team-gateway", "Services": services})
    # Of all intentions of a gateway, Consul shows only the first: it tells them apart by IDs, which they do not have.
    put(
        primary,
        "/v1/config",
        {"Kind": "terminating-gateway", "Name": "team-exit", "Services": [{"Name": "secret-far"}]},
    )
    put(primary, "/v1/connect/intentions/exact?source=secret-web&destination=secret-far", {"Action": "allow"})


COORDINATE = {"Vec": [0.001] * 8, "Error": 1.5, "Adjustment": 0, "Height": 0.00001}


def seed_datacenter(server: AgentProcess, dc: str) -> dict[str, str]:
    """Each node has the services of all areas, so the right to the node and that to the service count separately."""
    ids = {}
    for number, area in enumerate(AREAS):
        node = {"Node": f"{area}-node", "Address": f"10.{dc[-1]}.{number}.1", "NodeMeta": {"note": f"{area}-meta-{dc}"}}
        put(server, "/v1/catalog/register", {**node, "Check": {"Name": f"{area}-disk", "Status": "passing"}})
        for each in AREAS:
            upstreams = [{"DestinationName": f"{to}-db", "LocalBindPort": 90 + at} for at, to in enumerate(AREAS)]
            proxy = {"DestinationServiceName": f"{each}-web", "Upstreams": upstreams}
            for service in (
                {"Service": f"{each}-web", "Tags": [dc, f"{each}-tag-{dc}"]},
                {"Service": f"{each}-db", "Connect": {"Native": True}},
                {"Service": f"{each}-proxy", "Kind": "connect-proxy", "Proxy": proxy},
            ):
                name = service["Service"]
                check = {"CheckID": name, "Name": f"{each}-check", "ServiceID": name, "Status": "passing"}
                put(server, "/v1/catalog/register", {**node, "Service": {**service, "Port": 80}, "Check": check})
        put(server, "/v1/coordinate/update", {"Node": node["Node"], "Coord": COORDINATE})
        put(server, f"/v1/kv/{area}-key", f"{area}-value-{dc}")
        put(server, f"/v1/kv/{area}-folder/{area}-leaf-{dc}", 1)
        put(server, f"/v1/event/fire/{area}-event")
        session = {"Node": node["Node"], "Name": f"{area}-session-{dc}", "NodeChecks": []}
        ids[f"{area}_session"] = put(server, "/v1/session/create", session)["ID"]
        query = {"Name": f"{area}-query", "Service": {"Service": f"{area}-web"}}
        ids[f"{area}_query"] = put(server, "/v1/query", query, "POST")["ID"]
    # A query may have a token of its own. That of team-lent holds only in the primary.
    others = [each for each in DATACENTERS[::-1] if each != dc]
    remote = {"Tags": [f"!{dc}"], "Failover": {"Datacenters": others}}
    for query in (
        {"Name": "team-failover", "Service": {"Service": "team-web", **remote}},
        {"Name": "open-failover", "Service": {"Service": "open-web", **remote}},
        {"Name": "team-captured", "Service": {"Service": "secret-web"}, "Token": SECRETS["reads everything"]},
        {
            "Name": "team-lent",
            "Service": {"Service": "team-web", **remote},
            "Token": SECRETS["local narrow of the primary"],
        },
    ):
        put(server, "/v1/query", query, "POST")
    ids["query"] = put(server, "/v1/query", {"Name": "team-0", "Service": {"Service": "team-0"}}, "POST")["ID"]
    return ids


def wait_until_settled(federation: Federation) -> None:
    """All that travels by replication, gossip, anti-entropy or expiry has arrived."""

    def shows(agent: AgentProcess, path: str, names: set[str], secret: str = MANAGEMENT) -> None:
        def probe() -> bool:
            body = agent.request("GET", path, token=secret).body.decode()
            missing = [name for name in names if name not in body]
            assert not missing, body[:500]
            return True

        wait_for(f"{agent.name} shows {sorted(names)} in {path}", probe, 180)

    for (_, dc), agent in federation.agents.items():
        server = federation.server(dc)
        shows(server, f"/v1/health/node/{agent.name}", {"serfHealth", *(f"{area}-probe" for area in AREAS)})
        shows(server, "/v1/coordinate/nodes", {f"{area}-node" for area in AREAS})
        shows(agent, "/v1/event/list", {f"{area}-event" for area in AREAS})
        shows(agent, "/v1/agent/members", {other.name for (_, at), other in federation.agents.items() if at == dc})
        shows(agent, "/v1/acl/policies", {*POLICIES, "team-0"})
        shows(agent, "/v1/acl/roles", {"team-role", "team-0"})
        for kind in ("service-defaults", "service-resolver"):
            shows(agent, f"/v1/config/{kind}", {f"{area}-web" for area in AREAS})
        shows(agent, "/v1/config/service-intentions", {"secret-far", *(f"{area}-db" for area in AREAS)})
        shows(agent, "/v1/config/proxy-defaults", {"open-defaults"})
        shows(agent, "/v1/config/terminating-gateway", {"team-gateway", "team-exit"})
        shows(agent, "/v1/agent/connect/ca/leaf/settled", {"BEGIN CERTIFICATE"})
        shows(agent, "/v1/agent/services", {"open-local"}, "anonymous")
        for kind in ("revoked", "expired"):
            shows(agent, "/v1/agent/self", {"ACL not found"}, SECRETS[kind])
