"""Diagnoses problems between the hosts."""

from __future__ import annotations

import shlex

from pyconsul.docker_network.overlay.view import View


def find_problems(view: View) -> list[str]:
    """Messages with remedies. For a dead host, nothing else is reported."""
    problems = []
    for name, host in view.hosts.items():
        if not view.sessions[name]:
            problems.append(
                f"{name} is not there: its containers are not found by name, and their addresses stay in use. If it "
                f"never comes back: pyconsul docker-network forget {shlex.quote(name)}"
            )
            continue
        cut_off = [
            other for other in view.hosts if other != name and view.sessions[other] and other not in host.reaches
        ]
        if cut_off:
            problems.append(
                f"No packets of networks get from {name} to {', '.join(cut_off)} and back: UDP port 4789 must be open "
                "between the hosts"
            )
    return problems
