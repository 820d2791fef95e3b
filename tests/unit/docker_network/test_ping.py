"""The datagrams between the plugins."""

from types import SimpleNamespace

from hypothesis import given
from hypothesis import strategies as st

from pyconsul.docker_network.overlay.identity import Identity
from pyconsul.docker_network.overlay.names import Holder
from pyconsul.docker_network.ping import HOLDERS, Pinger, Pongs
from pyconsul.system.clock import SystemClock


@given(st.integers(0, 100), st.binary(max_size=40))
def test_address_owner_list_arrives_complete_in_small_datagrams_despite_garbage_packets(count, garbage):
    sent, received = [], []
    sender, receiver = (Pinger(Identity(), Pongs(SystemClock()), received.extend) for _ in range(2))
    sender.connection_made(SimpleNamespace(sendto=lambda data, address: sent.append(data)))
    holders = [Holder(0x700000, f"fd00:1:2:3::{number}", 1 << 30, [1 << 31] * 4) for number in range(count)]
    sender.send_holders("192.0.2.2", holders)
    receiver.datagram_received(HOLDERS + garbage, ("192.0.2.1", 1))
    received.clear()  # The random bytes may be a valid list.
    for data in sent:
        assert len(data) < 1280
        receiver.datagram_received(data, ("192.0.2.1", 1))
    assert received == holders
