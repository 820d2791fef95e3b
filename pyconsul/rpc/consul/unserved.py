"""What agents of Consul do not get from our servers, as their config entries show it: told before they move."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

KINDS = ("api-gateway", "proxy-defaults", "service-defaults")
"""The kinds of config entries that may ask for too much."""


def unserved(entry: Mapping[str, Any]) -> str:
    """What does not work of a config entry, as JSON has it; empty if all does."""
    if entry["Kind"] == "api-gateway":
        return "API gateways get no routes"
    return "transparent proxies do not work" if entry.get("Mode") == "transparent" else ""
