"""Validates the entries of discovery chains: ``service-router``, ``service-splitter`` and ``service-resolver``."""

import re
from ctypes import c_float

from pyconsul.codec.expression import parse
from pyconsul.codec.quote import quote
from pyconsul.errors import DecodeError
from pyconsul.mesh.config_rules.parts import Errors, Fields, request_match, within

_RETRY_ON = (
    "5xx", "gateway-error", "reset", "connect-failure", "envoy-ratelimited", "retriable-4xx", "refused-stream",
    "cancelled", "deadline-exceeded", "internal", "resource-exhausted", "unavailable",
)  # fmt: skip

_SUBSET = re.compile("[a-z0-9]([a-z0-9-]*[a-z0-9])?")
_SUBSET_MAX = 63
_ENTERPRISE = ("Partition", "Namespace", "SamenessGroup")
_NOT_WITH_PEER = ("ServiceSubset", "Datacenter")
_WITHOUT_TARGETS = ("Datacenters", "ServiceSubset", "Service")

_HASHING = ("ring_hash", "maglev")
_BALANCING = ("", "random", "round_robin", "least_request", *_HASHING)
_HASHED = ("header", "cookie", "query_parameter")


def service_router(name: str, fields: Fields) -> Errors:
    for at, route in enumerate(fields.get("Routes", [])):
        match = route.get("Match", {}).get("HTTP", {})
        destination = route.get("Destination", {})
        yield from request_match(f"Route[{at}]", " ", match)
        if "PrefixRewrite" in destination and not {"PathExact", "PathPrefix"} & match.keys():
            yield f"Route[{at}] cannot make use of PrefixRewrite without configuring either PathExact or PathPrefix"
        for condition in destination.get("RetryOn", []):
            if condition not in _RETRY_ON:
                yield f"Route[{at}] contains an invalid retry condition: {quote(condition)}"


def service_splitter(name: str, fields: Fields) -> Errors:
    splits = fields.get("Splits", [])
    if not splits:
        yield "no splits configured"
    seen = set()
    for split in splits:
        # Splits with header modifiers may share a destination, because their modifiers may differ.
        if {"RequestHeaders", "ResponseHeaders"} & split.keys():
            continue
        where = (
            split.get("Service", name),
            *(split.get(part, "") for part in ("ServiceSubset", "Namespace", "Partition")),
        )
        if where in seen:
            service, subset, namespace, partition = map(quote, where)
            yield (
                f"split destination occurs more than once: service={service}, subset={subset}, namespace={namespace}, "
                f"partition={partition}"
            )
        seen.add(where)
    total = round(sum(split.get("Weight", 0) for split in splits), 2)
    if total != 100:
        yield f"the sum of all split weights must be 100, not {c_float(total).value:f}"


def service_resolver(name: str, fields: Fields) -> Errors:
    subsets = fields.get("Subsets", {})
    for subset, chosen in subsets.items():
        yield from _subset(subset, chosen.get("Filter", ""))
    default = fields.get("DefaultSubset", "")
    if default and default not in subsets:
        yield f"DefaultSubset {quote(default)} is not a valid subset"
    yield from by_locality(fields)
    if "Redirect" in fields:
        yield from _redirect(name, fields, subsets)
    for subset, failover in fields.get("Failover", {}).items():
        yield from within(f"Bad Failover[{quote(subset)}]", _failover(name, subset, failover, subsets))
    for timeout in ("ConnectTimeout", "RequestTimeout"):
        if fields.get(timeout, "").startswith("-"):
            yield f"Bad {timeout} '{fields[timeout]}', must be >= 0"
    yield from within("Bad LoadBalancer ", _balancer(fields.get("LoadBalancer", {})))


def by_locality(fields: Fields) -> Errors:
    if fields.get("PrioritizeByLocality"):
        yield "Prioritize-by-locality requires Consul Enterprise "


def _subset(name: str, expression: str) -> Errors:
    if not name:
        yield "Subset defined with empty name"
    if len(name) > _SUBSET_MAX:
        yield f"Subset {quote(name)} is invalid: must be non-empty and 63 characters or fewer"
    if not _SUBSET.fullmatch(name):
        yield (
            f"Subset {quote(name)} is invalid: must be 63 characters or fewer, begin or end with lower case "
            "alphanumeric characters, and contain lower case alphanumeric characters or '-' in between"
        )
    try:
        if expression:
            parse(expression)
    except DecodeError as error:
        yield f"Filter for subset {quote(name)} is not a valid expression: {error}"


