"""The response of ``GET /v1/agent/self``, and members and coordinates as the HTTP API returns them."""

import asyncio
from typing import Any

from pyconsul.agent.info.stats import Stats
from pyconsul.agent.local_node import node_meta
from pyconsul.codec.fields import a_map, free
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.config.sections import NOT_SERVED
from pyconsul.gossip.coordinate import VivaldiCoordinate
from pyconsul.gossip.member import Member
from pyconsul.server.backend import MemberInfo
from pyconsul.version import BUILD_DATE, CONSUL_API_VERSION

PARTITION_TAG = "ap"
"""The gossip tag of a member's admin partition, which the HTTP API does not return."""

NO_XDS = {
    "SupportedProxies": {"envoy": []},
    "Port": NOT_SERVED,
    "Ports": {"Plaintext": NOT_SERVED, "TLS": NOT_SERVED},
}
"""The section ``xDS`` of the response. It lists nothing, because pyconsul's agents configure no proxies."""


class DebugConfigCache:
    """Caches ``DebugConfig`` until the configuration is reloaded."""

    def __init__(self) -> None:
        self._config: RuntimeConfig | None = None
        self._rendered: dict[str, Any] = {}

    async def of(self, config: RuntimeConfig, node_id: str) -> dict[str, Any]:
        """Returns a configuration's ``DebugConfig``.

        It is rendered only once, and in a thread, because that is slow with many services.
        """
        if self._config is config:
            return self._rendered
        from pyconsul.agent.info.debug_config import debug_config  # The agent's start does not need this module.

        rendered = await asyncio.to_thread(debug_config, config, node_id)
        self._config, self._rendered = config, rendered
        return rendered


def self_info(
    config: RuntimeConfig,
    node_id: str,
    rendered: dict[str, Any],
    own: MemberInfo,
    coordinate: VivaldiCoordinate,
    stats: Stats,
) -> dict[str, Any]:
    """Builds the response of ``GET /v1/agent/self``.

    ``rendered`` is the ``DebugConfig``, and ``own`` is this agent's member of the LAN pool.
    """
    return {
        "Config": {
            "Datacenter": config.datacenter,
            "PrimaryDatacenter": config.primary_datacenter,
            "NodeName": config.node_name,
            "NodeID": node_id,
            "Revision": "",
            "Server": config.server,
            "Version": CONSUL_API_VERSION,
            "BuildDate": BUILD_DATE,
        },
        "DebugConfig": rendered,
        "Coord": {
            "Vec": list(coordinate.vector),
            "Error": coordinate.error,
            "Adjustment": coordinate.adjustment,
            "Height": coordinate.height,
        },
        "Member": {
            "Name": own.name,
            "Addr": own.address,
            "Port": own.port,
            "Tags": own.tags,
            "Status": own.status,
            "ProtocolMin": own.protocol_min,
            "ProtocolMax": own.protocol_max,
            "ProtocolCur": own.protocol_cur,
            "DelegateMin": own.delegate_min,
            "DelegateMax": own.delegate_max,
            "DelegateCur": own.delegate_cur,
        },
        "Stats": free(stats),
        "Meta": node_meta(config),
        "xDS": NO_XDS,
    }


def member_info(member: Member) -> MemberInfo:
    tags = {name: value for name, value in member.tags.items() if name != PARTITION_TAG}
    return MemberInfo(
        member.name, member.address_text, member.port, a_map(tags), member.status, *member.all_versions
    )  # fmt: skip
