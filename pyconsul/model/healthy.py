"""The one rule for which service instances discovery offers. The Python client shares it, so it imports nothing."""


def is_healthy(statuses: list[str], only_passing: bool) -> bool:
    """Returns whether an instance is offered whose checks, and those of its node, have these statuses.

    The catalog stores any text as a status. As in Consul, an unknown one counts like a warning.
    """
    return statuses.count("passing") == len(statuses) if only_passing else "critical" not in statuses
