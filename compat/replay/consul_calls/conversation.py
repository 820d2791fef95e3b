"""A conversation that a client agent of Consul could have with its server, and how to compare two of them.

    python -m compat.replay.consul_calls.conversation 10.0.0.1 > compat/replay/consul_calls/consul.jsonl

has it with the server at this address, which must be new and have access control off, and prints the answers.
"""

import asyncio
import json
import re
import sys
from base64 import b64encode
from collections.abc import Iterator
from ctypes import c_float
from typing import Any

from tests.support.consul_client import CallError, ConsulClient, pack, unpack

NODE = {
    "Datacenter": "dc1",
    "Node": "n1",
    "Address": "10.0.0.1",
    "NodeMeta": {"rack": "a"},
    "TaggedAddresses": {"lan": "10.0.0.1"},
}
WEB = {
    "ID": "web1",
    "Service": "web",
    "Tags": ["v1"],
    "Port": 80,
    "Meta": {"k": "v"},
    "Weights": {"Passing": 2, "Warning": 1},
    "TaggedAddresses": {"lan": {"Address": "10.0.0.1", "Port": 80}},
}
PROXY = {
    "Kind": "connect-proxy",
    "ID": "web1-proxy",
    "Service": "web-proxy",
    "Port": 81,
    "Proxy": {
        "DestinationServiceName": "web",
        "Config": {"a": 1},
        "Upstreams": [{"DestinationName": "db", "LocalBindPort": 9, "DestinationType": "service"}],
    },
}
CHECKS = [
    {"CheckID": "alive", "Name": "alive", "Status": "passing", "Node": "n1"},
    {
        "CheckID": "web",
        "Name": "web",
        "Status": "critical",
        "ServiceID": "web1",
        "Node": "n1",
        "Definition": {"HTTP": "http://10.0.0.1", "Interval": 5_000_000_000, "Timeout": 1_000_000_000},
    },
]


def entry(key: str, value: str = "", **more: Any) -> dict[str, Any]:
    return {"Key": key, "Value": value, **more}


def change(operation: str, *given: Any, **more: Any) -> tuple[str, Any]:
    return "KVS.Apply", {"Op": operation, "DirEnt": entry(*given, **more)}


def transaction(*operations: tuple[str, dict[str, Any]]) -> dict[str, Any]:
    return {"Ops": [{"KV": {"Verb": verb, "DirEnt": entry(**fields)}} for verb, fields in operations]}


def config(kind: str, name: str, **fields: Any) -> tuple[str, Any]:
    return "ConfigEntry.Apply", {"Kind": kind, "Op": "upsert", "Entry": {"Kind": kind, "Name": name, **fields}}


def on_mesh(id_: str, name: str, **more: Any) -> tuple[str, Any]:
    service = {"ID": id_, "Service": name, "Port": 80, "Weights": {"Passing": 1, "Warning": 1}, **more}
    return "Catalog.Register", {"Datacenter": "dc1", "Node": "n4", "Address": "10.0.0.4", "Service": service}


SIDECAR = {
    "DestinationServiceName": "shop",
    "DestinationServiceID": "shop1",
    "Upstreams": [{"DestinationType": "service", "DestinationName": "db", "LocalBindPort": 9}],
}
OF_UPSTREAMS = {
    "Defaults": {"ConnectTimeoutMs": 8},
    "Overrides": [{"Name": "db", "Limits": {"MaxConnections": 3}, "PassiveHealthCheck": {"Interval": 2_000_000_000}}],
}
SOURCE = {"Name": "shop", "Action": "allow", "Type": "consul", "Precedence": 9}

SESSION = "$session"
"""The result of the last call that made one."""

