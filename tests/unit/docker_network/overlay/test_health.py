"""What ``docker-network status`` finds wrong between hosts."""

from __future__ import annotations

import msgspec

from pyconsul.docker_network.overlay.health import find_problems
from pyconsul.docker_network.overlay.records import Host
from pyconsul.docker_network.overlay.view import HOSTS, View
from pyconsul.model.kv import KVEntry


def view(**reaches: list[str] | None) -> View:
    """Hosts with those that they reach; None: the host is not alive."""
    return View(
        KVEntry(
            f"{HOSTS}{name}".encode(),
            msgspec.json.encode(Host("", reaches=its or [])),
            0,
            1,
            1,
            0,
            "" if its is None else "s",
        )
        for name, its in reaches.items()
    )


def test_a_healthy_overlay_has_no_problems() -> None:
    assert find_problems(view(a=["b"], b=["a"])) == []
    assert find_problems(view()) == []


def test_a_closed_tunnel_is_reported() -> None:
    (problem,) = find_problems(view(a=["b"], b=["a", "c"], c=["a", "b"]))
    assert problem.startswith("No packets of networks get from a to c and back: UDP port 4789 must be open")


def test_a_dead_host_has_no_other_problem() -> None:
    (problem,) = find_problems(view(a=[], b=None))
    assert problem.startswith("b is not there")
    assert problem.endswith("pyconsul docker-network forget b")
    (problem,) = find_problems(view(**{"b;date": None}))
    assert problem.endswith("forget 'b;date'")
