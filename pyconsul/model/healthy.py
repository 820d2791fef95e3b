"""Which service instances discovery offers. The Python client and the commands share this, so it imports nothing."""

EVERYWHERE = "pyconsul-everywhere"
"""The key of the metadata that marks an instance which is registered at several agents, and is offered only once."""


def is_healthy(statuses: list[str], only_passing: bool) -> bool:
    """Returns whether an instance is offered whose checks, and those of its node, have these statuses.

    The catalog stores any text as a status. As in Consul, an unknown one counts like a warning.
    """
    return statuses.count("passing") == len(statuses) if only_passing else "critical" not in statuses