def _enterprise(target: Fields) -> Errors:
    return (f"Setting {name} requires Consul Enterprise" for name in _ENTERPRISE if name in target)


def _own_subset(name: str, target: Fields, subsets: Fields) -> bool:
    """Returns whether a target's subset is valid: a subset of the resolver's own service must be in ``subsets``."""
    subset = target.get("ServiceSubset", "")
    return not subset or target.get("Service", name) != name or subset in subsets


def _redirect(name: str, fields: Fields, subsets: Fields) -> Errors:
    redirect = fields["Redirect"]
    yield from within("Redirect: ", _enterprise(redirect))
    if fields.get("Failover"):
        yield "Redirect and Failover cannot both be set"
    if not redirect:
        yield "Redirect is empty"
    for other in _NOT_WITH_PEER:
        if {"Peer", other} <= redirect.keys():
            yield f"Redirect.Peer cannot be set with Redirect.{other}"
    for other in ("ServiceSubset", "Peer"):
        if other in redirect and "Service" not in redirect:
            yield f"Redirect.{other} defined without Redirect.Service"
    if not _own_subset(name, redirect, subsets):
        yield f"Redirect.ServiceSubset {quote(redirect['ServiceSubset'])} is not a valid subset of {quote(name)}"


def _failover(name: str, subset: str, failover: Fields, subsets: Fields) -> Errors:
    yield from within(": ", _enterprise(failover))
    if subset != "*" and subset not in subsets:
        yield ": not a valid subset subset"
    if not failover.keys() - {"Policy"}:
        yield ": one of Service, ServiceSubset, Namespace, Targets, SamenessGroup, or Datacenters is required"
    if "Mode" in failover.get("Policy", {}):
        yield ": Setting failover policies requires Consul Enterprise"
    if not _own_subset(name, failover, subsets):
        service = quote(failover.get("Service", ""))
        yield f": ServiceSubset {quote(failover['ServiceSubset'])} is not a valid subset of {service}"
    for other in _WITHOUT_TARGETS:
        if {"Targets", other} <= failover.keys():
            yield f": Targets cannot be set with {other}"
    for at, target in enumerate(failover.get("Targets", [])):
        yield from within(f".Targets[{at}]: ", _target(name, target, subsets))
    if "" in failover.get("Datacenters", []):
        yield ".Datacenters: found empty datacenter"


def _target(name: str, target: Fields, subsets: Fields) -> Errors:
    yield from _enterprise(target)
    for other in _NOT_WITH_PEER:
        if {"Peer", other} <= target.keys():
            yield f"Peer cannot be set with {other}"
    if not _own_subset(name, target, subsets):
        yield f"ServiceSubset {quote(target['ServiceSubset'])} is not a valid subset of {quote(name)}"


def _balancer(balancer: Fields) -> Errors:
    policy = balancer.get("Policy", "")
    if policy not in _BALANCING:
        yield f"policy: {quote(policy)} is not supported"
    for config, needed in (("RingHashConfig", "ring_hash"), ("LeastRequestConfig", "least_request")):
        if config in balancer and policy != needed:
            yield f"configuration. {config} specified for incompatible load balancing policy {quote(policy)}"
    if "HashPolicies" in balancer and policy not in _HASHING:
        yield f"configuration: HashPolicies specified for non-hash-based Policy: {quote(policy)}"
    for at, hashed in enumerate(balancer.get("HashPolicies", [])):
        yield from within(f"HashPolicy[{at}]: ", _hash_policy(hashed))


def _hash_policy(hashed: Fields) -> Errors:
    field = hashed.get("Field", "")
    if field and field not in _HASHED:
        yield f"{quote(field)} is not a supported field"
    if field and "SourceIP" in hashed:
        yield f"A single hash policy cannot hash both a source address and a {quote(field)}"
    if {"SourceIP", "FieldValue"} <= hashed.keys():
        yield "A FieldValue cannot be specified when hashing SourceIP"
    if field and "FieldValue" not in hashed:
        yield f"Field {quote(field)} was specified without a FieldValue"
    if not field and "FieldValue" in hashed:
        yield "FieldValue requires a Field to apply to"
    if "CookieConfig" in hashed and field != "cookie":
        yield f"cookie_config provided for {quote(field)}"
    if {"Session", "TTL"} <= hashed.get("CookieConfig", {}).keys():
        yield "a session cookie cannot have an associated TTL"
