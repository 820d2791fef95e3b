"""Where requests to a service go: the graph that its router, splitters and resolvers make, as Consul compiles it.

A node is a router, a splitter or a resolver. Each resolver leads to a target: the instances of a service in one place.
"""

from __future__ import annotations

from collections.abc import Iterable
from math import floor
from struct import Struct
from typing import Any, NamedTuple

from pyconsul.api.mesh.config_rules.parts import HTTP_PROTOCOLS
from pyconsul.api.mesh.lookup import Fields, Find
from pyconsul.codec.duration import SECOND, format_duration, parse_duration
from pyconsul.codec.go_hash import integer, structure, text
from pyconsul.codec.quote import quote
from pyconsul.errors import CallerError
from pyconsul.model.config_fields import whole

ROUTER, SPLITTER, RESOLVER = "service-router", "service-splitter", "service-resolver"
HASHING = ("ring_hash", "maglev")
CONNECT_TIMEOUT_NS = 5 * SECOND
SPLITS_MAX = 2_000
"""All splitters of a chain may have so many splits: those behind each other multiply."""

_FLOAT = Struct("f")
_NOT_BY_DEFAULT = ("Redirect", "LoadBalancer")
_NOT_OUTSIDE = {"Redirect": "redirects", "Subsets": "subsets", "Failover": "failover"}
_UNLESS_EMPTY = ("DefaultSubset", "Subsets", "Failover", "ConnectTimeout", "RequestTimeout")
_changes = structure(
    "",
    OverrideMeshGateway=structure("MeshGatewayConfig", Mode=text),
    OverrideProtocol=text,
    OverrideConnectTimeout=integer,
)


class ChainError(CallerError):
    """The config entries contradict each other."""

    def __init__(self, message: str) -> None:
        super().__init__(message, 500)


class Wanted(NamedTuple):
    """Which chain. ``protocol``, ``gateway_mode``, ``connect_timeout_ns``: in place of what config entries say."""

    service: str
    datacenter: str
    trust_domain: str
    protocol: str = ""
    gateway_mode: str = ""
    connect_timeout_ns: int = 0


class Place(NamedTuple):
    """``datacenter``: empty for what a peer offers."""

    service: str
    subset: str = ""
    datacenter: str = ""
    peer: str = ""

    @property
    def id(self) -> str:
        if self.peer:
            return f"{_full(self.service)}.external.{self.peer}"
        return f"{self.subset}{'.' if self.subset else ''}{_full(self.service)}.{self.datacenter}"


def compiled(find: Find, wanted: Wanted) -> Fields:
    """The chain as JSON has it. Raises ChainError."""
    try:
        return _Chain(find, wanted).compiled()
    except RecursionError:
        raise ChainError(f"discovery chain {quote(wanted.service)} has too many splitters behind each other") from None


def _full(service: str) -> str:
    """The name with its namespace and partition."""
    return f"{service}.default.default"


