"""What the consensus server reads out of gossip."""

import ipaddress

from pyconsul.gossip.member import ALIVE, FAILED, VERSIONS, Member
from pyconsul.raft.messages import Configuration, Server
from pyconsul.server.membership import Membership, by_id
from pyconsul.server.tags import server_tags


class Gossip:
    """A pool that knows these members."""

    running = True

    def __init__(self, *members: Member) -> None:
        self._members = list(members)

    def members(self, role: str | None = None) -> list[Member]:
        return self._members

    def member(self, name: str) -> Member | None:
        return next((member for member in self._members if member.name == name), None)

    def fire_event(self, name: str, payload: bytes) -> None:
        """Nobody listens."""

    async def force_leave(self, name: str, prune: bool) -> bool:
        return False


def server(name: str, host: str, status: int) -> Member:
    return Member(
        name,
        ipaddress.ip_address(host).packed,
        8301,
        server_tags("s2-id", "dc1", 8300, False, 3, None),
        status,
        VERSIONS,
    )


def test_a_renamed_server_is_known_by_its_live_name() -> None:
    old, new = server("old", "10.0.0.2", FAILED), server("new", "10.0.0.3", ALIVE)
    for members in ((old, new), (new, old)):
        known = by_id(Membership(Gossip(*members)).servers(), Configuration(()))
        assert [(key, found.name, found.rpc_address) for key, found in known.items()] == [
            ("s2-id", "new", "10.0.0.3:8300")
        ]


def test_the_server_at_the_configured_address_wins_over_a_copy_with_its_id() -> None:
    original, copy = server("s2", "10.0.0.2", ALIVE), server("copy", "10.0.0.3", ALIVE)
    configuration = Configuration((Server("s2-id", "10.0.0.2:8300", True),))
    for members in ((original, copy), (copy, original)):
        assert by_id(Membership(Gossip(*members)).servers(), configuration)["s2-id"].name == "s2"


def test_servers_announce_whether_acls_are_enabled() -> None:
    announced = [server_tags("id", "dc1", 8300, False, 0, None, acls=enabled)["acls"] for enabled in (False, True)]
    assert announced == ["0", "1"]