STEPS: list[tuple[str, Any]] = [
    ("Status.Ping", {}),
    ("Catalog.ListDatacenters", {}),
    ("Catalog.Register", {**NODE, "Service": WEB, "Checks": CHECKS}),
    ("Catalog.Register", {**NODE, "Service": PROXY, "SkipNodeUpdate": True}),
    ("Catalog.Register", {"Datacenter": "dc1", "Node": "n2", "Address": "10.0.0.2"}),
    ("Catalog.Register", {"Node": "n3"}),
    ("Catalog.ListNodes", {"NodeMetaFilters": {"rack": "a"}}),
    ("Catalog.ListNodes", {"Filter": "Node == n2"}),
    ("Catalog.ListNodes", {"Filter": "Bogus == 1"}),
    ("Catalog.ListNodes", {"Datacenter": "elsewhere"}),
    ("Catalog.ListServices", {}),
    ("Catalog.ServiceNodes", {"ServiceName": "web"}),
    ("Catalog.ServiceNodes", {"ServiceName": "web", "ServiceTags": ["v2"], "TagFilter": True}),
    ("Catalog.ServiceNodes", {"ServiceName": "web", "Connect": True}),
    ("Catalog.NodeServices", {"Node": "n1"}),
    ("Catalog.NodeServices", {"Node": "nobody"}),
    ("Catalog.NodeServiceList", {"Node": "n1"}),
    ("Catalog.NodeServiceList", {"Node": "nobody"}),
    ("Health.ServiceNodes", {"ServiceName": "web"}),
    ("Health.ServiceNodes", {"ServiceName": "web", "Connect": True}),
    ("Health.ServiceNodes", {"ServiceName": "nothing"}),
    ("Health.ServiceChecks", {"ServiceName": "web"}),
    ("Health.NodeChecks", {"Node": "n1"}),
    ("Health.ChecksInState", {"State": "critical"}),
    ("Coordinate.Node", {"Node": "n1"}),
    change("set", "a/1", "one", Flags=7),
    change("set", "a/2", "\udcff\x00"),
    change("set", "b//c", ""),
    change("cas", "a/1", "no", ModifyIndex=1),
    change("cas", "a/3", "new", ModifyIndex=0),
    ("KVS.Get", {"Key": "a/1"}),
    ("KVS.Get", {"Key": "a/2"}),
    ("KVS.Get", {"Key": "b//c"}),
    ("KVS.Get", {"Key": "nothing"}),
    ("KVS.List", {"Key": "a/"}),
    ("KVS.List", {"Key": "nothing"}),
    ("KVS.ListKeys", {"Prefix": "", "Seperator": "/"}),
    ("KVS.ListKeys", {"Prefix": "nothing", "Seperator": ""}),
    change("delete", "a/3"),
    change("delete-tree", "b/"),
    ("Session.Apply", {"Op": "create", "Session": {"Node": "n1", "Name": "s", "TTL": "30s", "LockDelay": 0}}),
    change("lock", "lock", "held", Session=SESSION),
    change("lock", "lock", "held", Session="00000000-0000-0000-0000-000000000001"),
    ("KVS.Get", {"Key": "lock"}),
    ("Session.Get", {"SessionID": SESSION}),
    ("Session.List", {}),
    ("Session.NodeSessions", {"Node": "n1"}),
    ("Session.Renew", {"SessionID": SESSION}),
    ("Session.Renew", {"SessionID": "00000000-0000-0000-0000-000000000001"}),
    change("unlock", "lock", "free", Session=SESSION),
    ("Session.Apply", {"Op": "destroy", "Session": {"ID": SESSION}}),
    ("Session.Apply", {"Op": "create", "Session": {"Node": "nobody"}}),
    ("Session.Apply", {"Op": "create", "Session": {"Node": "n1", "Behavior": "x"}}),
    ("Txn.Apply", transaction(("set", {"key": "t", "value": "1"}), ("get", {"key": "t"}))),
    ("Txn.Apply", transaction(("cas", {"key": "t", "value": "2", "ModifyIndex": 1}))),
    ("Txn.Read", transaction(("get", {"key": "t"}))),
    ("Txn.Read", {"Ops": [{"Node": {"Verb": "get", "Node": {"Node": "n2"}}}]}),
    ("Txn.Read", {"Ops": [{"Service": {"Verb": "get", "Node": "n1", "Service": {"ID": "web1"}}}]}),
    ("Txn.Read", {"Ops": [{"Check": {"Verb": "get", "Check": {"Node": "n1", "CheckID": "web"}}}]}),
    ("PreparedQuery.Apply", {"Op": "create", "Query": {"Name": "q", "Service": {"Service": "web"}}}),
    ("PreparedQuery.List", {}),
    ("PreparedQuery.Execute", {"QueryIDOrName": "q"}),
    ("PreparedQuery.Execute", {"QueryIDOrName": "none"}),
    ("PreparedQuery.Get", {"QueryID": "00000000-0000-0000-0000-000000000001"}),
    ("DiscoveryChain.Get", {"Name": "web", "EvaluateInDatacenter": "dc1"}),
    ("Intention.Match", {"Match": {"Type": "destination", "Entries": [{"Name": "web"}]}}),
    ("Catalog.Deregister", {"Node": "n1", "ServiceID": "web1-proxy"}),
    ("Catalog.Deregister", {"Node": "n1"}),
    ("Catalog.Deregister", {}),
    ("Catalog.ServiceNodes", {"ServiceName": "web"}),
    ("Operator.AutopilotGetConfiguration", {}),
    on_mesh("shop1", "shop"),
    on_mesh("db1", "db"),
    on_mesh("shop1-proxy", "shop-proxy", Kind="connect-proxy", Proxy=SIDECAR),
    on_mesh("gate1", "gate", Kind="ingress-gateway"),
    on_mesh("elsewhere", "shop", Address="10.0.0.9"),
    ("Catalog.ServiceNodes", {"ServiceAddress": "10.0.0.9"}),
    ("Catalog.Deregister", {"Node": "n4", "ServiceID": "elsewhere"}),
    config("ingress-gateway", "gate", Listeners=[{"Port": 8080, "Protocol": "tcp", "Services": [{"Name": "shop"}]}]),
    config("service-intentions", "db", Sources=[SOURCE]),
    config("service-intentions", "*", Sources=[{**SOURCE, "Name": "*", "Action": "deny", "Precedence": 5}]),
    ("Catalog.ServiceList", {}),
    ("Catalog.VirtualIPForService", {"ServiceName": "nothing"}),
    ("Catalog.GatewayServices", {"ServiceName": "gate"}),
    ("Internal.GatewayServiceDump", {"ServiceName": "gate"}),
    ("Internal.GatewayServiceDump", {"ServiceName": "nothing"}),
    ("Internal.GatewayIntentions", {"Match": {"Type": "destination", "Entries": [{"Name": "gate"}]}}),
    ("Internal.ServiceGateways", {"ServiceName": "shop", "ServiceKind": "ingress-gateway"}),
    ("Internal.IntentionUpstreams", {"ServiceName": "shop"}),
    ("Internal.IntentionUpstreamsDestination", {"ServiceName": "shop"}),
    ("Internal.ServiceTopology", {"ServiceName": "shop", "Datacenter": "dc1"}),
    ("Internal.PeeredUpstreams", {}),
    ("Internal.ExportedPeeredServices", {}),
    ("Internal.ExportedServicesForPeer", {"PeerName": "nobody"}),
    ("ACL.Authorize", {"Requests": [{"Resource": "key", "Segment": "a", "Access": "read"}]}),
    ("ACL.TokenClone", {"ACLToken": {"AccessorID": "00000000-0000-0000-0000-000000000001"}}),
    ("Operator.Usage", {"Datacenter": "dc1"}),
    config("service-defaults", "db", Protocol="http"),
    config("service-defaults", "shop", Protocol="http", UpstreamConfig=OF_UPSTREAMS),
    ("ConfigEntry.ResolveServiceConfig", {"Name": "shop", "UpstreamServiceNames": [{"ServiceName": {"Name": "db"}}]}),
    ("ConfigEntry.ResolveServiceConfig", {"Name": "shop", "Mode": "transparent", "MeshGateway": {"Mode": "local"}}),
    config("service-resolver", "db", ConnectTimeout=9_000_000_000, Subsets={"v1": {"OnlyPassing": True}}),
    config("service-splitter", "db", Splits=[{"Weight": 33.33, "ServiceSubset": "v1"}, {"Weight": 66.67}]),
    config("service-router", "db", Routes=[{"Destination": {"RequestTimeout": 5_000_000_000}}]),
    ("DiscoveryChain.Get", {"Name": "db", "EvaluateInDatacenter": "dc1"}),
    ("DiscoveryChain.Get", {"Name": "db", "OverrideProtocol": "tcp", "OverrideConnectTimeout": 1_000_000}),
]  # fmt: skip