class _Chain:
    def __init__(self, find: Find, wanted: Wanted) -> None:
        self._find = find
        self._wanted = wanted
        self._all = find("proxy-defaults", "global") or {}
        self._nodes: dict[str, Fields] = {}
        self._places: dict[str, Place] = {}
        self._targets: dict[str, Fields] = {}
        self._protocol = ""
        self._is_routed = False
        """Whether there is more than resolvers."""
        self._changed: Fields = {}
        """What was wanted otherwise than config entries say."""

    def compiled(self) -> Fields:
        wanted = self._wanted
        start = self._router() or self._next(wanted.service)
        self._refuse_circles(start)
        self._flatten()
        if self._is_routed and self._protocol not in HTTP_PROTOCOLS:
            raise ChainError(
                f"discovery chain {quote(wanted.service)} uses a protocol {quote(self._protocol)} that does not permit "
                "advanced routing or splitting behavior"
            )
        if wanted.protocol and wanted.protocol != self._protocol:
            self._changed["OverrideProtocol"] = wanted.protocol
        own = self._find("service-defaults", wanted.service) or {}
        extensions = [*self._all.get("EnvoyExtensions", ()), *own.get("EnvoyExtensions", ())]
        optional = {
            "CustomizationHash": f"{_changes(self._changed):x}"[:8] if self._changed else "",
            "Default": self._is_default(self._nodes[start]),
            "Protocol": wanted.protocol or self._protocol,
            "ServiceMeta": own.get("Meta"),
            "EnvoyExtensions": [whole("Extension", extension) for extension in extensions],
        }
        return {
            "ServiceName": wanted.service,
            "Namespace": "default",
            "Partition": "default",
            "Datacenter": wanted.datacenter,
            **{name: value for name, value in optional.items() if value},
            "StartNode": start,
            "Nodes": {key: self._nodes[key] for key in self._reachable(start)},
            "Targets": self._targets,
            "AutoVirtualIPs": None,
            "ManualVirtualIPs": None,
        }

    def _is_default(self, start: Fields) -> bool:
        resolver = start.get("Resolver", {})
        return "Default" in resolver and self._places[resolver["Target"]].service == self._wanted.service

    # Routers and splitters

    def _rule(self, kind: str, service: str) -> Fields | None:
        """A router or splitter. Protocols that know no requests pass by them."""
        found = self._find(kind, service)
        if found is not None and self._wanted.protocol and self._wanted.protocol not in HTTP_PROTOCOLS:
            self._changed["OverrideProtocol"] = self._wanted.protocol
            return None
        return found

    def _router(self) -> str:
        """Empty if the service has none."""
        service = self._wanted.service
        rule = self._rule(ROUTER, service)
        if rule is None:
            return ""
        self._is_routed = True
        self._speak(service)
        by_default: Fields = {
            "Match": {"HTTP": {"PathPrefix": "/"}},
            "Destination": {"Service": service, "Namespace": "default", "Partition": "default"},
        }
        routes = []
        for route in (*rule.get("Routes", ()), by_default):
            to = route.get("Destination", {})
            name, subset = to.get("Service") or service, to.get("ServiceSubset", "")
            next_node = self._resolver(self._place(name, subset)) if subset else self._next(name)
            routes.append({"Definition": whole("Route", route), "NextNode": next_node})
        return self._add("router", _full(service), Routes=routes)

    def _next(self, service: str) -> str:
        return self._splitter(service) or self._resolver(self._place(service))

    def _splitter(self, service: str) -> str:
        """Empty if the service has none."""
        key = f"splitter:{_full(service)}"
        if key in self._nodes:
            return key
        rule = self._rule(SPLITTER, service)
        if rule is None:
            return ""
        self._is_routed = True
        splits: list[Fields] = []
        self._add("splitter", _full(service), Splits=splits)  # before those behind it, which may lead back here
        for split in rule.get("Splits", ()):
            name, subset = split.get("Service") or service, split.get("ServiceSubset", "")
            next_node = "" if subset or name == service else self._splitter(name)
            if not next_node:
                next_node = self._resolver(self._place(name, subset))
                balancer: Fields = self._nodes[next_node].get("LoadBalancer", {})
                if balancer.get("Policy") in HASHING:  # one splitter can hash in one way only
                    self._nodes[key].setdefault("LoadBalancer", balancer)
            definition = {"Weight": 0, **whole("Split", split)}
            splits.append(_split(definition, definition["Weight"], next_node))
        return key

    def _add(self, type_: str, name: str, **fields: Any) -> str:
        self._nodes[f"{type_}:{name}"] = {"Type": type_, "Name": name, **fields}
        return f"{type_}:{name}"

    # Resolvers

    def _place(self, service: str, subset: str = "", datacenter: str = "", peer: str = "") -> Place:
        place = Place(service, subset, "" if peer else datacenter or self._wanted.datacenter, peer)
        return self._places.setdefault(place.id, place)

    def _moved(self, place: Place, to: Fields) -> Place:
        """Where a resolver leads instead. A subset belongs to its service."""
        service = to.get("Service") or place.service
        subset = to.get("ServiceSubset") or (place.subset if service == place.service else "")
        return self._place(service, subset, to.get("Datacenter") or place.datacenter, to.get("Peer", ""))

    def _resolver(self, place: Place) -> str:
        place = self._followed(place)
        key = f"resolver:{place.id}"
        if key in self._nodes:
            return key
        rule = self._find(RESOLVER, place.service) or {}
        resolver: Fields = {"ConnectTimeout": self._target(place, rule)["ConnectTimeout"]}
        if not (any(map(rule.get, _UNLESS_EMPTY)) or any(name in rule for name in _NOT_BY_DEFAULT)):
            resolver["Default"] = True
        if rule.get("RequestTimeout"):
            resolver["RequestTimeout"] = parse_duration(rule["RequestTimeout"])
        resolver["Target"] = place.id
        balancer = {"LoadBalancer": whole("LoadBalancer", rule["LoadBalancer"])} if "LoadBalancer" in rule else {}
        self._add("resolver", place.id, Resolver=resolver, **balancer)
        others, policy = self._instead(place, rule)
        if others:
            resolver["Failover"] = {"Targets": others, **({"Policy": policy} if policy is not None else {})}
        return key

    def _followed(self, place: Place) -> Place:
        """Where redirects and default subsets lead."""
        seen: dict[str, None] = {}
        while f"resolver:{place.id}" not in self._nodes:
            if not place.peer:
                self._speak(place.service)
            if place.id in seen:
                raise ChainError(f"detected circular resolver redirect: [{' -> '.join((*seen, place.id))}]")
            seen[place.id] = None
            rule, before = self._find(RESOLVER, place.service) or {}, place
            if rule.get("Redirect"):
                place = self._moved(place, rule["Redirect"])
            if place.id == before.id and not place.subset and rule.get("DefaultSubset"):
                place = self._moved(place, {"ServiceSubset": rule["DefaultSubset"]})
            if place.id == before.id:
                if place.subset and place.subset not in rule.get("Subsets", {}):
                    raise ChainError(
                        f"service {quote(place.service)} does not have a subset named {quote(place.subset)}"
                    )
                break
        return place

    def _instead(self, place: Place, rule: Fields) -> tuple[list[str], Fields | None]:
        """The targets that are asked while a place has no healthy instance, and how."""
        failovers = rule.get("Failover", {})
        failover = failovers.get(place.subset, failovers.get("*"))
        if failover is None:
            return [], None
        targets: Iterable[Fields] = failover.get("Targets") or [failover]
        if failover.get("Datacenters"):
            targets = ({**failover, "Datacenter": datacenter} for datacenter in failover["Datacenters"])
        others = [other for other in (self._moved(place, target) for target in targets) if other.id != place.id]
        found = []
        for other in map(self._followed, others):
            self._target(other, self._find(RESOLVER, other.service) or {})
            found.append(other.id)
        return found, failover.get("Policy", self._all.get("FailoverPolicy"))

    def _target(self, place: Place, rule: Fields) -> Fields:
        if place.id in self._targets:
            return self._targets[place.id]
        own = self._find("service-defaults", place.service) or {}
        sni = own.get("ExternalSNI", "")
        for field, what in _NOT_OUTSIDE.items() if sni else ():
            if rule.get(field):
                name = quote(place.service)
                raise ChainError(f"service {name} has an external SNI set; cannot define {what} for external services")
        name = ""
        if not place.peer:
            subset = f"{place.subset}." if place.subset else ""
            name = f"{subset}{place.service}.default.{place.datacenter}.internal.{self._wanted.trust_domain}"
        target = {
            "ConnectTimeout": self._timeout(rule),
            "ID": place.id,
            "Service": place.service,
            "ServiceSubset": place.subset,
            "Namespace": "default",
            "Partition": "default",
            "Datacenter": place.datacenter,
            "Peer": place.peer,
            "MeshGateway": {} if sni else self._gateway(own),
            "Subset": whole("Subset", rule.get("Subsets", {}).get(place.subset, {})),
            "TransparentProxy": {} if sni else self._dialed(own),
            "External": bool(sni),
            "SNI": sni or name,
            "Name": name,
        }
        target = {field: value for field, value in target.items() if value or isinstance(value, dict)}
        return self._targets.setdefault(place.id, target)

    def _timeout(self, rule: Fields) -> str:
        duration, wanted = parse_duration(rule.get("ConnectTimeout", "0s")), self._wanted.connect_timeout_ns
        duration = duration if duration > 0 else CONNECT_TIMEOUT_NS
        if wanted > 0 and duration != wanted:
            self._changed["OverrideConnectTimeout"] = duration = wanted
        return format_duration(duration)

    def _gateway(self, own: Fields) -> Fields:
        mode = next((mode for each in (own, self._all) if (mode := each.get("MeshGateway", {}).get("Mode"))), "")
        wanted = self._wanted.gateway_mode
        if wanted and mode != wanted:
            mode, self._changed["OverrideMeshGateway"] = wanted, {"Mode": wanted}
        return {"Mode": mode} if mode else {}

    def _dialed(self, own: Fields) -> Fields:
        directly = any(each.get("TransparentProxy", {}).get("DialedDirectly") for each in (own, self._all))
        return {"DialedDirectly": True} if directly else {}

    def _speak(self, service: str) -> None:
        """All services of a chain have to be spoken to in the same way."""
        protocol = protocol_of(self._find, service)
        self._protocol = self._protocol or protocol
        if protocol != self._protocol:
            raise ChainError(
                f"discovery chain {quote(self._wanted.service)} uses inconsistent protocols; service {quote(service)} "
                f"has {quote(protocol)} which is not {quote(self._protocol)}"
            )

    # The graph as a whole

    def _behind(self, key: str) -> list[str]:
        node = self._nodes[key]
        return [way["NextNode"] for way in node.get("Routes") or node.get("Splits") or ()]

    def _refuse_circles(self, start: str) -> None:
        """Looks at splitters: only they can lead back to where a request has been."""
        path: dict[str, None] = {}
        without: set[str] = set()
        todo = [(start, False)]
        while todo:
            key, is_done = todo.pop()
            if is_done:
                path.pop(key)
                without.add(key)
            elif key in path:
                raise ChainError(f"detected circular reference: [{' -> '.join((*path, key))}]")
            elif key not in without:
                path[key] = None
                todo += [(key, True), *((each, False) for each in self._behind(key))]

    def _flatten(self) -> None:
        """Puts what is behind a splitter into the one before it, so that a request is split once."""
        is_flat = False
        while not is_flat:
            is_flat, count = True, 0
            for node in self._nodes.values():
                splits: list[Fields] = []
                for split in node.get("Splits", ()):
                    behind = self._nodes[split["NextNode"]].get("Splits")
                    is_flat = is_flat and behind is None
                    splits.extend([split] if behind is None else (_through(split, each) for each in behind))
                    if count + len(splits) > SPLITS_MAX:
                        name = quote(self._wanted.service)
                        raise ChainError(f"discovery chain {name} splits requests into more than {SPLITS_MAX} parts")
                count += len(splits)
                if splits:
                    node["Splits"] = splits

    def _reachable(self, start: str) -> dict[str, None]:
        found, todo = {start: None}, [start]
        while todo:
            new = [key for key in dict.fromkeys(self._behind(todo.pop())) if key not in found]
            found.update(dict.fromkeys(new))
            todo += new
        return found


