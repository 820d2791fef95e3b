"""How an agent registers its own node in the catalog."""

from pyconsul.codec.fields import a_map
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.model.catalog import Node
from pyconsul.version import CONSUL_API_VERSION


def node_meta(config: RuntimeConfig) -> dict[str, str]:
    """Returns the node's metadata: the configured keys, the version, and the network segment (always the default)."""
    return a_map({"consul-network-segment": "", "consul-version": CONSUL_API_VERSION, **config.node_meta})


def own_node(config: RuntimeConfig, node_id: str) -> Node:
    """Returns the agent's node record for the catalog. It has the gossip address, which the leader registers too."""
    addresses = config.addresses
    lan = addresses.serf_lan_advertise
    host = lan.host if lan is not None else addresses.advertise
    locality = {"Region": config.region, "Zone": config.zone} if config.region else None
    return Node(
        node_id,
        config.node_name,
        host,
        config.datacenter,
        a_map(addresses.tagged),
        node_meta(config),
        locality=locality,
    )
