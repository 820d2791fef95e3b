"""Finds inconsistencies in Docker's keys, and computes the repairs.

Engines write many keys one after the other, so nearly every rule is broken for some milliseconds during normal work.
Only what is unchanged between two scans, some seconds apart, counts as damage. The repairs match the second scan.

Data that an engine still needs is not damage: the endpoints of a host that is down stay until it is back. If a value
cannot be read, nothing that may depend on it is considered unused.
"""

from collections.abc import Callable, Hashable, Iterable
from itertools import batched, islice

import msgspec

from pyconsul.docker.damage import Damage, RepairWrite, deletion, new_value
from pyconsul.docker.numberset import NumberSet
from pyconsul.docker.records import EndpointCount, Numbers, Pools, decode, vxlan_ids, whole_pool
from pyconsul.docker.scan import Scan
from pyconsul.errors import DecodeError

SCAN_INTERVAL_SECONDS = 5.0
"""The interval between the two scans. Creating a network or starting a container takes engines about a second."""

CHANGES_MAX = 64
"""The most operations in one transaction. The next scan finds what did not fit into a repair."""

ABSENT_MAX = CHANGES_MAX // 2
"""The most operations in one transaction that require a deleted network to be still absent."""

FIRST_VXLAN_ID = 256
VXLAN_IDS_MAX = 1000
"""The most VXLAN IDs that one repair releases."""


def find_damages(before: Scan, now: Scan) -> list[Damage]:
    """Returns the inconsistencies that are present in both scans of Docker's keys."""
    return [damage for rule in RULES for damage in rule(before, now)]


def _persistent[Subject: (str, int)](
    find: Callable[[Scan], dict[Subject, Hashable]], before: Scan, now: Scan
) -> list[Subject]:
    """Returns the suspect networks, pools or VXLAN IDs that are unchanged between two scans, in sorted order.

    ``find`` maps each suspect in a scan to a version, such as its modify index, which must be equal in both scans.
    """
    found = find(now).items()
    return sorted(subject for subject, _ in (found if now is before else found & find(before).items()))


def half_removed(before: Scan, now: Scan) -> list[Damage]:
    """Finds the networks whose removal was interrupted."""
    damages = []
    for network in _persistent(_in_removal, before, now):
        if network in now.counts:
            harm = "Docker does not list it any more, but removes the rest only when an engine starts again."
        else:
            harm = "Every Docker engine that starts crashes until this is cured. Those that run go on."
        changes = [deletion(entry) for entry in now.keys_of(network)[:CHANGES_MAX]]
        damages.append(Damage(f"Network {_name(now, network)} was removed only halfway", harm, network, changes))
    return damages


def _in_removal(scan: Scan) -> dict[str, Hashable]:
    return {
        network: entry.modify_index
        for network, entry in scan.networks.items()
        if (value := scan.network(network)) and value.in_delete
    }


def miscounted(before: Scan, now: Scan) -> list[Damage]:
    """Finds the networks whose stored endpoint count differs from their actual number of endpoints."""
    damages = []
    for network in _persistent(_differently_counted, before, now):
        stored, counted = len(now.endpoints.get(network, ())), now.count(network)
        right = msgspec.json.encode(EndpointCount(stored))
        if network in now.counts:
            change = new_value(now.counts[network], right)
        else:
            key = f"{now.root}endpoint_count/{network}/"
            change = RepairWrite(key, now.networks[network].flags, 0, None, right)
        if counted is None:
            harm = "Docker can neither connect containers to it nor remove it."
        elif counted > stored:
            harm = "Docker refuses to remove it, because it believes that containers are connected."
        else:
            harm = "Docker would remove it although containers are connected."
        shown = "does not count them" if counted is None else f"counts {counted}"
        what = f"Network {_name(now, network)} has {_plural(stored, 'endpoint')}, but Docker {shown}"
        damages.append(Damage(what, harm, network, [change]))
    return damages


def _differently_counted(scan: Scan) -> dict[str, Hashable]:
    found: dict[str, Hashable] = {}
    for network in scan.networks:
        value = scan.network(network)
        if value is None or value.in_delete or value.config_only:
            continue
        if scan.count(network) != len(scan.endpoints.get(network, ())):
            found[network] = scan.counts[network].modify_index if network in scan.counts else 0
    return found


def orphaned_keys(before: Scan, now: Scan) -> list[Damage]:
    """Finds the keys that deleted networks have left behind."""
    left = [(network, entry) for network in _persistent(_orphaned, before, now) for entry in now.keys_of(network)]
    damages = []
    for some in batched(left, CHANGES_MAX - ABSENT_MAX, strict=False):
        what, harm = f"{_plural(len(some), 'key')} without a network", "Engines neither need nor remove them."
        absent = _network_keys(now, {network for network, _ in some})
        damages.append(Damage(what, harm, "", [deletion(entry) for _, entry in some], absent))
    return damages


