"""Damage is what interrupted commands leave behind, and nothing else; the cures take it away, and nothing else."""

import json
from itertools import chain, combinations, product

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.docker.rules import find_damages
from pyconsul.docker.scan import Scan
from tests.unit.docker.engines import ROOT, Engines, Steps, run

A, B = "10.0.0.0/24", "10.0.1.0/24"


def busy_engines() -> Engines:
    """Network n with two containers."""
    engines = Engines()
    run(engines.create("n", A))
    run(engines.start("n", A, 1))
    run(engines.start("n", A, 2))
    return engines


def commands(engines: Engines) -> list[Steps]:
    """One after the other, they come back to where they began."""
    return [
        engines.create("m", B), engines.start("m", B, 1), engines.start("n", A, 3), engines.stop("m", B, 1),
        engines.stop("n", A, 3), engines.remove("m", B),
    ]  # fmt: skip


def looks_of(engines: Engines, command: Steps) -> list[Scan]:
    """After each write."""
    return [*[engines.look() for _ in command], engines.look()]


def test_no_damage_is_reported_while_networks_and_containers_are_created_and_removed() -> None:
    engines = busy_engines()
    looks = [looks_of(engines, command) for command in commands(engines)]
    for earlier, later in combinations(looks, 2):
        for before, now in product(earlier, later):
            assert find_damages(before, now) == []
    assert any(find_damages(look, look) for look in chain(*looks)), "one look would raise false alarms"


def cure_all(engines: Engines) -> int:
    """How many rounds it took."""
    for rounds in range(4):
        look = engines.look()
        damages = find_damages(look, look)
        if not damages:
            return rounds
        for damage in damages:
            assert engines.cure(damage), damage
    raise AssertionError("there is no end to it")


@given(st.integers(0, 5), st.integers(0, 7))
def test_docker_command_interrupted_at_any_step_is_repaired_without_harming_other_networks(
    which: int, steps: int
) -> None:
    engines = busy_engines()
    healthy = engines.stored()
    for command in commands(engines)[:which]:
        run(command)
    stopped = commands(engines)[which]
    for _ in range(steps):
        next(stopped, None)
    cure_all(engines)
    keys = engines.stored()
    look = engines.look()
    assert find_damages(look, look) == []
    for path in ("network/n/", "overlay/network/n/", "endpoint/n/1/", "endpoint/n/2/"):
        assert keys[path] == healthy[path]


def damages_of(engines: Engines) -> dict[str, tuple[str, dict[str, bytes | None]]]:
    """What is wrong, with its harm and what the cure writes."""
    look = engines.look()
    found = {}
    for damage in find_damages(look, look):
        changes = {change.key.removeprefix(ROOT): change.after for change in damage.changes}
        found[damage.what] = damage.harm, changes
    return found


def test_half_removed_network_without_an_endpoint_count_is_reported_for_deletion() -> None:
    engines = busy_engines()
    run(engines.create("m", B))
    removal = engines.remove("m", B)
    while "endpoint_count/m/" in engines.stored():
        next(removal)
    harm = "Every Docker engine that starts crashes until this is cured. Those that run go on."
    assert damages_of(engines) == {"Network net-m was removed only halfway": (harm, {"network/m/": None})}


@pytest.mark.parametrize(
    ("stored", "shown", "harm"),
    [
        ({"Count": 7}, "counts 7", "Docker refuses to remove it, because it believes that containers are connected."),
        ({"Count": 0}, "counts 0", "Docker would remove it although containers are connected."),
        ("?", "does not count them", "Docker can neither connect containers to it nor remove it."),
        (None, "does not count them", "Docker can neither connect containers to it nor remove it."),
    ],
)
def test_a_wrong_endpoint_count_is_found_and_repaired(stored: object, shown: str, harm: str) -> None:
    engines = busy_engines()
    engines.write("endpoint_count/n/", stored) if stored else engines.delete("endpoint_count/n/")
    what = f"Network net-n has 2 endpoints, but Docker {shown}"
    assert damages_of(engines) == {what: (harm, {"endpoint_count/n/": b'{"Count":2}'})}
    assert cure_all(engines) == 1


def test_repair_deletes_orphaned_pools_and_ranges_but_keeps_a_parent_pool_in_use() -> None:
    engines = busy_engines()
    part = f"GlobalDefault/{A}/10.0.0.128/25"
    space = {"AddressSpace": "GlobalDefault", "Subnet": A, "ChildSubnet": ""}
    whole = engines.pools[f"GlobalDefault/{A}"]
    engines.pools[part] = {"ParentKey": space, "Pool": A, "Range": {"Start": 128, "End": 255}, "RefCount": 1}
    engines.pools[f"GlobalDefault/{A}"] = {**whole, "RefCount": 2}
    lost = engines.create("m", B)
    next(lost)
    next(lost)
    [(what, (_, changes))] = damages_of(engines).items()
    assert what == f"2 address pools without a network: {A}/10.0.0.128/25, {B}"
    pools = changes.pop("ipam/default/config/GlobalDefault/")
    assert pools is not None
    assert json.loads(pools) == {"Scope": "global", "Subnets": {f"GlobalDefault/{A}": whole}}
    assert changes == {f"ipam/default/data/GlobalDefault/{B}/": None}


def test_no_pool_or_vxlan_id_is_reported_orphaned_while_a_network_is_unreadable() -> None:
    engines = busy_engines()
    next(engines.create("m", B))
    engines.vxlan_ids["m"] = 300
    engines.write_vxlan_ids()
    assert list(damages_of(engines)) == [f"1 address pool without a network: {B}", "1 VXLAN id without a network: 300"]
    engines.write("network/n/", "?")
    engines.write("overlay/network/n/", "?")
    assert damages_of(engines) == {}


def test_repair_of_many_orphaned_keys_is_split_into_several_transactions() -> None:
    engines = busy_engines()
    for number in range(100):
        engines.write(f"endpoint/gone/{number}/", {})
        engines.write(f"endpoint_count/gone{number}/", {})
    look = engines.look()
    damages = find_damages(look, look)
    assert sum(len(damage.changes) for damage in damages) == 200
    assert max(len(damage.operations()) for damage in damages) == 64
    assert cure_all(engines) == 1


def test_no_repair_writes_anything_if_the_deleted_network_has_returned_since_the_scan() -> None:
    engines = busy_engines()
    network = json.loads(engines.stored()["network/n/"])
    engines.delete("network/n/")
    look = engines.look()
    damages = find_damages(look, look)
    engines.write("network/n/", network)
    assert [engines.cure(damage) for damage in damages] == [False] * 3  # its keys, its pool and its VXLAN ID


def test_repair_writes_nothing_if_a_key_changed_since_the_scan() -> None:
    engines = busy_engines()
    next(engines.remove("n", A))
    before = engines.stored()
    look = engines.look()
    [damage] = find_damages(look, look)
    engines.write("endpoint/n/2/", {"renamed": True})
    assert not engines.cure(damage)
    assert engines.stored() == before | {"endpoint/n/2/": b'{"renamed":true}'}
