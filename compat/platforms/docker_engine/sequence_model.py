"""Draws everyday actions from a seed, and says what each must lead to. It needs no engine."""

from __future__ import annotations

import random
from dataclasses import dataclass, field, replace

HOSTS = ("docker1", "docker2", "docker3")
SUBNETS = {"front": "10.10.1", "back": "10.10.2"}
"""The first three bytes of each network's addresses."""
CONTAINERS_MAX = 5
ON_CONTAINERS = ("run",) * 3 + ("stop",) * 2 + ("start",) * 3 + ("restart",) * 2 + ("remove", "connect")
ON_HOSTS = ("prune", "prune", "stop agent", "restart plugin", "restart engine", "reboot", "power cut")
"""With "start agent", these are the 20 actions of a sequence. The seed decides their order and their objects."""
ENGINE_STARTS = ("restart engine", "reboot", "power cut")


@dataclass(frozen=True)
class Container:
    """``address`` is a fixed one in its first network, outside of the range from which others get theirs."""

    name: str
    host: str
    networks: tuple[str, ...]
    alias: str = ""
    address: str = ""
    restarts: bool = False
    runs: bool = True

    def options(self) -> list[str]:
        """Of ``docker run``."""
        given = {"network": self.networks[0], "network-alias": self.alias, "ip": self.address}
        given["restart"] = "always" if self.restarts else ""
        return [f"--{name}={value}" for name, value in given.items() if value]


@dataclass(frozen=True)
class Step:
    """An action, and the state after it. A removed container stays in ``containers``, without networks.

    ``networks``: whether each exists. None: it was pruned while only stopped containers used it, so either is right.
    """

    kind: str = ""
    host: str = ""
    name: str = ""
    containers: dict[str, Container] = field(default_factory=dict)
    networks: dict[str, bool | None] = field(default_factory=lambda: dict.fromkeys(SUBNETS, True))

    def __str__(self) -> str:
        words = [f"{self.host}:", self.kind, self.name]
        if self.kind == "run":
            one = self.containers[self.name]
            words += [*one.options(), *(f"--network={network}" for network in one.networks[1:])]
        elif self.kind == "connect":
            words += ["to", self.containers[self.name].networks[-1]]
        return " ".join(words).strip()


def draw(seed: int) -> list[Step]:
    """A container on each host, then 20 actions. While an agent is down, only other hosts' containers change."""
    choose = random.Random(seed)
    steps = [Step()]
    for host in HOSTS:
        steps.append(_after(steps[-1], "run", _new_container(choose, steps[-1], host)))
    left = [*ON_CONTAINERS, *ON_HOSTS]
    choose.shuffle(left)
    down = ""
    while left or down:
        last = steps[-1]
        hosts = [host for host in HOSTS if host != down]
        if last.kind == "prune" and "start" in left and _candidates(choose, last, "start", [last.host]):
            hosts = [last.host]  # only a start shows what a prune did to a stopped container
            left.insert(0, left.pop(left.index("start")))
        possible = (kind for kind in left if kind in ON_HOSTS or _candidates(choose, last, kind, hosts))
        kind = next(possible, "")
        if down and kind not in ON_CONTAINERS:
            steps.append(replace(last, kind="start agent", host=down, name=""))
            down = ""
            continue
        if not kind:  # nothing of what is left is possible
            kind = left[0] = next(kind for kind in ("restart", "start") if _candidates(choose, last, kind, hosts))
        left.remove(kind)
        if kind in ON_HOSTS:
            steps.append(_on_host(choose, last, kind))
            down = steps[-1].host if kind == "stop agent" else ""
        else:
            steps.append(_after(last, kind, choose.choice(_candidates(choose, last, kind, hosts))))
    return steps[1:]


def _new_container(choose: random.Random, last: Step, host: str) -> Container:
    number = len(last.containers) + 1
    networks = choose.choice([("front",), ("front",), ("back",), ("front", "back"), ("back", "front")])
    alias = f"alias{number}" if choose.random() < 0.4 else ""
    address = f"{SUBNETS[networks[0]]}.{200 + number}" if choose.random() < 0.3 else ""
    return Container(f"c{number}", host, networks, alias, address, restarts=choose.random() < 0.7)


def _candidates(choose: random.Random, last: Step, kind: str, hosts: list[str]) -> list[Container]:
    """The containers for which the action is possible, as they would be after it."""
    existing = [one for one in last.containers.values() if one.networks]
    if kind == "run":
        return [_new_container(choose, last, choose.choice(hosts))] if len(existing) < CONTAINERS_MAX else []
    here = [one for one in existing if one.host in hosts]
    if kind == "remove":
        return [replace(one, networks=(), runs=False, restarts=False) for one in here]
    if kind == "connect":
        pairs = [(one, network) for one in here for network in SUBNETS if network not in one.networks]
        return [replace(one, networks=(*one.networks, network)) for one, network in pairs]
    return [replace(one, runs=kind != "stop") for one in here if one.runs == (kind != "start")]


def _after(last: Step, kind: str, one: Container) -> Step:
    needed = one.networks if one.runs else one.networks[-1:] if kind == "connect" else ()
    networks = last.networks | dict.fromkeys(needed, True)
    return Step(kind, one.host, one.name, last.containers | {one.name: one}, networks)


def _on_host(choose: random.Random, last: Step, kind: str) -> Step:
    """Prefers a host with a container that the action can harm."""
    containers, networks = dict(last.containers), dict(last.networks)
    at_risk = [one.host for one in containers.values() if one.networks and one.runs == (kind != "prune")]
    host = choose.choice(at_risk or HOSTS)
    for one in last.containers.values():
        if kind in ENGINE_STARTS and one.host == host:
            containers[one.name] = replace(one, runs=one.restarts)
    for network in SUBNETS:
        users = [one.runs for one in containers.values() if network in one.networks]
        if any(users):
            networks[network] = True
        elif kind == "prune":
            networks[network] = None if users else False
    return Step(kind, host, "", containers, networks)
