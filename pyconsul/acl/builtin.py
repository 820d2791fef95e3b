"""The built-in policies of every cluster."""

from pyconsul.acl.rules import parse_rules
from pyconsul.model.acl import Policy

MANAGEMENT_ID = "00000000-0000-0000-0000-000000000001"
RESERVED_PREFIX = "00000000-0000-0000-0000-0000000000"
"""The common prefix of the IDs of built-in ACL records."""

_ALL = """
acl = "{0}"
agent_prefix "" {{
	policy = "{0}"
}}
event_prefix "" {{
	policy = "{0}"
}}
key_prefix "" {{
	policy = "{0}"
}}
keyring = "{0}"
node_prefix "" {{
	policy = "{0}"
}}
operator = "{0}"
mesh = "{0}"
peering = "{0}"
query_prefix "" {{
	policy = "{0}"
}}
service_prefix "" {{
	policy = "{0}"
	intentions = "{0}"
}}
session_prefix "" {{
	policy = "{0}"
}}"""


def _policy(id_: str, name: str, description: str, level: str) -> Policy:
    text = _ALL.format(level)
    return Policy(id_, name, description, text, parse_rules(text))


MANAGEMENT = _policy(MANAGEMENT_ID, "global-management", "Builtin Policy that grants unlimited access", "write")
READ_ONLY = _policy(
    "00000000-0000-0000-0000-000000000002",
    "builtin/global-read-only",
    "Builtin Policy that grants unlimited read-only access to all components",
    "read",
)
BUILT_IN = (MANAGEMENT, READ_ONLY)
