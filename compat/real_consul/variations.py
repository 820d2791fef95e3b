"""Seeded conversations that vary valid requests: fields are left out, renamed, or get odd values.

Each is a scenario as in recordings/FORMAT.md, without what is expected: a real Consul says that. ``${node}`` is the
server's name, ``${NS}`` the same as ``${ns}`` in capital letters.
"""

import copy
import json
import random
from collections.abc import Callable, Iterator, Sequence
from typing import Any
from urllib.parse import quote

from tests.kit.processes import MANAGEMENT

Json = Any
ODD: list[Json] = [None, "", 0, 1, -1, 1.5, "1", "10s", "true", True, False, [], {}, ["a"], "é ü", "A", " "]
NO_NULL = ODD[1:]
"""In lists, null makes Consul do things that it does not mean; some config entries with null even end its process."""
BY_MANAGEMENT: dict[str, Any] = {"headers": {"X-Consul-Token": MANAGEMENT}}


class Maker:
    """Makes the steps of one conversation."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.steps: list[dict[str, Any]] = []

    def ask(self, method: str, path: str, body: Json = None, text: str | None = None, **more: Any) -> None:
        if self.chance(0.05):
            path = path.replace("${ns}", "${NS}")
        given = {"json": body} if body is not None else {"body": text} if text is not None else {}
        self.steps.append({"method": method, "path": path, **given, **more})

    def some(self, *options: Any) -> Any:
        return self.random.choice(options)

    def word(self, words: str) -> str:
        return self.random.choice(words.split())

    def chance(self, share: float) -> bool:
        return self.random.random() < share

    def query(self, options: str, most: int = 2) -> str:
        """``?a=1&b``: some of the parameters. ``options``: "a=1 a=2 b", with ``+`` for a space."""
        chosen = self.random.sample(options.split(), self.random.randint(0, most))
        pairs = [one.partition("=") for one in chosen]
        parts = [name + equals + quote(value.replace("+", " "), safe="${}") for name, equals, value in pairs]
        return "?" + "&".join(parts) if parts else ""

    def vary(self, body: Json, most: int = 2, odd: Sequence[Json] = ODD) -> Json:
        """A copy with up to so many oddities."""
        body = copy.deepcopy(body)
        for _ in range(self.random.randint(0, most)):
            if places := list(places_in(body)):
                self.spoil(*self.random.choice(places), odd)
        return body

    def spoil(self, holder: Any, key: Any, odd: Sequence[Json]) -> None:
        kind = self.random.random()
        if kind < 0.25:
            del holder[key]
        elif kind < 0.4 and "${ns}" in str(holder[key]):
            holder[key] = json.loads(json.dumps(holder[key]).replace("${ns}", "${NS}"))
        elif kind < 0.5 and isinstance(holder, dict):
            holder[self.some(key.lower(), key.upper(), key + "x")] = holder.pop(key)
        else:
            holder[key] = copy.deepcopy(self.random.choice(odd if isinstance(holder, dict) else NO_NULL))


def places_in(value: Json) -> Iterator[tuple[Any, Any]]:
    """All (container, key) within a JSON value."""
    for key in value if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ():
        yield value, key
        yield from places_in(value[key])


def without(body: dict[str, Json], *names: str) -> dict[str, Json]:
    return {name: value for name, value in body.items() if name not in names}


# ---- keys, transactions, sessions


def two_sessions(m: Maker) -> None:
    for name in ("s1", "s2"):
        m.ask("PUT", "/v1/session/create", {"Name": "${ns}", "LockDelay": "0s"}, capture={name: "body.ID"})
    m.ask("PUT", "/v1/kv/${ns}/a", text="1")
    m.ask("GET", "/v1/kv/${ns}/a", id="c")


def keys(m: Maker) -> None:
    names = "a A b a/ a/b a/b/c %C3%A9 a%20b a%2Fb a//b /a a%3Fb a+b a.b %E2%98%83 a:b"
    reads = """recurse recurse=false keys separator=/ separator=b separator= raw raw=0 stale consistent max_stale=10s
        max_stale=x dc=dc1"""
    writes = """flags=7 flags=-1 flags=18446744073709551615 flags=18446744073709551616 flags=x flags= cas=0 cas=1 cas=x
        cas= cas=${c.index} acquire=${s1} acquire=${s2} acquire= acquire=x release=${s1} release=${s2} release="""
    two_sessions(m)
    for _ in range(40):
        key = "/v1/kv/${ns}/" + m.some("", "a", m.word(names))
        match m.random.randrange(12):
            case 0 | 1 | 2 | 3 | 4:
                m.ask("PUT", key + m.query(writes), text=m.some("", "1", "null", "é", "{}"))
            case 5:
                m.ask("DELETE", key + m.query("recurse recurse= cas=0 cas=1 cas=x cas=${c.index}", 1))
            case 6 if m.chance(0.5):
                m.ask("PUT", "/v1/session/destroy/" + m.word("${s1} ${s2}"))
            case _:
                m.ask("GET", key + m.query(reads, 3), id="c")


def transactions(m: Maker) -> None:
    two_sessions(m)
    for _ in range(25):
        operations = [m.some(key_operation, key_operation, node_operation)(m) for _ in range(m.random.randint(1, 3))]
        m.ask("PUT", "/v1/txn", m.vary(operations, 1))
        m.ask("GET", "/v1/kv/${ns}/?recurse", id="c")


def key_operation(m: Maker) -> Json:
    verbs = "set cas lock unlock get get-tree check-index check-session check-not-exists delete delete-tree delete-cas"
    made = {"Verb": m.word(f"{verbs} SET x"), "Key": "${ns}/" + m.some("a", "a/b", "b", "", "é")}
    held = {"Flags": 3, "Session": m.some("${s1}", "${s2}", ""), "Index": m.some(0, 1)}
    return {"KV": made | {"Value": m.some("MQ==", "", "!", None)} | (held if m.chance(0.5) else {})}


def node_operation(m: Maker) -> Json:
    verb, node = m.word("set cas get delete delete-cas"), "${ns}-" + m.word("x y")
    service = {"ID": "web", "Service": "${ns}-web", "Port": 80, "Tags": ["a"]}
    check = {"Node": node, "CheckID": "c", "Name": "c", "Status": "passing", "ServiceID": m.some("", "web")}
    return m.some(
        {"Node": {"Verb": verb, "Node": {"Node": node, "Address": "10.0.0.1", "Meta": {"a": "b"}}}},
        {"Service": {"Verb": verb, "Node": node, "Service": service}},
        {"Check": {"Verb": "set" if verb == "cas" else verb, "Check": check}},  # Consul loses errors of cas
    )


def sessions(m: Maker) -> None:
    whole = {"Name": "${ns}", "LockDelay": "1s", "Behavior": "release", "TTL": "3600s", "NodeChecks": ["serfHealth"]}
    for _ in range(10):
        m.ask("PUT", "/v1/session/create" + m.query("dc=dc1 dc=dc9", 1), m.vary(whole), capture={"last": "body.ID"})
        m.ask("GET", "/v1/session/" + m.word("info/${last} list node/${node} info/x info/ node/ node/none"))
        m.ask("PUT", "/v1/session/" + m.word("renew/${last} destroy/${last} renew/x destroy/ renew/"))


# ---- catalog and the agent's own services

FILTERS = """filter=Node==x filter=ServiceTags+contains+a filter=ServiceTags+is+empty filter=Node== filter=Meta.a==b
    filter=Service.Port==80 filter=ServicePort==80 filter=Checks+is+empty filter=Nope==1 filter=ServiceMeta.v!=1 filter=
    filter=Node+matches+x filter=Service.Service==web filter=Service.ID==web+or+Checks.Status==passing
    filter=not+Status==passing filter=ID==${ns}-1 filter=Service==${ns} filter=Tags+contains+a"""
SERVICE = {
    "ID": "web", "Service": "${ns}-web", "Tags": ["a", "b"], "Address": "10.0.0.2", "Meta": {"v": "1"}, "Port": 80,
    "Weights": {"Passing": 3, "Warning": 1}, "EnableTagOverride": False,
}  # fmt: skip
NODE = {
    "Node": "${ns}-x",
    "Address": "10.0.0.1",
    "TaggedAddresses": {"lan": "10.0.0.1", "wan": "1.2.3.4"},
    "NodeMeta": {"a": "b"},
    "Service": SERVICE,
    "Check": {"CheckID": "c1", "Name": "check", "Status": "passing", "ServiceID": "web", "Notes": "n", "Output": "o"},
}


def catalog(m: Maker) -> None:
    reads = FILTERS + " tag=a tag=A tag= passing passing=0 passing=x near=${node} near=none node-meta=a:b stale wait=x"
    places = """catalog/services catalog/nodes catalog/service/${ns}-web catalog/node/${ns}-x catalog/datacenters
        catalog/node-services/${ns}-x health/service/${ns}-web health/checks/${ns}-web health/state/any
        health/state/passing health/state/x health/connect/${ns}-web catalog/connect/${ns}-web catalog/service/
        health/node/ health/service/ catalog/node/"""
    for _ in range(30):
        match m.random.randrange(10):
            case 0 | 1 | 2 | 3:
                whole = NODE if m.chance(0.7) else {**without(NODE, "Check"), "Checks": [NODE["Check"]]}
                m.ask("PUT", "/v1/catalog/register", m.vary({**whole, "SkipNodeUpdate": m.chance(0.2)}))
            case 4:
                gone = {"Node": "${ns}-x", **m.some({}, {"ServiceID": "web"}, {"CheckID": "c1"})}
                m.ask("PUT", "/v1/catalog/deregister", m.vary(gone, 1))
        place, asked = m.word(places), m.query(reads)
        if place != "catalog/services" or "filter=" not in asked:  # Consul 1.12 ignores a filter there.
            m.ask("GET", f"/v1/{place}{asked}")


TTL = {"TTL": "3600s", "Status": "passing", "Name": "alive", "Notes": "n", "DeregisterCriticalServiceAfter": "90m"}
KINDS: list[dict[str, Json]] = [
    {"TTL": "3600s", "SuccessBeforePassing": 2},
    {"HTTP": "http://127.0.0.1:1/", "Interval": "3600s", "Method": "POST", "Header": {"a": ["b"]}, "Timeout": "1s"},
    {"TCP": "127.0.0.1:1", "Interval": "3600s"},
    {"GRPC": "127.0.0.1:1", "Interval": "3600s", "GRPCUseTLS": True},
]


def agent(m: Maker) -> None:
    own = {"ID": "${ns}-1", "Name": "${ns}", **without(SERVICE, "ID", "Service"), "Check": TTL}
    places = """services checks service/${ns}-1 service/none health/service/id/${ns}-1 health/service/name/${ns}
        health/service/name/none health/service/id/none"""
    changes = """check/pass/${ns}-c?note=x check/fail/service:${ns}-1 check/warn/${ns}-c check/deregister/${ns}-c
        check/pass/none check/pass/ service/deregister/${ns}-1 service/deregister/none service/deregister/"""
    for _ in range(25):
        match m.random.randrange(10):
            case 0 | 1 | 2 | 3:
                replaced = m.query("replace-existing-checks=true replace-existing-checks replace-existing-checks=0", 1)
                m.ask("PUT", f"/v1/agent/service/register{replaced}", m.vary(own))
            case 4 | 5:
                check = {"ID": "${ns}-c", "Name": "c", "Notes": "n", "ServiceID": "${ns}-1", "Status": "warning"}
                m.ask("PUT", "/v1/agent/check/register", {**m.vary(check), **m.random.choice(KINDS)})
            case 6 | 7:
                m.ask("PUT", f"/v1/agent/{m.word(changes)}")
            case 8:
                asked = m.query("enable=true enable=true enable=false enable=x enable reason=r reason=é")
                m.ask("PUT", f"/v1/agent/service/maintenance/{m.word('${ns}-1 none')}{asked}")
        m.ask("GET", f"/v1/agent/{m.word(places)}{m.query(FILTERS + ' format=text format=json format=x', 1)}")


def queries(m: Maker) -> None:
    service = {"Service": "${ns}-web", "Failover": {"NearestN": 0}, "OnlyPassing": True, "Tags": ["a", "!c"]}
    whole = {"Name": "${ns}-q", "Service": service | {"NodeMeta": {"a": "b"}}, "DNS": {"TTL": "10s"}}
    template = {"Type": "name_prefix_match", "Regexp": "^${ns}-(.*)$", "RemoveEmptyTags": False}
    places = "/${q} /${ns}-q /x /${q}/execute /${ns}-q/execute /${ns}-first/execute /${ns}-q/explain /none/execute"
    m.ask("PUT", "/v1/catalog/register", NODE)
    m.ask("POST", "/v1/query", {"Name": "${ns}-first", "Service": {"Service": "${ns}-web"}}, capture={"q": "body.ID"})
    for _ in range(20):
        method, place = m.some(("POST", ""), ("PUT", "/${q}"), ("PUT", "/x"))
        m.ask(method, "/v1/query" + place, m.vary(whole | ({"Template": template} if m.chance(0.2) else {})))
        m.ask(
            "GET",
            "/v1/query" + m.some("", m.word(places)) + m.query("limit=1 limit=0 limit=x limit=-1 near=${node}", 1),
        )


def events(m: Maker) -> None:
    for _ in range(15):
        asked = m.query("node=${node} node=x node=( service=${ns} service=[ tag=a dc=dc1 dc=dc9")
        m.ask("PUT", "/v1/event/fire/" + m.some("", m.word("${ns} _${ns} ${ns}/a")) + asked, text=m.some("", "1", "é"))
        m.ask("GET", "/v1/event/list" + m.query("name=${ns} name=none node=x", 1))


# ---- access control


def access(m: Maker) -> None:
    links: dict[str, Json] = {"Policies": [{"Name": "${ns}-first"}], "ServiceIdentities": [{"ServiceName": "web"}]}
    links |= {"NodeIdentities": [{"NodeName": "n", "Datacenter": "dc1"}], "Description": "d"}
    policy = {"Name": "${ns}-p", "Description": "d", "Rules": 'key "a" { policy = "read" }', "Datacenters": ["dc1"]}
    token = {**links, "Roles": [{"Name": "${ns}-first"}], "Local": False, "ExpirationTTL": "2h"}
    wholes = {"policy": policy, "role": {"Name": "${ns}-r", **links}, "token": token}
    for kind in ("policy", "role"):
        got = {f"first-{kind}": "body.ID"}
        m.ask("PUT", f"/v1/acl/{kind}", {"Name": "${ns}-first"}, capture=got, **BY_MANAGEMENT)
    got = {"first-token": "body.AccessorID", "secret": "body.SecretID"}
    m.ask("PUT", "/v1/acl/token", {}, capture=got, **BY_MANAGEMENT)
    for _ in range(25):
        kind = m.word("policy role token")
        by = m.some(BY_MANAGEMENT, BY_MANAGEMENT, BY_MANAGEMENT, {}, {"headers": {"Authorization": "Bearer ${secret}"}})
        m.ask("PUT", f"/v1/acl/{kind}{m.some('', '', f'/${{first-{kind}}}', '/x')}", m.vary(wholes[kind]), **by)
        reads = f"{kind}/${{first-{kind}}} {kind}/x {kind}/name/${{ns}}-first {kind}/"
        m.ask("GET", f"/v1/acl/{m.word(reads + ' token/self tokens?role=${first-role}')}", **by)


def rules(m: Maker) -> str:
    """Of a policy: some kinds of resources with some access."""
    lines = []
    for kind in ("key", "service", "node", "session", "event", "query", "agent"):
        exactly = f'"{m.word("${ns}-x ${ns}/a ${node} ${ns}-web")}"'
        resource = m.some(exactly, f'_prefix "{m.some("", "${ns}", "${node}")}"')
        lines.append(f'{kind}{resource} {{ policy = "{m.word("read write deny")}" }}')
    return "\n".join([*lines, *(f'{kind} = "{m.word("read write deny")}"' for kind in ("operator", "acl", "mesh"))])


def limited(m: Maker) -> None:
    """One of the other conversations, with tokens that may do only some things."""
    for n in range(3):
        m.ask("PUT", "/v1/acl/policy", {"Name": f"${{ns}}-{n}", "Rules": rules(m)}, **BY_MANAGEMENT)
        token = {"Policies": [{"Name": f"${{ns}}-{n}"}]}
        m.ask("PUT", "/v1/acl/token", token, capture={f"secret{n}": "body.SecretID"}, **BY_MANAGEMENT)
    other = Maker(m.random.randrange(1 << 30))
    m.random.choice(PLAIN)(other)
    for step in other.steps:
        needed = "capture" in step and "last" not in step["capture"]
        secret = MANAGEMENT if needed else m.some(MANAGEMENT, "${secret0}", "${secret1}", "${secret2}", "")
        m.steps.append({**step, "headers": {"X-Consul-Token": secret}})


# ---- config entries and intentions


def config_entries(m: Maker) -> None:
    defaults = {"Kind": "service-defaults", "Name": "${ns}", "Protocol": "http", "Meta": {"a": "b"}}
    subsets = {"DefaultSubset": "v", "Subsets": {"v": {"OnlyPassing": True}}}
    resolver = {"Kind": "service-resolver", "Name": "${ns}", **subsets}
    allowed = {"Kind": "service-intentions", "Name": "${ns}", "Sources": [{"Name": "web", "Action": "allow"}]}
    for _ in range(25):
        entry = m.some(defaults, resolver, allowed)
        m.ask("PUT", "/v1/config" + m.query("cas=0 cas=1 cas=x", 1), m.vary(entry, 1, NO_NULL))
        m.ask(m.word("GET GET GET DELETE"), f"/v1/config/{entry['Kind']}{m.some('', '/${ns}', '/${ns}', '/none')}")


def intentions(m: Maker) -> None:
    for _ in range(15):
        pair = f"?source={m.word('web api *')}&destination={m.word('${ns} *')}"
        intention = {"Action": m.word("allow deny"), "Description": "d"}
        m.ask("PUT", "/v1/connect/intentions/exact" + pair, m.vary(intention, 1))
        match = m.word("/match?by=destination&name=${ns} /match?by=source&name=web")
        m.ask("GET", "/v1/connect/intentions" + m.some("", match, "/check" + pair, "/exact" + pair))


PLAIN = (keys, transactions, sessions, catalog, agent, queries, events, config_entries)
THEMES: dict[str, Callable[[Maker], None]] = {made.__name__: made for made in (*PLAIN, access, limited, intentions)}


IGNORED = {
    "": ["Hash", "ContentHash", "LTime", "ServiceTags", "LockDelay"],
    "intentions": ["CreateIndex", "ModifyIndex"],
}
"""Fields that depend on random IDs and on what was done before; by theme those in which Consul is not consistent."""
MOVING = ["X-Consul-Index", "X-Consul-Knownleader"]
"""Compared for keys only: elsewhere, Consul also moves indexes when the answer stays the same."""


def conversation(theme: str, seed: int) -> dict[str, Any]:
    maker = Maker(seed)
    THEMES[theme](maker)
    return {
        "name": f"{theme} {seed}",
        "steps": maker.steps,
        "unordered": ["body", "Checks", "${ns}-web", "${NS}-web"],
        "ignore": IGNORED[""] + IGNORED.get(theme, []) + (MOVING if theme != "keys" else []),
        "blur": ["(?<=cas=)[0-9]+"],
    }
