"""What is wrong between the hosts, and how to mend it."""

from __future__ import annotations

import shlex

from pyconsul_cli.docker_network.overlay.view import View


def find_problems(view: View) -> list[str]:
    """For people. A host that is not alive has nothing else wrong with it."""
    problems = []
    for name, host in view.hosts.items():
        if not view.sessions[name]:
            problems.append(
                f"{name} is not there: its containers are not found by name, and their addresses stay in use. If it "
                f"never comes back: pyconsul docker-network forget {shlex.quote(name)}"
            )
            continue
        silent = [other for other in view.hosts if other != name and view.sessions[other] and other not in host.reaches]
        if silent:
            problems.append(
                f"No packets of networks get from {name} to {', '.join(silent)} and back: UDP port 4789 must be open "
                "between the hosts"
            )
    return problems
