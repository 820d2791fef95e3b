"""Diagnoses connectivity problems among the overlay's hosts, from the records that they publish."""

import shlex
from collections.abc import Iterator

from pyconsul.docker_network.overlay.options import MTU, is_encrypted
from pyconsul.docker_network.overlay.view import NO_HOSTS, View


def find_problems(view: View) -> list[str]:
    """Returns a message, with a remedy, for each problem that the hosts' records show.

    For a host that has lost its session, only that loss is reported, and not its conflicts or broken paths.
    """
    problems = [] if view.hosts else [NO_HOSTS]
    for name in view.hosts:
        if successors := [other for other in view.hosts if view.is_former_name(name, other)]:
            problems.append(
                f"{successors[0]} has the address of {name} now, whose containers are not found by name. If {name} was "
                f"renamed or replaced, wait a minute and run: pyconsul docker-network forget {shlex.quote(name)}"
            )
        elif view.sessions[name]:
            problems += [*view.hosts[name].conflicts, *_of_paths(view, name)]
        elif view.is_alive(name):
            is_shut_out = not view.hosts[name].key and any(map(is_encrypted, view.all.networks))
            effect = "are shut out of encrypted networks, and" if is_shut_out else "run on and keep their names, but"
            problems.append(
                f"The plugin on {name} has no contact with the servers: its containers {effect} no other can start in "
                f"a shared network. Start the agent on {name}, or see the plugin's log there"
            )
        else:
            problems.append(
                f"{name} is not there: its containers are not found by name, and their addresses stay in use. If it "
                f"never comes back: pyconsul docker-network forget {shlex.quote(name)}"
            )
    return problems


def _of_paths(view: View, name: str) -> Iterator[str]:
    host = view.hosts[name]
    others = [other for other in view.hosts if other != name and view.sessions[other] and view.is_current(other)]
    if cut_off := [other for other in others if other not in host.reaches]:
        yield (
            f"No packets of networks get from {name} to {', '.join(cut_off)} and back: UDP port 4789 must be open "
            "between the hosts. If one of these plugins has only just started, ask again in a few seconds"
        )
    targets: dict[tuple[bool, int], list[str]] = {}
    for path in host.broken_paths:
        targets.setdefault((path.is_encrypted, path.size), []).extend(
            other for other in others if view.hosts[other].address == path.address
        )
    for (uses_wireguard, size), names in targets.items():
        way = f"from {name} to {', '.join(names)} and back"
        if names and size:
            yield (
                f"{'Encrypted packets' if uses_wireguard else 'Packets'} of {size} bytes do not get {way}, but small "
                f"ones do: create the networks with -o {MTU}=BYTES, or lower the MTU of the hosts' interfaces"
            )
        elif names:
            yield f"No packets of encrypted networks get {way}: UDP port 51821 must be open between the hosts"
