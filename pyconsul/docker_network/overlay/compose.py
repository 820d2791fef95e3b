"""The labels that Docker Compose gives to its networks and containers, and what the plugin does with them."""

from __future__ import annotations

from pyconsul.docker_network.overlay.records import Network

COMPOSE_PROJECT = "com.docker.compose.project"
"""The label with the project's name, on every network and container that Compose creates."""
COMPOSE_SERVICE = "com.docker.compose.service"
"""The label with the name of a container's service."""
COMPOSE_ONE_OFF = "com.docker.compose.oneoff"
"""The label that is "True" on a container of ``compose run``, and "False" on one of ``compose up``."""
CONFIG_HASH = "com.docker.compose.config-hash"
"""The label by which Compose, since 2.31, notices that a network's declaration has changed."""


def is_from_compose(network: Network) -> bool:
    return COMPOSE_PROJECT in network.labels


def labels_of_copy(network: Network) -> dict[str, str]:
    """Returns the labels for this host's copy of a shared network: all of its labels but CONFIG_HASH.

    With that label, Compose would react to a changed declaration by stopping the services and removing the network,
    which would only come back with the same settings. Without it, Compose uses the network as it is.
    """
    return {name: value for name, value in network.labels.items() if name != CONFIG_HASH}
