"""Which requests of web pages are refused.

A browser sends requests for every page that somebody opens, also to addresses that only this host can reach. The page
may be a stranger's. Two things tell:

- The browser names the page a request comes from: ``Sec-Fetch-Site`` or ``Origin``.
- A stranger can let a name of their own point at a local address. To the browser, the API then belongs to their page,
  but the name is still in ``Host``. This works only without TLS, since nobody has a certificate for that name.

Pages can neither set nor leave out these headers.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.net.http.request import READ_METHODS

LOCAL_SUFFIXES = (
    ".localhost", ".local", ".internal", ".intranet", ".private", ".corp", ".home", ".lan", ".localdomain", ".test",
    ".home.arpa",
)  # fmt: skip
"""Names below them cannot be bought. Most are from RFC 6762, appendix G."""

REMEDY = "To allow it, add the name to http_config.allow_pages_from"


def pages_allowed(config: RuntimeConfig) -> list[str]:
    """The configured names, and those that DNS answers for: a stranger cannot have one below them."""
    domains = (domain.strip(".") for domain in (config.domain, config.dns.alt_domain))
    return [*config.http.allow_pages_from, config.node_name, *(f"*.{domain}" for domain in domains if domain)]


class PageRules:
    """``allowed``: names of hosts whose pages may do everything; ``*.example.com`` for all below, ``*`` for all."""

    def __init__(self, allowed: Iterable[str]) -> None:
        names = [name_of(entry.rpartition("://")[2]) for entry in allowed]
        self._names = frozenset(names)
        self._suffixes = tuple(name[1:] for name in names if name.startswith("*."))

    def refusal(self, method: bytes, headers: Mapping[bytes, bytes]) -> str:
        """Why the request of a page is refused; empty if it is not."""
        site = headers.get(b"sec-fetch-site")
        host = headers.get(b"host", b"").decode("latin-1")
        name = name_of(host)
        # Browsers tell the site only where TLS has proved the name, and on this host itself.
        if site is None and not (_is_local(name) or self._allows(name)):
            return f'Web pages may not use this API under the name "{name}". {REMEDY}'
        origin = headers.get(b"origin")
        if method in READ_METHODS or site in (b"same-origin", b"none") or (site is None and origin is None):
            return ""
        page = (origin or b"").decode("latin-1").rpartition("://")[2]
        if self._allows(name_of(page)):
            return ""
        # A proxy sets X-Forwarded-Host. A page could only do so if http_config.response_headers permit it.
        if site is None and (_is_same(page, host) or page == headers.get(b"x-forwarded-host", b"").decode("latin-1")):
            return ""
        return f'The web page of "{name_of(page)}" may not change anything here. {REMEDY}'

    def _allows(self, name: str) -> bool:
        return "*" in self._names or name in self._names or name.endswith(self._suffixes)


def name_of(place: str) -> str:
    """The host in ``host:port``, in lower case."""
    place = place.lower()
    return place[1:].partition("]")[0] if place.startswith("[") else place.partition(":")[0].rstrip("./")


def _is_local(name: str) -> bool:
    """Whether it is an address, or a name that no stranger can own."""
    return "." not in name or name.rpartition(".")[2].isdigit() or name.endswith(LOCAL_SUFFIXES)


def _is_same(page: str, host: str) -> bool:
    """Whether a page is this agent's own. Proxies may drop the port from ``Host``."""
    return page == host or name_of(page) == host
