"""Finds config entries that need features which pyconsul's servers lack, to warn before a migration."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

KINDS = ("api-gateway", "proxy-defaults", "service-defaults")
"""The kinds of config entries that can need such features."""


def unsupported_feature(entry: Mapping[str, Any]) -> str:
    """The unsupported feature that a config entry (as JSON) needs; empty if there is none."""
    if entry["Kind"] == "api-gateway":
        return "API gateways get no routes"
    return "transparent proxies do not work" if entry.get("Mode") == "transparent" else ""