def _network_keys(scan: Scan, networks: Iterable[str]) -> list[str]:
    """Returns the keys that these networks had, as many as a repair can require to be absent."""
    return [f"{scan.root}network/{network}/" for network in sorted(networks)[:ABSENT_MAX]]


def _orphaned(scan: Scan) -> dict[str, Hashable]:
    networks = (scan.counts.keys() | scan.overlays.keys() | scan.endpoints.keys()) - scan.networks.keys()
    return {network: max(entry.modify_index for entry in scan.keys_of(network)) for network in networks}


def unused_pools(before: Scan, now: Scan) -> list[Damage]:
    """Finds the address pools that no network uses."""
    absent = _network_keys(now, _orphaned(now))
    unused = _persistent(_pools_without_network, before, now)[: CHANGES_MAX - 1 - len(absent)]
    if not unused:
        return []
    changes = [deletion(now.addresses[pool]) for pool in unused if pool in now.addresses]
    listed = [pool for pool in unused if pool in now.pools().subnets]
    if now.pools_entry is not None and listed:
        changes.insert(0, new_value(now.pools_entry, msgspec.json.encode(_without(now.pools(), listed))))
    what = (
        f"{_plural(len(unused), 'address pool')} without a network: {_few([pool.split('/', 1)[1] for pool in unused])}"
    )
    harm = "Docker refuses these addresses to new networks: “Pool overlaps with other one”."
    return [Damage(what, harm, "", changes, absent)]


def _without(pools: Pools, unused: list[str]) -> Pools:
    for pool in unused:
        part = pools.subnets.pop(pool)
        whole = pools.subnets.get(whole_pool(pool))
        if whole is not None:
            whole.ref_count -= part.ref_count
    return pools


def _pools_without_network(scan: Scan) -> dict[str, Hashable]:
    """Maps each unused address pool to a modify index, which shows whether the pool changes between scans.

    The index is that of the pool's address bitmap. A sub-pool has no bitmap, so it gets the index of the list of pools.
    """
    used: set[str] = set()
    try:
        known = scan.pools().subnets.keys() | scan.addresses.keys()
        for network in scan.networks:
            value = scan.network(network)
            if value is None:
                return {}
            used |= value.pools()
    except DecodeError:
        return {}
    return {pool: entry.modify_index for pool in known - used if (entry := scan.addresses.get(pool, scan.pools_entry))}


def unused_vxlan_ids(before: Scan, now: Scan) -> list[Damage]:
    """Finds the VXLAN IDs that are allocated, but not used by any network."""
    unused = _persistent(_vxlan_ids_without_network, before, now)
    if not unused or now.vxlan_ids is None:
        return []
    value: Numbers = decode(now.vxlan_ids.value, Numbers)
    value.sequence = NumberSet.decode(value.sequence).without(number - FIRST_VXLAN_ID for number in unused).encode()
    what = f"{_plural(len(unused), 'VXLAN id')} without a network: {_few(list(map(str, unused)))}"
    harm = "New networks cannot have them. There are 16 million, so this does no harm for long."
    change = new_value(now.vxlan_ids, msgspec.json.encode(value))
    return [Damage(what, harm, "", [change], _network_keys(now, _orphaned(now)))]


def _vxlan_ids_without_network(scan: Scan) -> dict[int, Hashable]:
    """Maps each allocated but unused VXLAN ID to the modify indexes that must not change between scans.

    The indexes cover the overlay records of all networks, because Docker allocates an ID before storing it in a
    network.
    """
    if scan.vxlan_ids is None:
        return {}
    used: set[int] = set()
    try:
        for network in scan.networks.keys() & scan.overlays.keys():
            used |= vxlan_ids(scan.overlays[network].value)
        taken = NumberSet.decode(decode(scan.vxlan_ids.value, Numbers).sequence)
    except DecodeError:
        return {}
    state = frozenset(entry.modify_index for entry in (scan.vxlan_ids, *scan.overlays.values()))
    unused = (number + FIRST_VXLAN_ID for number in taken if number + FIRST_VXLAN_ID not in used)
    return dict.fromkeys(islice(unused, VXLAN_IDS_MAX), state)


def _name(scan: Scan, network: str) -> str:
    value = scan.network(network)
    return value.name if value is not None and value.name else network[:12]


def _plural(count: int, thing: str) -> str:
    return f"{count} {thing}" if count == 1 else f"{count} {thing}s"


def _few(names: list[str]) -> str:
    return ", ".join(names[:5]) + (f" and {len(names) - 5} more" if len(names) > 5 else "")


RULES = (half_removed, miscounted, orphaned_keys, unused_pools, unused_vxlan_ids)
