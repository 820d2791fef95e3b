"""The synthetic policies of service and node identities."""

from functools import cache

from msgspec.structs import replace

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
    return _policy(_SERVICE, identity.name, identity.datacenters)


def node_policy(identity: NodeIdentity) -> Policy:
    return _policy(_NODE, identity.name, [identity.datacenter])


def _policy(template: str, name: str, datacenters: list[str]) -> Policy:
    text = template.format(name)
    id_ = blake2b(" ".join((text, *datacenters)).encode(), digest_size=16).hexdigest()
    rules = [replace(rule, name=rule.name.format(name)) if rule.name else rule for rule in _rule_templates(template)]
    return Policy(id_, f"synthetic-policy-{id_}", "", text, rules, datacenters)


@cache
def _rule_templates(template: str) -> list[Rule]:
    """Parses a policy template into rules whose names still have the placeholder."""
    return parse_rules(template.format("{0}"))
