"""Consul's gossip tags: what a server announces, and how others recognize it.

Other modules add tags: ``format`` and ``pyconsul`` (formats.py), ``sync_refused`` (model/sync.py), and the settings
``translate_wan_addrs``, ``kv_max_value_size`` and ``txn_max_req_len`` if they are enabled or raised.
"""

import re
from collections.abc import Mapping

import msgspec

from pyconsul.codec.duration import format_seconds
from pyconsul.codec.host_port import join_host_port
from pyconsul.formats import FORMAT_1, RELEASE_TAG, RELEASES, format_of, own_tags
from pyconsul.gossip.pool.config import SERVER_ROLE
from pyconsul.version import BUILD_TAG

_BUILD = re.compile(r"\d+\.\d+\.\d+")


class ServerInfo(msgspec.Struct, frozen=True):
    """A gossip member that is a server, as its tags describe it.

    ``status`` is 1 for alive, 2 for leaving, 3 for left, and 4 for failed. ``format`` and ``release`` are the data
    format and the pyconsul version that the server advertises (formats.py).
    """

    name: str
    id: str
    datacenter: str
    host: str
    port: int
    expect: int
    bootstrap: bool
    read_replica: bool
    raft_version: str
    build: str
    status: int
    format: int | None = None
    release: str = ""

    @property
    def rpc_address(self) -> str:
        return join_host_port(self.host, self.port)


def _common_tags(role: str, node_id: str, datacenter: str) -> dict[str, str]:
    return {
        "role": role,
        "dc": datacenter,
        "segment": "",
        "id": node_id,
        "vsn": "2",
        "vsn_min": "2",
        "vsn_max": "3",
        "build": BUILD_TAG,
        "acls": "0",
        **own_tags(),
    }


def server_tags(
    node_id: str,
    datacenter: str,
    rpc_port: int,
    bootstrap: bool,
    expect: int,
    wan_join_port: int | None,
    acls: bool = False,
) -> dict[str, str]:
    """Returns the gossip tags of a server. An ``expect`` of 0 is not announced.

    ``acls`` says that ACLs are enabled; Consul's agents before 1.11 stay in legacy ACL mode until all servers announce
    that.
    """
    tags = {
        **_common_tags(SERVER_ROLE, node_id, datacenter),
        "raft_vsn": "3",
        "port": str(rpc_port),
        "ft_fs": "1",
        "ft_si": "1",
    }
    if wan_join_port is not None:
        tags["wan_join_port"] = str(wan_join_port)
    if acls:
        tags["acls"] = "1"
    if bootstrap:
        tags["bootstrap"] = "1"
    if expect > 0:
        tags["expect"] = str(expect)
    return tags


def client_tags(node_id: str, datacenter: str, reconnect_seconds: float) -> dict[str, str]:
    """Returns the gossip tags of a client agent.

    ``reconnect_seconds`` is how long other agents remember this member after a failure, or 0 for their default.
    """
    tags = _common_tags("node", node_id, datacenter)
    if reconnect_seconds > 0:
        tags["rc_tm"] = format_seconds(reconnect_seconds)
    return tags


def parse_server(name: str, host: str, status: int, tags: Mapping[str, str]) -> ServerInfo | None:
    """Returns the server that a gossip member describes, or None if the member is no server or has invalid tags."""
    if tags.get("role") != SERVER_ROLE:
        return None
    build = tags.get("build", "")
    if not _BUILD.match(build):
        return None
    try:
        port = int(tags["port"])
        int(tags["vsn"])
        expect = int(tags.get("expect", "0"))
        for key in ("wan_join_port", "raft_vsn", *(key for key in tags if key.startswith("ft_"))):
            int(tags.get(key, "0"))
    except KeyError, ValueError:
        return None
    return ServerInfo(
        name=name,
        id=tags.get("id", ""),
        datacenter=tags.get("dc", ""),
        host=host,
        port=port,
        expect=expect,
        bootstrap="bootstrap" in tags,
        read_replica="read_replica" in tags or "nonvoter" in tags,
        raft_version=tags.get("raft_vsn", "0"),
        build=build.partition(":")[0],
        status=status,
        format=format_of(tags),
        release=tags.get(RELEASE_TAG, RELEASES[FORMAT_1]),
    )
