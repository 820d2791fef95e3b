"""Says which host the plugin runs on."""

from dataclasses import dataclass


@dataclass
class Identity:
    """This host's node name and IP address, which are those of its agent.

    Both are "" until the plugin has found an agent whose address belongs to this host. All parts of the plugin share
    one instance, which only the daemon changes.
    """

    name: str = ""
    address: str = ""