async def play(client: ConsulClient) -> list[Any]:
    """The answer to each step."""
    session, answers = "", []
    for method, argument in STEPS:
        argument = json.loads(json.dumps(argument).replace(SESSION, session))
        if method == "ConfigEntry.Apply":
            argument = pack(argument["Kind"]) + pack(argument)
        try:
            answer = await client.call(method, argument)
        except CallError as error:
            answer = {"Error": str(error)}
        if method == "Session.Apply" and isinstance(answer, str) and answer:
            session = answer
        if method == "KVS.Apply" and isinstance(answer, bool) and argument["Op"] in ("set", "delete", "delete-tree"):
            answer = None  # it means nothing: agents know that it worked
        if method == "ConfigEntry.ResolveServiceConfig":
            answer = unpack(answer)
            answer["UpstreamConfigs"].sort(key=lambda config: config["Upstream"]["ServiceName"]["Name"])  # as below
        if method == "Catalog.ServiceList":
            answer["Services"].sort(key=lambda service: service["Name"])  # Consul has them in any order
        answers.append(plain(answer))
    return answers


def plain(value: Any) -> Any:
    """As JSON can have it: bytes that are no text stand in a list."""
    if isinstance(value, dict):
        return {str(name): plain(item) for name, item in value.items()}
    if isinstance(value, list):
        return [plain(item) for item in value]
    if isinstance(value, str) and not value.isascii():
        return [b64encode(value.encode("utf-8", "surrogateescape")).decode()]
    return value


