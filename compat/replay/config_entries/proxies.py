"""Proxies whose settings come from registrations and config entries, and what Consul makes of them.

    python -m compat.replay.config_entries.proxies http://10.0.0.1:8500 48 > compat/replay/config_entries/proxies.jsonl

has 48 of them resolved by the server at this address, which must be new and have access control off.
"""

import random

from compat.replay.config_entries.consul_server import ConfigEntryClient, Entry, differences, record, site_with, some

MODES = ("", "", "direct", "transparent")
LUA = {"ProxyType": "connect-proxy", "Listener": "inbound", "Script": "return"}
MERGED = "?merge-central-config"


class Configuration:
    def __init__(self, number: int) -> None:
        self.chance = random.Random(number)

    def _common(self) -> Entry:
        """What proxies, services and all proxies can say."""
        chance = self.chance
        path = {"ListenerPort": chance.randint(1, 9), "Path": "/", "LocalPathPort": 1}
        return some(
            chance,
            Mode=chance.choice(MODES),
            MeshGateway={"Mode": chance.choice(("none", "local", "remote"))},
            Expose=some(chance, Checks=True, Paths=[path]),
            TransparentProxy=some(chance, OutboundListenerPort=chance.randint(1, 9), DialedDirectly=True),
        )

    def _config(self) -> Entry:
        chance = self.chance
        protocol, deep = chance.choice(("http", "grpc", "")), {"x": chance.randint(1, 3)}
        return some(chance, protocol=protocol, a=chance.choice((1, 0)), deep=deep)

    def _upstream(self) -> Entry:
        chance = self.chance
        return some(
            chance,
            Protocol=chance.choice(("HTTP", "tcp")),
            ConnectTimeoutMs=chance.randint(0, 5),
            Limits=some(chance, MaxConnections=chance.randint(0, 3), MaxPendingRequests=7),
            PassiveHealthCheck=some(chance, Interval="3s", MaxFailures=4, EnforcingConsecutive5xx=0),
            MeshGateway={"Mode": "remote"},
            BalanceOutboundConnections="exact_balance",
        )

    def entries(self) -> list[Entry]:
        chance, found = self.chance, []
        extension = {"Name": "builtin/lua", "Arguments": LUA}
        if chance.random() < 0.7:
            more = some(chance, Config=self._config(), EnvoyExtensions=[extension], AccessLogs={"Enabled": True})
            found.append({"Kind": "proxy-defaults", "Name": "global", **self._common(), **more})
        if chance.random() < 0.8:
            overrides = [{"Name": name, **self._upstream()} for name in ("db", "cache") if chance.random() < 0.6]
            more = some(
                chance,
                Protocol=chance.choice(("http", "tcp")),
                UpstreamConfig=some(chance, Defaults=self._upstream(), Overrides=overrides),
                MaxInboundConnections=5,
                LocalConnectTimeoutMs=6,
                LocalRequestTimeoutMs=7,
                BalanceInboundConnections="exact_balance",
                EnvoyExtensions=[extension],
            )
            found.append({"Kind": "service-defaults", "Name": "web", **self._common(), **more})
        if chance.random() < 0.5:
            found.append({"Kind": "service-defaults", "Name": "db", "Protocol": "http2"})
        return found

    def registration(self) -> Entry:
        chance, upstreams = self.chance, []
        for port, name in enumerate(("db", "mail"), 9000):
            if chance.random() < 0.6:
                more = some(chance, Config=self._config(), MeshGateway={"Mode": "local"}, DestinationType="service")
                upstreams.append({"DestinationName": name, "LocalBindPort": port, **more})
        proxy = {"DestinationServiceName": "web", "Upstreams": upstreams, **self._common(), "Config": self._config()}
        service = {"Service": "web-proxy", "Kind": "connect-proxy", "Port": 1, "Proxy": proxy}
        return {"Node": "n1", "Address": "10.0.0.1", "Service": service}


def told(server: ConfigEntryClient, number: int) -> Entry:
    """``proxy``: the registration as it is shown with everything that entries add."""
    configuration = Configuration(number)
    writes = server.write(*configuration.entries())
    registration = configuration.registration()
    assert server.ask("PUT", "/v1/catalog/register", registration) == (200, True)
    _, [shown] = server.ask("GET", f"/v1/health/service/web-proxy{MERGED}")
    server.clear(writes)
    return {"writes": writes, "registration": registration, "proxy": shown["Service"]["Proxy"]}


def _in_order(proxy: Entry) -> Entry:
    """Consul adds upstreams that only entries name in any order."""
    if "Upstreams" in proxy:
        proxy["Upstreams"].sort(key=lambda upstream: upstream["DestinationName"])
    return proxy


async def mismatches(recorded: Entry) -> list[str]:
    site = await site_with(recorded["writes"])
    await site.ask("PUT", "/v1/catalog/register", recorded["registration"])
    [shown] = await site.ask("GET", f"/v1/health/service/web-proxy{MERGED}")
    return list(differences(_in_order(recorded["proxy"]), _in_order(shown["Service"]["Proxy"])))


if __name__ == "__main__":
    record(told)
