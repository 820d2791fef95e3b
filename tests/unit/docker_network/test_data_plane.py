"""When the data plane sets a WireGuard tunnel up again, and which networks it reports as missing."""

from unittest.mock import AsyncMock, Mock

import pytest
from msgspec.structs import replace

from pyconsul.docker_network import path_probe
from pyconsul.docker_network.data_plane import MUTE_CHECKS, DataPlane
from pyconsul.docker_network.links import LinkError
from pyconsul.docker_network.name_servers import NameServers
from pyconsul.docker_network.overlay.changes import Refused
from pyconsul.docker_network.overlay.records import Network
from pyconsul.docker_network.ping import Pinger, Pongs
from pyconsul.docker_network.segments import Segments

NETWORK = Network(0x700001, "10.77.0.0/24", "10.77.0.1", "docker1", name="secret", options={"encrypted": "true"})
PEER, SOUND_PEER = "192.0.2.2", "192.0.2.3"
KEYS = {PEER: "key2", SOUND_PEER: "key3"}


class Host:
    """A data plane without a kernel. Probes to PEER get lost from the size ``loses_from``, and all others arrive."""

    def __init__(self):
        self.loses_from, self.received_bytes, self.answers_pings = 0, 100, True
        self.segments = Mock(Segments)
        self.segments.make.return_value = self.segments.interface_mtu.return_value = 1500
        self.segments.encrypt.return_value = "key1"
        self.segments.received_bytes.side_effect = lambda: dict.fromkeys(KEYS.values(), self.received_bytes)
        pongs = Mock(Pongs, answers=lambda address: address != PEER or self.answers_pings)
        self.plane = DataPlane(self.segments, AsyncMock(NameServers), Mock(Pinger), pongs)

    async def unanswered(self, raw, probes):
        return {(address, size) for address, size in probes if address == PEER and size >= self.loses_from}

    async def check(self, times):
        """Checks the paths, and returns the peers that have been reset meanwhile."""
        self.segments.reset_peers.reset_mock()
        for _ in range(times):
            await self.plane.broken_paths([NETWORK])
        return [call.args[0] for call in self.segments.reset_peers.await_args_list]


@pytest.fixture
async def host(monkeypatch):
    made = Host()
    monkeypatch.setattr(path_probe, "unanswered", made.unanswered)
    await made.plane.start("192.0.2.1")
    await made.plane.set_peers(KEYS)
    return made


async def test_peer_from_which_nothing_arrives_is_reset_after_several_checks_and_again_as_long_as_that_lasts(host):
    for _ in range(2):
        assert await host.check(MUTE_CHECKS - 1) == []
        assert await host.check(1) == [{PEER: "key2"}]


async def test_slow_or_lossy_tunnel_that_loses_all_probes_but_still_delivers_something_is_left_alone(host):
    for _ in range(5):
        host.received_bytes += 32
        assert await host.check(MUTE_CHECKS - 1) == []


async def test_tunnel_that_loses_only_large_probes_is_left_alone(host):
    host.loses_from = 1000
    assert await host.check(2 * MUTE_CHECKS) == []


@pytest.mark.parametrize(("setting", "value"), [("answers_pings", False), ("loses_from", 10_000)])
async def test_count_of_silent_checks_begins_anew_after_an_outage_of_the_whole_path_or_an_answer(host, setting, value):
    await host.check(MUTE_CHECKS - 1)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(host, setting, value)
        assert await host.check(1) == []
    assert await host.check(MUTE_CHECKS - 1) == []


async def test_reset_does_not_bring_back_a_peer_that_was_shut_out_during_the_probes(host):
    async def shut_out():
        await host.plane.set_peers({**KEYS, PEER: ""})
        return {"key2": host.received_bytes}

    await host.check(MUTE_CHECKS - 1)
    host.segments.received_bytes.side_effect = shut_out
    assert await host.check(1) == []


async def test_network_with_ipv6_is_missing_if_the_hosts_mtu_has_become_too_low_for_it(host):
    network = replace(NETWORK, subnet6="fd00::/64")
    host.segments.interface_mtu.return_value = 1300
    with pytest.raises(Refused) as raised:
        await host.plane.make(network)
    assert host.plane.missing_networks([network])[network.vni].endswith(str(raised.value))


@pytest.mark.parametrize("is_removed", [False, True], ids=["repaired", "removed"])
async def test_network_whose_devices_cannot_be_set_up_is_missing_until_it_is_repaired_or_removed(host, is_removed):
    host.segments.encrypt.side_effect = [LinkError("the port is taken"), "key1"]
    with pytest.raises(LinkError):
        await host.plane.make(NETWORK)
    assert host.plane.missing_networks([NETWORK]) == {
        NETWORK.vni: "the last container could not start in it: the port is taken"
    }
    if is_removed:
        assert host.plane.missing_networks([]) == {}
    else:
        await host.plane.make(NETWORK)
    assert host.plane.missing_networks([NETWORK]) == {}
