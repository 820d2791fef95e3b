"""Configuration of the service mesh, as operators write it."""

from typing import Any

import msgspec

INTENTIONS = "service-intentions"
INGRESS = "ingress-gateway"
TERMINATING = "terminating-gateway"


class ConfigEntry(msgspec.Struct, array_like=True, frozen=True):
    """``fields``: the other fields of the JSON object, by their names."""

    kind: str
    name: str
    fields: dict[str, Any]
    create_index: int = 0
    modify_index: int = 0


def intention_precedence(source: str, destination: str) -> int:
    """Exact names win over wildcards; the destination weighs more than the source."""
    return (6 if destination == "*" else 9) - (source == "*")
