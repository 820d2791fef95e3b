"""Parses DNS names such as ``web.service.dc1.consul``. See "Names" in docs/reference/dns.md."""

import re
from functools import lru_cache
from typing import NamedTuple

from pyconsul.dns.wire import CACHED_NAMES_MAX

NODE, SERVICE, CONNECT, INGRESS, QUERY, ADDRESS, VIRTUAL = (
    "node", "service", "connect", "ingress", "query", "addr", "virtual",
)  # fmt: skip
KINDS = frozenset((NODE, SERVICE, CONNECT, INGRESS, QUERY, ADDRESS, VIRTUAL))
HOST_NAME_MAX = 253

_is_host_label = re.compile(r"(?!-)[A-Za-z0-9_-]{1,63}(?<!-)").fullmatch


class ParsedName(NamedTuple):
    """The parts of a DNS name in the ``consul`` zone, which say what to look up.

    ``tag`` is a service tag to filter by, or "" for no filter. ``datacenter`` is "" if the name includes none, which
    means the local datacenter.
    """

    kind: str
    name: str
    tag: str = ""
    datacenter: str = ""


def in_domain(name: str, domain: str) -> bool:
    return name == domain or name.endswith(f".{domain}")


@lru_cache(CACHED_NAMES_MAX)
def is_host_name(name: str) -> bool:
    """Returns whether ``name`` is a valid host name by RFC 1123, except that underscores are allowed.

    Go's resolver fails a whole lookup if a single target is not such a name.
    """
    labels = name.split(".")
    return len(name) <= HOST_NAME_MAX and all(map(_is_host_label, labels)) and not all(map(str.isdigit, labels))


@lru_cache(1024)
def parse_name(name: str, is_srv: bool) -> ParsedName | None:
    """Parses a name in the ``consul`` zone, or returns None if the name is invalid.

    ``name`` must be in lower case and without the domain. The rightmost label that is in ``KINDS``, such as
    ``service``, selects the kind of lookup. In SRV questions, a label that begins with an underscore also counts, and
    selects a service lookup.
    """
    labels = name.split(".")
    for at in range(len(labels) - 1, -1, -1):
        if labels[at] in KINDS:
            return _parse_labels(labels[at], labels[:at], labels[at + 1 :])
        if is_srv and labels[at].startswith("_"):
            return _parse_labels(SERVICE, labels[: at + 1], labels[at + 1 :])
    return None


def _parse_labels(kind: str, labels: list[str], suffix: list[str]) -> ParsedName | None:
    if not labels or len(suffix) > 2 or (len(suffix) == 2 and suffix[1] != "dc"):
        return None
    datacenter = suffix[0] if suffix else ""
    if kind in (SERVICE, QUERY) and len(labels) == 2 and all(label.startswith("_") for label in labels):
        name, tag = labels[0][1:], labels[1][1:]
        return ParsedName(kind, name, "" if tag == "tcp" else tag, datacenter)
    if kind != SERVICE:
        return ParsedName(kind, ".".join(labels), datacenter=datacenter)
    *tags, service = labels
    return ParsedName(kind, service, ".".join(tags), datacenter)


def reversed_address(name: str) -> str:
    """Returns the IP address in a reverse name such as ``1.0.0.10.in-addr.arpa``, or "" if there is none."""
    if name.endswith(".in-addr.arpa"):
        parts = name.removesuffix(".in-addr.arpa").split(".")
        return ".".join(reversed(parts)) if len(parts) == 4 else ""
    digits = name.removesuffix(".ip6.arpa").split(".")[::-1]
    if len(digits) != 32:
        return ""
    return ":".join("".join(digits[at : at + 4]) for at in range(0, 32, 4))
