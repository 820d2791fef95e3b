"""What is stored of networks, and who the other hosts are."""

import msgspec

from pyconsul.docker_network.overlay.records import ContainerEndpoint, Endpoints, Host, Network, Networks
from pyconsul.docker_network.overlay.view import ENDPOINTS, HOSTS, NETWORKS, View
from pyconsul.formats import FORMAT
from pyconsul.model.kv import KVEntry
from tests.releases import layouts


def entry(name: str, host: Host, session: str) -> KVEntry:
    return KVEntry(f"{HOSTS}{name}".encode(), msgspec.json.encode(host), 0, 1, 1, 0, session)


def test_live_host_replaces_a_dead_host_of_the_same_address_in_the_peer_list() -> None:
    view = View(
        [
            entry("docker1", Host("192.0.2.1", "first"), "s1"),
            entry("docker1b", Host("192.0.2.3", "new"), "s2"),
            entry("docker3", Host("192.0.2.3", "old"), ""),
        ]
    )
    assert view.peers("192.0.2.1") == {"192.0.2.3": "new"}
    assert view.peers("192.0.2.3") == {"192.0.2.1": "first"}


def test_host_counts_as_absent_only_if_it_has_a_key_no_session_and_no_successor() -> None:
    view = View(
        [
            entry("present", Host("192.0.2.1", "first"), "s1"),
            entry("replaced", Host("192.0.2.1", "old"), ""),
            entry("unencrypted", Host("192.0.2.2"), ""),
            entry("absent", Host("192.0.2.3", "third"), ""),
        ]
    )
    assert view.absent_with_keys() == ["absent"]


def test_stored_overlay_records_keep_their_recorded_json_layout() -> None:
    """``networks.json`` is what each host keeps of its own ones."""
    kinds = {
        NETWORKS: Networks,
        f"{ENDPOINTS}VNI": Endpoints,
        f"{HOSTS}NAME": Host,
        "networks.json": dict[str, Network],
    }
    layouts.check_json("overlay", kinds, FORMAT)


def test_omitted_record_fields_decode_to_fixed_defaults() -> None:
    bare = b'{"vni":7340032,"subnet":"10.0.0.0/24","gateway":"10.0.0.1","maker":"docker1"}'
    view = View(
        [
            KVEntry(NETWORKS.encode(), b'{"networks":[' + bare + b"]}", 0, 1, 1),
            KVEntry(f"{ENDPOINTS}7340032".encode(), b'{"by_address":{"10.0.0.2":{"host":"docker1"}}}', 0, 1, 1),
        ]
    )
    network = Network(7340032, "10.0.0.0/24", "10.0.0.1", "docker1", "", "", False, {}, {}, "", "")
    assert view.networks == {7340032: network}
    assert view.endpoints == {7340032: Endpoints("", {"10.0.0.2": ContainerEndpoint("docker1", "", [])}, "")}
    assert msgspec.json.encode(network) == bare
