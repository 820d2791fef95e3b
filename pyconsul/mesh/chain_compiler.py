"""Compiles the discovery chain of a service from its router, splitters and resolvers, as Consul does.

A node is a router, a splitter or a resolver. Each resolver leads to a target: a service subset in a datacenter or peer.
"""

from collections.abc import Iterable
from math import floor
from struct import Struct
from typing import Any, NamedTuple

from pyconsul.codec.duration import SECOND, format_duration, parse_duration
from pyconsul.codec.go_hash import integer, structure, text
from pyconsul.codec.quote import quote
from pyconsul.errors import CallerError
from pyconsul.mesh.config_rules.parts import HTTP_PROTOCOLS
from pyconsul.mesh.lookup import Fields, Find
from pyconsul.model.config_entry import protocol_of
from pyconsul.model.config_fields import whole

ROUTER, SPLITTER, RESOLVER = "service-router", "service-splitter", "service-resolver"
HASHING = ("ring_hash", "maglev")
CONNECT_TIMEOUT_NS = 5 * SECOND
SPLITS_MAX = 2_000
"""The maximum number of splits in all splitters of a chain together. Nested splitters multiply their splits."""

_FLOAT = Struct("f")
_NOT_BY_DEFAULT = ("Redirect", "LoadBalancer")
_NOT_WITH_EXTERNAL_SNI = {"Redirect": "redirects", "Subsets": "subsets", "Failover": "failover"}
_UNLESS_EMPTY = ("DefaultSubset", "Subsets", "Failover", "ConnectTimeout", "RequestTimeout")
_overrides_hash = structure(
    "",
    OverrideMeshGateway=structure("MeshGatewayConfig", Mode=text),
    OverrideProtocol=text,
    OverrideConnectTimeout=integer,
)


class ChainError(CallerError):
    """The config entries do not form a valid discovery chain: they contradict each other, or exceed a limit."""

    def __init__(self, message: str) -> None:
        super().__init__(message, 500)


class CompileRequest(NamedTuple):
    """The chain to compile. ``protocol``, ``gateway_mode`` and ``connect_timeout_ns`` override config entries.

    Targets in the datacenter ``direct_in`` get no mesh gateway mode.
    """

    service: str
    datacenter: str
    trust_domain: str
    protocol: str = ""
    gateway_mode: str = ""
    connect_timeout_ns: int = 0
    direct_in: str | None = None


class DiscoveryTarget(NamedTuple):
    """A discovery target: a service or a subset of it, in a datacenter or at a cluster peer.

    ``datacenter`` is empty for a peer's service.
    """

    service: str
    subset: str = ""
    datacenter: str = ""
    peer: str = ""

    @property
    def id(self) -> str:
        if self.peer:
            return f"{_qualified(self.service)}.external.{self.peer}"
        return f"{self.subset}{'.' if self.subset else ''}{_qualified(self.service)}.{self.datacenter}"


def compile_chain(find: Find, wanted: CompileRequest) -> Fields:
    """Compiles a service's discovery chain and returns it as a JSON object. Raises ChainError."""
    try:
        return _Compiler(find, wanted).compiled()
    except RecursionError:
        raise ChainError(f"discovery chain {quote(wanted.service)} has too many splitters behind each other") from None


def _qualified(service: str) -> str:
    """Returns the service name with its namespace and partition appended."""
    return f"{service}.default.default"


