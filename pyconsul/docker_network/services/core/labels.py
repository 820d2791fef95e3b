"""Reads the services that a container's labels declare."""

import re
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from pyconsul.model.catalog import CONSUL_SERVICE

PREFIX = "pyconsul."
SERVICE_PREFIX = f"{PREFIX}service."
KEY = re.compile(r"pyconsul\.service\.[^.]*(\.network|\.tag\..+)?")
NAME = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?")
PORT = re.compile(r"([1-9][0-9]{0,4})(?:/(tcp|udp))?")
VARIABLE = re.compile(r"\$[{A-Za-z_]")
"""The start of a variable in Compose's syntax. It is sought only in keys, since Traefik's values use it too."""
FORMS = f"{SERVICE_PREFIX}NAME=PORT, {SERVICE_PREFIX}NAME.network=NETWORK or {SERVICE_PREFIX}NAME.tag.TAG"


class ContainerPort(NamedTuple):
    """A port inside a container. ``protocol`` is "tcp" or "udp"."""

    number: int
    protocol: str

    def __str__(self) -> str:
        return f"{self.number}/{self.protocol}"


class DeclaredService(NamedTuple):
    """A service as the labels declare it. ``network`` is "" if they choose none."""

    name: str
    port: ContainerPort
    network: str
    tags: tuple[str, ...]


def has_plugin_labels(keys: Iterable[str]) -> bool:
    return any(key.startswith(PREFIX) for key in keys)


def plugin_labels(labels: Mapping[str, str]) -> dict[str, str]:
    return {key: value for key, value in labels.items() if key.startswith(PREFIX)}


def own_labels(container: Mapping[str, str], image: Mapping[str, str]) -> dict[str, str]:
    """Returns the plugin's labels that a user has set. Those of the image could claim any service's traffic."""
    return {key: value for key, value in plugin_labels(container).items() if image.get(key) != value}


def parse_labels(labels: Mapping[str, str]) -> tuple[list[DeclaredService], list[str]]:
    """Returns the services that the plugin's labels declare, and the cause and remedy for each invalid label.

    A service with an invalid label is left out, since that label may have been meant to choose its network or to
    restrict its route. The container's other services are not affected.
    """
    by_name: dict[str, dict[str, str]] = {}
    mistakes: list[tuple[str, str]] = []
    for key, value in sorted(labels.items()):
        name, _, setting = key.removeprefix(SERVICE_PREFIX).partition(".")
        if mistake := _mistake(key, name, setting, value):
            mistakes.append((name, f"{key!r} {mistake}"))
        else:
            by_name.setdefault(name, {})[setting] = value
    invalid = {name for name, _ in mistakes}
    problems = [
        f"{text}. Until then, the service {name} is not registered" if name in by_name else text
        for name, text in mistakes
    ]
    services = []
    for name, settings in by_name.items():
        if name in invalid:
            continue
        if port := _port(settings.pop("", "")):
            network = settings.pop("network", "")
            tags = (key.removeprefix("tag.") + (f"={value}" if value else "") for key, value in settings.items())
            services.append(DeclaredService(name, port, network, tuple(tags)))
        else:
            problems.append(f"the service {name} has no port: add the label {SERVICE_PREFIX}{name}=PORT")
    return services, problems


def _mistake(key: str, name: str, setting: str, value: str) -> str:
    """Says what is wrong with one label, or returns "". ``setting`` is the part of its key after the service's name."""
    if VARIABLE.search(key):
        return "has a variable that was not expanded: in a Compose file, write the labels as a list of KEY=VALUE"
    if not KEY.fullmatch(key):
        return f"is unknown: write {FORMS}"
    if not NAME.fullmatch(name):
        return "has an invalid name: use up to 63 lowercase letters, digits and inner hyphens"
    if name == CONSUL_SERVICE:
        return "has the name of the servers' own service: choose another"
    if not setting and not _port(value):
        return f"has the value {value!r}: set it to a port inside the container, such as 80 or 53/udp"
    return ""


def _port(text: str) -> ContainerPort | None:
    match = PORT.fullmatch(text)
    return ContainerPort(int(match[1]), match[2] or "tcp") if match and int(match[1]) <= 65535 else None
