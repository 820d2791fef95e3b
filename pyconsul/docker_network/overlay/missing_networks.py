"""The messages with which a host tells the others that it lacks shared networks."""

from collections import defaultdict
from collections.abc import Mapping

from pyconsul.docker_network.overlay.view import PREFIX

NOT_CREATED_YET = "no cause is known yet, so see the logs of Docker and of the plugin there"


def describe_missing(host: str, causes: Mapping[str, str]) -> set[str]:
    """Returns one message for each cause. ``causes`` says why the host lacks each network, by the network's name."""
    names = defaultdict(list)
    for name, cause in sorted(causes.items()):
        names[cause].append(name)
    return {f"{_subject(its_names)} missing on {host}: {cause}" for cause, its_names in names.items()}


def _subject(names: list[str]) -> str:
    return f"the network {names[0]} is" if len(names) == 1 else f"the networks {', '.join(names)} are"


def describe_hidden_keys(host: str) -> str:
    """Returns the message of a host that cannot tell which networks it lacks, because ACLs hide keys from it."""
    return (
        f"networks may be missing on {host}, whose plugin may not read all keys under {PREFIX}: give its token the "
        f'rule key_prefix "{PREFIX}" {{ policy = "write" }}'
    )
