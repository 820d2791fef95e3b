"""Settings of the DNS interface, as client agents send them to servers with a question."""

from __future__ import annotations

from typing import Annotated

import msgspec

from pyconsul.config.sections import DnsConfig
from pyconsul.config.setting import default

USUAL = default(DnsConfig)

Seconds = Annotated[int, msgspec.Meta(ge=0, le=2**32 - 1)]
"""As DNS has them. Checked where client agents send them."""


class DnsSettings(msgspec.Struct, frozen=True):
    """Times are in seconds, domains without a dot at the end.

    ``service_ttl``: by name of the service, ``web*`` for those that begin so. ``udp_answer_limit``: records in answers
    to clients without EDNS. ``a_record_limit``: addresses in any answer (0: no limit).
    """

    domain: str = "consul"
    alt_domain: str = ""
    node_ttl: Seconds = 0
    service_ttl: dict[str, Seconds] = {}
    only_passing: bool = USUAL.only_passing
    enable_additional_node_meta_txt: bool = USUAL.enable_additional_node_meta_txt
    udp_answer_limit: int = USUAL.udp_answer_limit
    a_record_limit: int = USUAL.a_record_limit
    enable_truncate: bool = USUAL.enable_truncate
    disable_compression: bool = USUAL.disable_compression
    allow_stale: bool = USUAL.allow_stale
    max_stale: float = USUAL.max_stale_seconds
    soa_refresh: Seconds = USUAL.soa_refresh
    soa_retry: Seconds = USUAL.soa_retry
    soa_expire: Seconds = USUAL.soa_expire
    soa_min_ttl: Seconds = USUAL.soa_min_ttl
    recursors: tuple[str, ...] = ()
    """As ``host:port``."""
    recursor_timeout: float = USUAL.recursor_timeout_seconds
    random_recursor: bool = False

    @property
    def domains(self) -> tuple[str, ...]:
        """In lower case. The longer one comes first, as it may be below the other."""
        domains = (domain.lower() for domain in (self.domain, self.alt_domain) if domain)
        return tuple(sorted(domains, key=len, reverse=True))

    def ttl_of(self, service: str) -> int:
        """That of the name, else of the longest prefix, else of ``*``."""
        name, rules = service.lower(), self.service_ttl
        if name in rules:
            return rules[name]
        prefixes = [rule for rule in rules if rule.endswith("*") and name.startswith(rule[:-1])]
        return rules[max(prefixes, key=len)] if prefixes else 0
