"""Random writes to all that a blocking query can show. They use few names, so that they meet."""

from collections.abc import Callable
from random import Random
from typing import Any

from pyconsul.model.acl import AuthMethod, BindingRule, Policy, Role, Token
from pyconsul.state import acl
from pyconsul.state.fsm.commands import AclDelete, AclSet, Command, CoordinateBatch, TombstoneReap
from pyconsul.state.store import Store

Write = tuple[str, str, Any] | Command[Any]
"""The method, target and body of a request; or a command, where no request chooses the ID or the moment."""

KEYS = ("a", "a/", "a/b/1", "a/b/2", "a/c", "z")
PREFIXES = ("", "a/", "a/b/")
NODES = ("n1", "n2")
SERVICES = ("web", "db")
IDS = tuple(f"{digit * 8}-0000-0000-0000-000000000000" for digit in "ab")
SECRETS = {id_: id_[:-1] + "1" for id_ in IDS}


def keys(random: Random, store: Store) -> Write:
    key, prefix, value = random.choice(KEYS), random.choice(PREFIXES), random.randrange(3)
    index = store.kv.index_of_key(key.encode())
    then = {"KV": {"Verb": random.choice(["set", "delete", "delete-cas", "get"]), "Key": key, "Index": index}}
    return random.choice([
        *[("PUT", f"/v1/kv/{key}", value)] * 8,
        ("DELETE", f"/v1/kv/{key}", None),
        ("DELETE", f"/v1/kv/{key}?cas={index}", None),
        ("DELETE", f"/v1/kv/{prefix}?recurse", None),
        ("DELETE", f"/v1/erase/{random.choice([key, 'a/?recurse'])}", None),
        ("PUT", f"/v1/undo/a/?recurse&to={store.state_index - 2}", None),
        ("PUT", "/v1/txn", [{"KV": {"Verb": "delete-tree", "Key": prefix}}, then]),
        TombstoneReap(store.kv.tombstones.oldest),
    ])  # fmt: skip


def sessions(random: Random, store: Store) -> Write:
    """Also the locks and prepared queries that end with a session."""
    session = random.choice(_ids(store.sessions.list()))
    query = random.choice(_ids(store.prepared_queries.list()))
    node = random.choice(NODES)
    checks = [check.check_id for check in store.catalog.checks_of_node(node)][:1]
    created = {"Node": node, "NodeChecks": checks, "Behavior": random.choice(["delete", "release"]), "LockDelay": "0s"}
    definition = {"Session": session, "Service": {"Service": random.choice(SERVICES)}}
    return random.choice([
        *[("PUT", "/v1/session/create", created)] * 2,
        ("PUT", f"/v1/session/destroy/{session}", None),
        *[("PUT", f"/v1/kv/{random.choice(KEYS)}?{verb}={session}", 0) for verb in ("acquire", "acquire", "release")],
        *[("POST", "/v1/query", definition)] * 2,
        (random.choice(["PUT", "DELETE"]), f"/v1/query/{query}", definition),
    ])  # fmt: skip


def _ids(records: list[Any]) -> list[str]:
    """By age, because servers draw IDs without the seed."""
    return [each.id for each in sorted(records, key=lambda each: each.create_index)] or [IDS[0]]


