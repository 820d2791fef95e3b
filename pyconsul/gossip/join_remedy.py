"""Suggests a fix for a join that reached the wrong pool or port, based on the error text of pyconsul or Consul."""

import re
from typing import NamedTuple

OTHER_PORTS = {8300: "RPC", 8500: "HTTP", 8501: "HTTPS", 8502: "gRPC", 8503: "gRPC", 8600: "DNS"}
LAN_PORT, WAN_PORT = 8301, 8302

_FAILED = re.compile(r"Failed to join (\[[\w:.%]+\]|[\d.]+):(\d+): (.*)")
_URL = re.compile(r"https?://(\[[\w:.%]+\]|[\w.-]+)")
_WRONG_DATACENTER = re.compile(r"part of wrong datacenter '([\w-]+)'")
_HTTP = re.compile(r"message type 72 |msgType \(72\)")
"""Matches the error for a join to an HTTP port: the H of ``HTTP/1.1`` is read as gossip message type 72."""
_NO_GOSSIP = re.compile(r"message type \d|msgType|msgpack|EOF|reset by peer|read tcp .{0,200} i/o timeout")


class JoinRemedy(NamedTuple):
    """The join to try instead of a failed one: ``host``, without a port, in the WAN or the LAN pool.

    ``text`` is the explanation that precedes the suggested command.
    """

    text: str
    host: str
    wan: bool


def join_remedy(error: str, wan: bool) -> JoinRemedy | None:
    """Returns a fix for a join error, or None unless the cause is a wrong pool, a wrong port or a URL.

    ``wan`` says whether the failed join was meant for the WAN pool.
    """
    for host, port, reason in _FAILED.findall(error):
        if remedy := _of_reason(host.strip("[]"), int(port), reason, wan):
            return remedy
    url = _URL.search(error)
    return JoinRemedy("Name a host, not the URL of its HTTP API", url[1].strip("[]"), wan) if url else None


def _of_reason(host: str, port: int, reason: str, wan: bool) -> JoinRemedy | None:
    if other := _WRONG_DATACENTER.search(reason):
        text = f"To belong to {other[1]}, this agent needs -datacenter={other[1]}. To connect the two datacenters, "
        return JoinRemedy(text + "let a server join the WAN pool of a server there", host, True)
    if "is in a WAN pool" in reason:
        return JoinRemedy("That is the gossip between datacenters. To connect two, let a server join it", host, True)
    if "is in a LAN pool" in reason or "is not a server" in reason:
        return JoinRemedy("That is the gossip within a datacenter. Name a server, without the port", host, True)
    instead = f"Name the gossip port; without a port, the agent tries its own and {WAN_PORT if wan else LAN_PORT}"
    if _HTTP.search(reason):
        return JoinRemedy(f"{port} is the HTTP port. {instead}", host, wan)
    if port in OTHER_PORTS:
        return JoinRemedy(f"{port} is usually the {OTHER_PORTS[port]} port. {instead}", host, wan)
    if port not in (LAN_PORT, WAN_PORT) and _NO_GOSSIP.search(reason):
        return JoinRemedy(f"Port {port} does not answer gossip, and may be for HTTPS, DNS or RPC. {instead}", host, wan)
    return None
