"""Servers as the WAN gossip pool describes them."""

from pyconsul.gossip.member import ALIVE
from pyconsul.server.tags import ServerInfo


def server(number: int, datacenter: str = "dc1", status: int = ALIVE) -> ServerInfo:
    return ServerInfo(
        f"s{number}.{datacenter}", "", datacenter, "127.0.0.1", number, 0, False, False, "3", "1.16.1", status
    )