class _Compiler:
    """The state of one compilation: the nodes and targets of the discovery chain that have been built so far."""

    def __init__(self, find: Find, wanted: CompileRequest) -> None:
        self._find = find
        self._request = wanted
        self._proxy_defaults = find("proxy-defaults", "global") or {}
        self._nodes: dict[str, Fields] = {}
        self._target_refs: dict[str, DiscoveryTarget] = {}
        self._targets: dict[str, Fields] = {}
        self._protocol = ""
        self._is_routed = False
        """Whether the chain has a router or a splitter."""
        self._overrides: Fields = {}
        """The overrides of the request that took effect. The chain's ``CustomizationHash`` is computed from them."""

    def compiled(self) -> Fields:
        wanted = self._request
        start = self._router() or self._next(wanted.service)
        self._reject_cycles(start)
        self._flatten()
        if self._is_routed and self._protocol not in HTTP_PROTOCOLS:
            raise ChainError(
                f"discovery chain {quote(wanted.service)} uses a protocol {quote(self._protocol)} that does not permit "
                "advanced routing or splitting behavior"
            )
        if wanted.protocol and wanted.protocol != self._protocol:
            self._overrides["OverrideProtocol"] = wanted.protocol
        own = self._find("service-defaults", wanted.service) or {}
        extensions = [*self._proxy_defaults.get("EnvoyExtensions", ()), *own.get("EnvoyExtensions", ())]
        optional = {
            "CustomizationHash": f"{_overrides_hash(self._overrides):x}"[:8] if self._overrides else "",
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
        return "Default" in resolver and self._target_refs[resolver["Target"]].service == self._request.service

    # Routers and splitters

    def _rule(self, kind: str, service: str) -> Fields | None:
        """Returns the service's router or splitter config entry, or None if it has none.

        The entry is ignored if the request overrides the protocol with an L4 protocol.
        """
        found = self._find(kind, service)
        if found is not None and self._request.protocol and self._request.protocol not in HTTP_PROTOCOLS:
            self._overrides["OverrideProtocol"] = self._request.protocol
            return None
        return found

    def _router(self) -> str:
        """Adds the router node and returns its key, or an empty string if the service has no router."""
        service = self._request.service
        rule = self._rule(ROUTER, service)
        if rule is None:
            return ""
        self._is_routed = True
        self._record_protocol(service)
        by_default: Fields = {
            "Match": {"HTTP": {"PathPrefix": "/"}},
            "Destination": {"Service": service, "Namespace": "default", "Partition": "default"},
        }
        routes = []
        for route in (*rule.get("Routes", ()), by_default):
            to = route.get("Destination", {})
            name, subset = to.get("Service") or service, to.get("ServiceSubset", "")
            next_node = self._resolver(self._target_ref(name, subset)) if subset else self._next(name)
            routes.append({"Definition": whole("Route", route), "NextNode": next_node})
        return self._add("router", _qualified(service), Routes=routes)

    def _next(self, service: str) -> str:
        return self._splitter(service) or self._resolver(self._target_ref(service))

    def _splitter(self, service: str) -> str:
        """Adds the splitter node if needed and returns its key, or an empty string if the service has no splitter."""
        key = f"splitter:{_qualified(service)}"
        if key in self._nodes:
            return key
        rule = self._rule(SPLITTER, service)
        if rule is None:
            return ""
        self._is_routed = True
        splits: list[Fields] = []
        # The node is added before its successors, because they may lead back to it.
        self._add("splitter", _qualified(service), Splits=splits)
        for split in rule.get("Splits", ()):
            name, subset = split.get("Service") or service, split.get("ServiceSubset", "")
            next_node = "" if subset or name == service else self._splitter(name)
            if not next_node:
                next_node = self._resolver(self._target_ref(name, subset))
                balancer: Fields = self._nodes[next_node].get("LoadBalancer", {})
                if balancer.get("Policy") in HASHING:  # a splitter can have only one hash policy
                    self._nodes[key].setdefault("LoadBalancer", balancer)
            definition = {"Weight": 0, **whole("Split", split)}
            splits.append(_split(definition, definition["Weight"], next_node))
        return key

    def _add(self, type_: str, name: str, **fields: Any) -> str:
        self._nodes[f"{type_}:{name}"] = {"Type": type_, "Name": name, **fields}
        return f"{type_}:{name}"

    # Resolvers

    def _target_ref(self, service: str, subset: str = "", datacenter: str = "", peer: str = "") -> DiscoveryTarget:
        ref = DiscoveryTarget(service, subset, "" if peer else datacenter or self._request.datacenter, peer)
        return self._target_refs.setdefault(ref.id, ref)

    def _redirected(self, ref: DiscoveryTarget, to: Fields) -> DiscoveryTarget:
        """Returns the target that a redirect or failover leads to. The old subset is dropped if the service changes."""
        service = to.get("Service") or ref.service
        subset = to.get("ServiceSubset") or (ref.subset if service == ref.service else "")
        return self._target_ref(service, subset, to.get("Datacenter") or ref.datacenter, to.get("Peer", ""))

    def _resolver(self, ref: DiscoveryTarget) -> str:
        ref = self._follow_redirects(ref)
        key = f"resolver:{ref.id}"
        if key in self._nodes:
            return key
        rule = self._find(RESOLVER, ref.service) or {}
        resolver: Fields = {"ConnectTimeout": self._target(ref, rule)["ConnectTimeout"]}
        if not (any(map(rule.get, _UNLESS_EMPTY)) or any(name in rule for name in _NOT_BY_DEFAULT)):
            resolver["Default"] = True
        if rule.get("RequestTimeout"):
            resolver["RequestTimeout"] = parse_duration(rule["RequestTimeout"])
        resolver["Target"] = ref.id
        balancer = {"LoadBalancer": whole("LoadBalancer", rule["LoadBalancer"])} if "LoadBalancer" in rule else {}
        self._add("resolver", ref.id, Resolver=resolver, **balancer)
        others, policy = self._failover_targets(ref, rule)
        if others:
            resolver["Failover"] = {"Targets": others, **({"Policy": policy} if policy is not None else {})}
        return key

    def _follow_redirects(self, ref: DiscoveryTarget) -> DiscoveryTarget:
        """Follows redirects and default subsets, and returns the final target."""
        seen: dict[str, None] = {}
        while f"resolver:{ref.id}" not in self._nodes:
            if not ref.peer:
                self._record_protocol(ref.service)
            if ref.id in seen:
                raise ChainError(f"detected circular resolver redirect: [{' -> '.join((*seen, ref.id))}]")
            seen[ref.id] = None
            rule, before = self._find(RESOLVER, ref.service) or {}, ref
            if rule.get("Redirect"):
                ref = self._redirected(ref, rule["Redirect"])
            if ref.id == before.id and not ref.subset and rule.get("DefaultSubset"):
                ref = self._redirected(ref, {"ServiceSubset": rule["DefaultSubset"]})
            if ref.id == before.id:
                if ref.subset and ref.subset not in rule.get("Subsets", {}):
                    raise ChainError(f"service {quote(ref.service)} does not have a subset named {quote(ref.subset)}")
                break
        return ref

    def _failover_targets(self, ref: DiscoveryTarget, rule: Fields) -> tuple[list[str], Fields | None]:
        """Adds the failover targets of ``ref`` to the chain, and returns their IDs and the failover policy."""
        failovers = rule.get("Failover", {})
        failover = failovers.get(ref.subset, failovers.get("*"))
        if failover is None:
            return [], None
        targets: Iterable[Fields] = failover.get("Targets") or [failover]
        if failover.get("Datacenters"):
            targets = ({**failover, "Datacenter": datacenter} for datacenter in failover["Datacenters"])
        others = [other for other in (self._redirected(ref, target) for target in targets) if other.id != ref.id]
        found = []
        for other in map(self._follow_redirects, others):
            self._target(other, self._find(RESOLVER, other.service) or {})
            found.append(other.id)
        return found, failover.get("Policy", self._proxy_defaults.get("FailoverPolicy"))

    def _target(self, ref: DiscoveryTarget, rule: Fields) -> Fields:
        if ref.id in self._targets:
            return self._targets[ref.id]
        own = self._find("service-defaults", ref.service) or {}
        sni = own.get("ExternalSNI", "")
        for field, what in _NOT_WITH_EXTERNAL_SNI.items() if sni else ():
            if rule.get(field):
                name = quote(ref.service)
                raise ChainError(f"service {name} has an external SNI set; cannot define {what} for external services")
        name = ""
        if not ref.peer:
            subset = f"{ref.subset}." if ref.subset else ""
            name = f"{subset}{ref.service}.default.{ref.datacenter}.internal.{self._request.trust_domain}"
        target = {
            "ConnectTimeout": self._timeout(rule),
            "ID": ref.id,
            "Service": ref.service,
            "ServiceSubset": ref.subset,
            "Namespace": "default",
            "Partition": "default",
            "Datacenter": ref.datacenter,
            "Peer": ref.peer,
            "MeshGateway": {} if sni or ref.datacenter == self._request.direct_in else self._gateway(own),
            "Subset": whole("Subset", rule.get("Subsets", {}).get(ref.subset, {})),
            "TransparentProxy": {} if sni else self._transparent_proxy(own),
            "External": bool(sni),
            "SNI": sni or name,
            "Name": name,
        }
        target = {field: value for field, value in target.items() if value or isinstance(value, dict)}
        return self._targets.setdefault(ref.id, target)

    def _timeout(self, rule: Fields) -> str:
        duration, wanted = parse_duration(rule.get("ConnectTimeout", "0s")), self._request.connect_timeout_ns
        duration = duration if duration > 0 else CONNECT_TIMEOUT_NS
        if wanted > 0 and duration != wanted:
            self._overrides["OverrideConnectTimeout"] = duration = wanted
        return format_duration(duration)

    def _gateway(self, own: Fields) -> Fields:
        mode = next(
            (mode for each in (own, self._proxy_defaults) if (mode := each.get("MeshGateway", {}).get("Mode"))), ""
        )
        wanted = self._request.gateway_mode
        if wanted and mode != wanted:
            mode, self._overrides["OverrideMeshGateway"] = wanted, {"Mode": wanted}
        return {"Mode": mode} if mode else {}

    def _transparent_proxy(self, own: Fields) -> Fields:
        directly = any(each.get("TransparentProxy", {}).get("DialedDirectly") for each in (own, self._proxy_defaults))
        return {"DialedDirectly": True} if directly else {}

    def _record_protocol(self, service: str) -> None:
        """Records the service's protocol as the chain's. Raises ChainError if the chain already has a different one."""
        protocol = protocol_of(self._find, service)
        self._protocol = self._protocol or protocol
        if protocol != self._protocol:
            raise ChainError(
                f"discovery chain {quote(self._request.service)} uses inconsistent protocols; service {quote(service)} "
                f"has {quote(protocol)} which is not {quote(self._protocol)}"
            )

    # The graph as a whole

    def _successors(self, key: str) -> list[str]:
        node = self._nodes[key]
        return [edge["NextNode"] for edge in node.get("Routes") or node.get("Splits") or ()]

    def _reject_cycles(self, start: str) -> None:
        """Checks that the chain has no cycle, and raises ChainError if it has one. Only splitters can form a cycle."""
        path: dict[str, None] = {}
        acyclic: set[str] = set()
        todo = [(start, False)]
        while todo:
            key, is_done = todo.pop()
            if is_done:
                path.pop(key)
                acyclic.add(key)
            elif key in path:
                raise ChainError(f"detected circular reference: [{' -> '.join((*path, key))}]")
            elif key not in acyclic:
                path[key] = None
                todo += [(key, True), *((each, False) for each in self._successors(key))]

    def _flatten(self) -> None:
        """Merges nested splitters into their parent, so that a request is split once."""
        is_flat = False
        while not is_flat:
            is_flat, count = True, 0
            for node in self._nodes.values():
                splits: list[Fields] = []
                for split in node.get("Splits", ()):
                    nested = self._nodes[split["NextNode"]].get("Splits")
                    is_flat = is_flat and nested is None
                    splits.extend([split] if nested is None else (_combine_splits(split, each) for each in nested))
                    if count + len(splits) > SPLITS_MAX:
                        name = quote(self._request.service)
                        raise ChainError(f"discovery chain {name} splits requests into more than {SPLITS_MAX} parts")
                count += len(splits)
                if splits:
                    node["Splits"] = splits

    def _reachable(self, start: str) -> dict[str, None]:
        found, todo = {start: None}, [start]
        while todo:
            new = [key for key in dict.fromkeys(self._successors(todo.pop())) if key not in found]
            found.update(dict.fromkeys(new))
            todo += new
        return found


def _float32(number: float) -> float:
    """Rounds to float32, in which Consul calculates weights."""
    found: float = _FLOAT.unpack(_FLOAT.pack(number))[0]
    return found


def _split(definition: Fields, weight: float, next_node: str) -> Fields:
    return {"Definition": definition, **({"Weight": weight} if weight else {}), "NextNode": next_node}


def _combine_splits(split: Fields, nested: Fields) -> Fields:
    """Combines a split with a nested one: the weights multiply, and the header modifiers of both apply."""
    share = _float32(_float32(split.get("Weight", 0) * nested.get("Weight", 0)) / 100)
    first, then = split["Definition"], nested["Definition"]
    headers = {
        "RequestHeaders": _merge_header_modifiers(first.get("RequestHeaders"), then.get("RequestHeaders")),
        "ResponseHeaders": _merge_header_modifiers(then.get("ResponseHeaders"), first.get("ResponseHeaders")),
    }
    definition = {name: value for name, value in {**then, **headers}.items() if value is not None}
    weight = floor(_float32(share * 100) + 0.5) / 100
    return _split(definition, weight, nested["NextNode"])


def _merge_header_modifiers(first: Fields | None, then: Fields | None) -> Fields | None:
    """Merges two header modifiers; the second wins."""
    if not first or not then:
        return first or then
    removed = list(dict.fromkeys((*first.get("Remove", ()), *then.get("Remove", ()))))
    merged = {name: {**first.get(name, {}), **then.get(name, {})} for name in ("Add", "Set")} | {"Remove": removed}
    return {name: value for name, value in merged.items() if value}
