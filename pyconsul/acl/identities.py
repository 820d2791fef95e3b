"""The synthetic policies of service and node identities."""

from __future__ import annotations

from functools import lru_cache

from pyconsul.acl.rules import parse_rules
from pyconsul.codec.blake2 import blake2b
from pyconsul.model.acl import NodeIdentity, Policy, Rule, ServiceIdentity

_SERVICE = """
service "{0}" {{
	policy = "write"
}}
service "{0}-sidecar-proxy" {{
	policy = "write"
}}
service_prefix "" {{
	policy = "read"
}}
node_prefix "" {{
	policy = "read"
}}"""

_NODE = """
node "{0}" {{
	policy = "write"
}}
service_prefix "" {{
	policy = "read"
}}"""


def service_policy(identity: ServiceIdentity) -> Policy:
    return _policy(_SERVICE.format(identity.name), identity.datacenters)


def node_policy(identity: NodeIdentity) -> Policy:
    return _policy(_NODE.format(identity.name), [identity.datacenter])


def _policy(text: str, datacenters: list[str]) -> Policy:
    id_ = blake2b(" ".join((text, *datacenters)).encode(), digest_size=16).hexdigest()
    return Policy(id_, f"synthetic-policy-{id_}", "", text, list(_rules(text)), datacenters)


@lru_cache(4096)
def _rules(text: str) -> tuple[Rule, ...]:
    return tuple(parse_rules(text))
