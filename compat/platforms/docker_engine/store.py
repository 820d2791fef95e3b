"""What engines keep in the cluster store, and what real ones left there: ``stores/``."""

import base64
import json
from pathlib import Path

from tests.support.tutorial import Host

STORES = Path(__file__).with_name("stores")
NETWORKS = "docker/network/v1.0/"


def saved_networks(name: str) -> dict[str, str]:
    """Values by key."""
    return networks_of(json.loads((STORES / f"{name}.json").read_text()))


def read_networks(host: Host) -> dict[str, str]:
    entries = json.loads(host.succeed("kv", "export", NETWORKS))
    return networks_of({entry["key"]: base64.b64decode(entry["value"]).decode() for entry in entries})


def networks_of(values: dict[str, str]) -> dict[str, str]:
    """Without the hosts, and without the keys that are only there as folders."""
    return {key: value for key, value in values.items() if value and key.startswith(NETWORKS)}