def catalog(random: Random, store: Store) -> Write:
    """A node's ID under another name renames it. A service's ID under another name replaces the instance."""
    pick = random.choice
    name, service_id, check_id = pick([*NODES * 4, "N1"]), pick(["web", "s2", "s3"]), pick(["c1", "c2"])
    node = {"Node": name, "ID": pick(["", "", *IDS]), "Address": "10.0.0.1", "NodeMeta": {"rack": pick("12")}}
    proxy = {"DestinationServiceName": pick(SERVICES), "Upstreams": [{"DestinationName": "db", "LocalBindPort": 1}]}
    service = {"ID": service_id, "Port": 1, "Address": "10.0.0.9", "Tags": [pick("xy")]} | pick([
        *({"Service": each} for each in (*SERVICES, "web", "WEB")),
        {"Service": pick(SERVICES), "Connect": {"Native": True}},
        {"Service": "proxy", "Kind": "connect-proxy", "Proxy": proxy},
        {"Service": "out", "Kind": "terminating-gateway"},
        {"Service": "in", "Kind": "ingress-gateway"},
    ])  # fmt: skip
    check = {"Node": name, "CheckID": check_id, "Name": "c", "Status": pick(["passing", "passing", "critical"])}
    same_node, own_check = node | {"SkipNodeUpdate": True}, check | {"ServiceID": service_id}
    parts = [{}, {"ServiceID": service_id}, {"CheckID": check_id}]
    deletes = [
        {"Node": {"Verb": "delete", "Node": {"Node": name}}},
        {"Service": {"Verb": "delete", "Node": name, "Service": {"ID": service_id}}},
        {"Check": {"Verb": "delete", "Check": check}},
    ]
    return pick([
        *[("PUT", "/v1/catalog/register", node)] * 2,
        *[("PUT", "/v1/catalog/register", same_node | {"Service": service})] * 2,
        *[("PUT", "/v1/catalog/register", same_node | {"Service": service, "Check": own_check})] * 3,
        ("PUT", "/v1/catalog/register", same_node | {"Check": pick([check, own_check])}),
        ("PUT", "/v1/catalog/deregister", {"Node": name} | pick(parts)),
        ("PUT", "/v1/txn", [pick(deletes)]),
        CoordinateBatch([(each, [random.random()] * 8, 1.0, 0.0, 0.0) for each in (name, "local")]),
    ])  # fmt: skip


def mesh(random: Random, store: Store) -> Write:
    pick = random.choice
    name, linked, protocol = pick(SERVICES), [{"Name": pick([*SERVICES, "*"])}], pick(["http", "http", "tcp"])
    entry: dict[str, Any] = pick([
        {"Kind": "service-defaults", "Name": name, "Protocol": protocol},
        {"Kind": "service-defaults", "Name": name, "Destination": {"Addresses": ["10.0.0.8"], "Port": 1}},
        {"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": protocol}},
        {"Kind": "service-intentions", "Name": name, "Sources": [{**linked[0], "Action": pick(["allow", "deny"])}]},
        {"Kind": "terminating-gateway", "Name": "out", "Services": linked},
        {"Kind": "ingress-gateway", "Name": "in", "Listeners": [{"Port": 1, "Protocol": protocol, "Services": linked}]},
    ])  # fmt: skip
    return pick([
        *[("PUT", "/v1/config", entry)] * 6,
        *[("DELETE", f"/v1/config/{entry['Kind']}/{entry['Name']}", None)] * 2,
        ("POST", "/v1/connect/intentions", {"SourceName": "db", "DestinationName": "web", "Action": "allow"}),
        ("DELETE", "/v1/connect/intentions/exact?source=db&destination=web", None),
    ])  # fmt: skip


def access(random: Random, store: Store) -> Write:
    id_, name, linked = random.choice(IDS), random.choice(["one", "two", "three"]), [random.choice(IDS)]
    token = Token(id_, SECRETS[id_], name, linked, [random.choice(IDS)], auth_method=random.choice(["", "method"]))
    record, table, key = random.choice([
        (Policy(id_, name), acl.POLICIES, id_),
        (Role(id_, name, policies=linked), acl.ROLES, id_),
        (token, acl.TOKENS, token.secret),
        (AuthMethod("method", "jwt", name), acl.AUTH_METHODS, "method"),
        (BindingRule(id_, "method", name), acl.BINDING_RULES, id_),
    ])  # fmt: skip
    return AclSet(record) if random.random() < 0.75 else AclDelete(table, [key])


def agent(random: Random, store: Store) -> Write:
    """What the agent holds by itself, and the CA that signs its certificates."""
    name = random.choice(SERVICES)
    key = {"PrivateKeyType": "ec", "PrivateKeyBits": random.choice([256, 384])}
    return random.choice([
        *[("PUT", "/v1/agent/service/register", {"Name": name, "Port": random.randrange(1, 3)})] * 2,
        ("PUT", f"/v1/agent/service/deregister/{name}", None),
        ("PUT", f"/v1/event/fire/{name}", None),
        ("PUT", "/v1/connect/ca/configuration", {"Provider": "consul", "Config": key}),
    ])  # fmt: skip


Writer = Callable[[Random, Store], Write]
