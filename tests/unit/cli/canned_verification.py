"""An agent's response to a verification of the servers' state."""

from typing import Any

DIFFERS = {"Status": "differs", "Tables": ["keys", "sessions"], "Detail": "it is out of service", "InService": False}


def result(**of_b: Any) -> dict[str, Any]:
    """Of the servers a, which agrees, and b."""
    agrees = {"Status": "agrees", "Tables": [], "Detail": "", "InService": True, "Copies": []}
    servers = [{"ID": "2", "Node": "b", **agrees, **of_b}, {"ID": "1", "Node": "a", **agrees}]
    return {"Status": servers[0]["Status"], "Index": 42, "Time": "2030-01-01T00:00:00Z", "Servers": servers}
