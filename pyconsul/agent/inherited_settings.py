"""Settings of the servers that matter at client agents, which learn of them by gossip tags.

The agent that receives a request applies its own size limits and ``translate_wan_addrs``. So a client agent adopts the
servers' higher limits, and warns if only the servers translate addresses.
"""

from collections.abc import Mapping, Sequence

import msgspec

from pyconsul.config.checks import CHANGE_BYTES_MAX
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.config.sections import SIZE_LIMITS, Limits
from pyconsul.config.setting import default

ONLY_SERVERS_TRANSLATE = (
    "The servers have translate_wan_addrs, but this agent does not: it returns the LAN addresses of other "
    "datacenters. Set translate_wan_addrs = true here, too"
)


def size_limit_tags(config: RuntimeConfig) -> dict[str, str]:
    """Returns the gossip tags that advertise a server's increased size limits. With the defaults, there are none."""
    tags = {}
    for name in SIZE_LIMITS if config.server else ():
        if (size := getattr(config.limits, name)) > getattr(default(Limits), name):
            tags[name] = str(size)
    return tags


def with_limits_of_servers(config: RuntimeConfig, tags_of_servers: Sequence[Mapping[str, str]]) -> RuntimeConfig:
    """Returns a client agent's configuration, with each unset size limit raised to the largest that a server has.

    No limit is raised beyond ``CHANGE_BYTES_MAX``.
    """
    sizes = {}
    for name in set(SIZE_LIMITS) - set(config.limits.explicit_sizes):
        advertised = [int(tags[name]) for tags in tags_of_servers if tags.get(name, "").isdecimal()]
        sizes[name] = min(max([getattr(config.limits, name), *advertised]), CHANGE_BYTES_MAX)
    return msgspec.structs.replace(config, limits=msgspec.structs.replace(config.limits, **sizes))
