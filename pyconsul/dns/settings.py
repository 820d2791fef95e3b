"""Settings of the DNS interface, as client agents send them to servers with a question."""

from typing import Annotated

import msgspec

from pyconsul.config.sections import DnsConfig
from pyconsul.config.setting import default

DEFAULTS = default(DnsConfig)

Seconds = Annotated[int, msgspec.Meta(ge=0, le=2**32 - 1)]
"""A duration that fits DNS's 32-bit fields. The range is checked when a server decodes a client agent's settings."""


class DnsSettings(msgspec.Struct, frozen=True):
    """The settings that govern how an agent answers DNS queries.

    Times are in seconds, and domains have no trailing dot. ``service_ttl`` maps service names, or prefixes such as
    ``web*``, to TTLs. ``udp_answer_limit`` limits the records in responses to clients without EDNS. ``a_record_limit``
    limits the addresses in any response; 0 means no limit.
    """

    domain: str = "consul"
    alt_domain: str = ""
    node_ttl: Seconds = 0
    service_ttl: dict[str, Seconds] = {}
    only_passing: bool = DEFAULTS.only_passing
    enable_additional_node_meta_txt: bool = DEFAULTS.enable_additional_node_meta_txt
    udp_answer_limit: int = DEFAULTS.udp_answer_limit
    a_record_limit: int = DEFAULTS.a_record_limit
    enable_truncate: bool = DEFAULTS.enable_truncate
    disable_compression: bool = DEFAULTS.disable_compression
    allow_stale: bool = DEFAULTS.allow_stale
    max_stale: float = DEFAULTS.max_stale_seconds
    soa_refresh: Seconds = DEFAULTS.soa_refresh
    soa_retry: Seconds = DEFAULTS.soa_retry
    soa_expire: Seconds = DEFAULTS.soa_expire
    soa_min_ttl: Seconds = DEFAULTS.soa_min_ttl
    recursors: tuple[str, ...] = ()
    """The upstream DNS servers, each as ``host:port``."""
    recursor_timeout: float = DEFAULTS.recursor_timeout_seconds
    random_recursor: bool = False
    translate_wan_addrs: bool = False
    """Whether to answer with WAN addresses for remote datacenters."""
    use_cache: bool = False
    cache_max_age: float = 0.0

    @property
    def domains(self) -> tuple[str, ...]:
        """The domain and the alternative domain in lower case, the longer first as it may be a subdomain of the
        other.
        """
        domains = (domain.lower() for domain in (self.domain, self.alt_domain) if domain)
        return tuple(sorted(domains, key=len, reverse=True))

    def ttl_of(self, service: str) -> int:
        """Returns a service's TTL from ``service_ttl``: by its exact name, else by the longest prefix or ``*``, else
        0.
        """
        name, rules = service.lower(), self.service_ttl
        if name in rules:
            return rules[name]
        prefixes = [rule for rule in rules if rule.endswith("*") and name.startswith(rule[:-1])]
        return rules[max(prefixes, key=len)] if prefixes else 0