_id = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_CHANGES = ("Index", "CreateIndex", "ModifyIndex", "LastContact")
_NOT_USED = ("KnownLeader", "ConsistencyLevel")
"""What agents do not look at where the two differ."""
_VIRTUAL = ("consul-virtual", "AutoVirtualIPs")
"""Addresses for transparent proxies, which our servers do not assign."""


NO_TIME = ["AQAAAAAAAAAAAAAAAP//"]


def differences(theirs: Any, ours: Any, place: str = "") -> Iterator[str]:
    """What an agent of Consul would read otherwise. What is missing counts as empty."""
    if isinstance(theirs, dict) and isinstance(ours, dict):
        for name in sorted({*theirs, *ours}):
            if name in (*_CHANGES, *_NOT_USED, *_VIRTUAL):
                continue
            if name not in theirs:
                yield f"{place}.{name}: unknown to Consul"
            else:
                yield from differences(theirs[name], ours.get(name), f"{place}.{name}")
    elif isinstance(theirs, list) and isinstance(ours, list) and len(theirs) == len(ours):
        for at, (their, our) in enumerate(zip(theirs, ours, strict=True)):
            yield from differences(their, our, f"{place}[{at}]")
    elif isinstance(theirs, dict) and ours is None:
        yield from differences(theirs, {}, place)
    elif theirs == NO_TIME and ours is None:
        return
    elif (theirs or ours) and _comparable(theirs) != _comparable(ours):
        yield f"{place}: {theirs!r} in Consul, here {ours!r}"


def _comparable(value: Any) -> Any:
    if isinstance(value, float):
        return c_float(value).value  # Consul's fractions have 32 bits
    return _id.sub("ID", value) if isinstance(value, str) else value


async def main(host: str) -> None:
    client = await ConsulClient.connect(host, 8300)
    for (method, _), answer in zip(STEPS, await play(client), strict=True):
        print(json.dumps([method, answer]))
    await client.close()


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