def protocol_of(find: Find, service: str) -> str:
    """How a service wants to be spoken to."""
    own = find("service-defaults", service)
    if own is None:
        own = {"Protocol": ((find("proxy-defaults", "global") or {}).get("Config") or {}).get("protocol")}
    return str(own.get("Protocol") or "tcp").lower()


def _short(number: float) -> float:
    """As Consul calculates: with 32 bits."""
    found: float = _FLOAT.unpack(_FLOAT.pack(number))[0]
    return found


def _split(definition: Fields, weight: float, next_node: str) -> Fields:
    return {"Definition": definition, **({"Weight": weight} if weight else {}), "NextNode": next_node}


def _through(split: Fields, behind: Fields) -> Fields:
    """A split behind another: its share of that one's requests, which pass through both."""
    share = _short(_short(split.get("Weight", 0) * behind.get("Weight", 0)) / 100)
    first, then = split["Definition"], behind["Definition"]
    headers = {
        "RequestHeaders": _both(first.get("RequestHeaders"), then.get("RequestHeaders")),
        "ResponseHeaders": _both(then.get("ResponseHeaders"), first.get("ResponseHeaders")),
    }
    definition = {name: value for name, value in {**then, **headers}.items() if value is not None}
    weight = floor(_short(share * 100) + 0.5) / 100
    return _split(definition, weight, behind["NextNode"])


def _both(first: Fields | None, then: Fields | None) -> Fields | None:
    """Changes of headers, one after the other."""
    if not first or not then:
        return first or then
    removed = list(dict.fromkeys((*first.get("Remove", ()), *then.get("Remove", ()))))
    merged = {name: {**first.get(name, {}), **then.get(name, {})} for name in ("Add", "Set")} | {"Remove": removed}
    return {name: value for name, value in merged.items() if value}
