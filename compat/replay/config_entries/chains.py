"""Config entries that lead requests for a few services anywhere, and what Consul makes of them.

    python -m compat.replay.config_entries.chains http://10.0.0.1:8500 48 > compat/replay/config_entries/chains.jsonl

writes 48 of them to the server at this address, which must be new and have access control off, and prints for each
which entries it took or refused, and its discovery chains.
"""

import json
import random

from compat.replay.config_entries.consul_server import ConfigEntryClient, Entry, differences, record, site_with, some

PROTOCOLS = ("http", "http", "http", "http", "http2", "tcp", "HTTP", "")
OVERRIDES: list[Entry] = [
    {},
    {"OverrideProtocol": "tcp"},
    {"OverrideProtocol": "grpc", "OverrideConnectTimeout": "7s"},
    {"OverrideMeshGateway": {"Mode": "remote"}, "OverrideConnectTimeout": 33_000_000_000},
]
LUA = {"ProxyType": "connect-proxy", "Listener": "inbound", "Script": "return"}
DEFAULTS: list[Entry] = [
    {},
    {"Config": {"protocol": "http"}},
    {
        "Config": {"protocol": "http", "a": 1},
        "MeshGateway": {"Mode": "local"},
        "TransparentProxy": {"DialedDirectly": True},
        "EnvoyExtensions": [{"Name": "builtin/lua", "Arguments": LUA}],
    },
]
"""Of all proxies, one after the other."""


class Configuration:
    """Of services that no other configuration names."""

    def __init__(self, number: int) -> None:
        self.chance = random.Random(number)
        self.services = [f"{letter}{number}" for letter in "abcde"[: self.chance.randint(1, 5)]]

    def entries(self) -> list[Entry]:
        """In the order in which they are written."""
        found, chance = [], self.chance
        protocol = chance.choice(PROTOCOLS)
        for service in self.services:
            if chance.random() < 0.8:
                own = chance.choice(PROTOCOLS) if chance.random() < 0.1 else protocol
                found.append(self._defaults(service, own))
        for service in self.services:
            for kind, odds in ((self._resolver, 0.6), (self._splitter, 0.4), (self._router, 0.3)):
                if chance.random() < odds:
                    found.append(kind(service))
        return found

    def _headers(self) -> Entry:
        chance = self.chance
        names = [f"x-{letter}" for letter in "abc"]
        # An empty map is not the same as none in Consul, which fails on some mixtures of them
        return {
            "Add": {chance.choice(names): "1"},
            "Set": {chance.choice(names): chance.choice("23")},
            "Remove": chance.sample(names, chance.randint(1, 3)),
        }

    def _defaults(self, service: str, protocol: str) -> Entry:
        chance = self.chance
        more = some(chance, MeshGateway={"Mode": "none"}, Meta={"of": service}, TransparentProxy={})
        if chance.random() < 0.1:
            more["ExternalSNI"] = "outside.example.com"
        return {"Kind": "service-defaults", "Name": service, "Protocol": protocol, **more}

    def _elsewhere(self) -> Entry:
        chance = self.chance
        return {"Service": chance.choice(self.services), **some(chance, ServiceSubset=chance.choice(("v1", "v2")))}

    def _resolver(self, service: str) -> Entry:
        chance = self.chance
        found = {
            "Kind": "service-resolver",
            "Name": service,
            **some(chance, ConnectTimeout="15s", RequestTimeout="2m", LoadBalancer=self._balancer()),
        }
        if chance.random() < 0.25:
            return {**found, "Redirect": {**self._elsewhere(), **some(chance, Datacenter="dc2")}}
        if chance.random() < 0.7:
            found["Subsets"] = {"v1": {"Filter": "Service.Meta.v == 1"}, "v2": {"OnlyPassing": True}}
            found |= some(chance, DefaultSubset=chance.choice(("v1", "v2")))
        if chance.random() < 0.5:
            found["Failover"] = {chance.choice(("*", "*", "v1")): self._failover()}
        return found

    def _failover(self) -> Entry:
        chance = self.chance
        datacenters = chance.sample(("dc1", "dc2", "dc3"), 2)
        return chance.choice(
            [
                self._elsewhere(),
                {"Datacenters": datacenters},
                {**self._elsewhere(), "Datacenters": datacenters},
                {"Targets": [self._elsewhere(), {"Datacenter": "dc2"}, {"Peer": "other"}]},
            ]
        )

    def _balancer(self) -> Entry:
        return self.chance.choice(
            [
                {"Policy": "least_request", "LeastRequestConfig": {"ChoiceCount": 3}},
                {"Policy": "maglev", "HashPolicies": [{"Field": "header", "FieldValue": "x-user"}]},
                {"Policy": "ring_hash", "RingHashConfig": {"MinimumRingSize": 9}, "HashPolicies": [{"SourceIP": True}]},
            ]
        )

    def _splitter(self, service: str) -> Entry:
        chance = self.chance
        weights = chance.choice(([100], [50, 50], [90.5, 9.5], [33.33, 33.33, 33.34], [99.99, 0.01], [0, 100]))
        splits = []
        for weight in weights:
            headers = some(chance, RequestHeaders=self._headers(), ResponseHeaders=self._headers())
            splits.append({"Weight": weight, **self._elsewhere(), **headers})
        return {"Kind": "service-splitter", "Name": service, "Splits": splits}

    def _router(self, service: str) -> Entry:
        chance, routes = self.chance, []
        for path in ("/a", "/b")[: chance.randint(0, 2)]:
            timeouts = some(chance, RequestTimeout="1m30s", IdleTimeout="5s", PrefixRewrite="/", NumRetries=3)
            route = {"Match": {"HTTP": {"PathPrefix": path, **some(chance, Methods=["GET"])}}}
            routes.append({**route, **some(chance, Destination={**self._elsewhere(), **timeouts})})
        return {"Kind": "service-router", "Name": service, "Routes": routes}


def told(server: ConfigEntryClient, number: int) -> Entry:
    """What the server says to a configuration, of which nothing is left there. ``writes``: each entry, and why it is
    refused. ``chains``: each question, and the chain."""
    configuration = Configuration(number)
    everywhere = {"Kind": "proxy-defaults", "Name": "global", **DEFAULTS[number % len(DEFAULTS)]}
    writes = server.write(everywhere, *configuration.entries())
    chains, domain = [], server.trust_domain()
    for service in configuration.services:
        overrides = configuration.chance.choice(OVERRIDES)
        where = configuration.chance.choice(("", "?compile-dc=dc9"))
        _, answer = server.ask("POST", f"/v1/discovery-chain/{service}{where}", overrides)
        chains.append([[service, where, overrides], json.loads(json.dumps(answer).replace(domain, "TRUST"))])
    server.clear(writes)
    return {"writes": writes, "chains": chains}


async def mismatches(recorded: Entry) -> list[str]:
    """Where our chains differ from those of Consul."""
    site = await site_with(recorded["writes"])
    domain = (await site.ask("GET", "/v1/connect/ca/roots"))["TrustDomain"]
    found: list[str] = []
    for (service, where, overrides), theirs in recorded["chains"]:
        answer = await site.ask("POST", f"/v1/discovery-chain/{service}{where}", overrides)
        found += differences(theirs, json.loads(json.dumps(answer).replace(domain, "TRUST")), service)
    return found


if __name__ == "__main__":
    record(told)
