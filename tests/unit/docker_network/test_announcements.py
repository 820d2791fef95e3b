"""The frames that tell where an address is, read by the rules of the protocols."""

import struct
from ipaddress import ip_address

from pyconsul.docker_network.announcements import announcement

MAC = "02:42:0a:4d:00:02"


def test_an_ipv4_address_is_announced_by_gratuitous_arp() -> None:
    """Asked by itself for itself, by ARP."""
    frame = announcement("10.77.0.2", MAC)
    assert frame[:14] == b"\xff" * 6 + bytes.fromhex("02420a4d00020806")
    sender, _, target = struct.unpack(">4s6s4s", frame[28:])
    assert sender == target == ip_address("10.77.0.2").packed


def test_an_ipv6_address_is_announced_to_all_nodes_with_a_valid_checksum() -> None:
    """Its checksum over the packet and the addresses is right."""
    frame = announcement("fd00:5::2", MAC)
    assert frame[:14] == bytes.fromhex("33330000000102420a4d000286dd")
    size, protocol, hops = struct.unpack(">HBB", frame[18:22])
    message = frame[54:]
    assert (size, protocol, hops) == (len(message), 58, 255)
    assert (message[0], message[8:24], message[26:]) == (136, frame[22:38], frame[6:12])
    words = struct.unpack(">40H", frame[22:54] + struct.pack(">II", size, protocol) + message + bytes(8))
    assert sum(words) % 0xFFFF == 0
