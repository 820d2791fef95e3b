"""The file with the engine's networks."""

from pathlib import Path

from pyconsul.docker_network.known_networks import KnownNetworks
from pyconsul.docker_network.overlay.records import Network


def network(vni: int, name: str = "prod") -> Network:
    return Network(vni, "10.77.0.0/24", "10.77.0.1", "docker1", name=name, options={"encrypted": ""})


def test_the_plugins_saved_docker_networks_are_loaded_again_from_its_data_directory(tmp_path: Path) -> None:
    known = KnownNetworks(tmp_path / "data")
    for number, vni in (("aaa", 7), ("bbb", 8)):
        known.add(number, network(vni))
    known.add("ccc", network(9, name=""))
    known.remove("aaa")
    again = KnownNetworks(tmp_path / "data")
    assert again.networks == {"bbb": network(8), "ccc": network(9, name="")}
    assert (again.ids(8), again.named(8), again.named(9)) == (["bbb"], network(8), None)


def test_corrupt_networks_file_loads_as_empty(tmp_path: Path) -> None:
    (tmp_path / "networks.json").write_text('{"aaa": 7}')
    assert KnownNetworks(tmp_path).networks == {}
