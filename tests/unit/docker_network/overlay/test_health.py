"""What ``docker-network status`` finds wrong between hosts."""

import msgspec

from pyconsul.docker_network.overlay.health import find_problems
from pyconsul.docker_network.overlay.records import BrokenPath, Host
from pyconsul.docker_network.overlay.view import HOSTS, View
from pyconsul.model.kv import KVEntry


def view(*broken: BrokenPath, **reaches: list[str] | None) -> View:
    """Hosts with those that they reach; None: the host is not alive."""
    return View(
        KVEntry(
            f"{HOSTS}{name}".encode(),
            msgspec.json.encode(Host(f"address of {name}", reaches=its or [], broken_paths=list(broken))),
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


def test_a_list_without_hosts_is_reported_with_a_request_for_a_token() -> None:
    (problem,) = find_problems(view())
    assert problem.startswith("No host is listed. If the cluster has ACLs, give this command a token")


def test_tunnel_that_passes_no_packets_is_reported_with_the_udp_port_to_open() -> None:
    (problem,) = find_problems(view(a=["b"], b=["a", "c"], c=["a", "b"]))
    assert problem.startswith("No packets of networks get from a to c and back: UDP port 4789 must be open")


def test_dead_host_is_reported_once_with_the_forget_command() -> None:
    (problem,) = find_problems(view(a=[], b=None))
    assert problem.startswith("b is not there")
    assert problem.endswith("pyconsul docker-network forget b")
    (problem,) = find_problems(view(**{"b;date": None}))
    assert problem.endswith("forget 'b;date'")


def test_reachable_host_without_a_session_is_reported_as_cut_off_from_the_servers_not_dead() -> None:
    (problem,) = find_problems(view(a=["b"], b=None))
    assert problem.startswith("The plugin on b has no contact with the servers")


def test_old_name_of_a_renamed_host_is_reported_as_replaced_not_as_firewalled() -> None:
    renamed = KVEntry(f"{HOSTS}c".encode(), msgspec.json.encode(Host("address of b", reaches=["a"])), 0, 2, 2, 0, "s")
    (problem,) = find_problems(View([*view(a=["c"], b=["a"]).entries(), renamed]))
    assert problem.startswith("c has the address of b now") and problem.endswith("forget b")


def test_paths_that_lose_large_or_encrypted_packets_are_reported_with_their_remedies() -> None:
    broken = BrokenPath("address of b", False, 1500), BrokenPath("address of b", True, 0), BrokenPath("gone", True, 900)
    large, encrypted = find_problems(view(*broken, a=["b"], b=["a"]))
    assert large.startswith("Packets of 1500 bytes do not get from a to b") and "driver.mtu=" in large
    assert encrypted.startswith("No packets of encrypted networks get from a to b") and "51821" in encrypted
