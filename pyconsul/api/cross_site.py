"""Protection against cross-site request forgery (CSRF) and DNS rebinding.

A browser sends requests for any page that somebody opens, also to addresses that only this host can reach.

- CSRF: the browser names the site that a request comes from, in ``Sec-Fetch-Site`` or ``Origin``.
- DNS rebinding: an attacker points their own name at a local address, so the API looks same-origin to the browser.
  But that name is still in ``Host``. The attack needs plain HTTP, since the agent has no certificate for the name.

Pages can neither set nor omit these headers.
"""

from collections.abc import Iterable, Mapping

from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.net.http.request import READ_METHODS

LOCAL_SUFFIXES = (
    ".localhost", ".local", ".internal", ".intranet", ".private", ".corp", ".home", ".lan", ".localdomain", ".test",
    ".home.arpa",
)  # fmt: skip
"""Domain suffixes under which nobody can register a public name. Most are from RFC 6762, appendix G."""

REMEDY = "To allow it, add the name to http_config.allow_pages_from"


def allowed_hosts(config: RuntimeConfig) -> list[str]:
    """Returns the host names whose web pages may use the API.

    They are the configured hosts, the node's name, and the agent's DNS domains, in which an attacker cannot own a name.
    """
    domains = (domain.strip(".") for domain in (config.domain, config.dns.alt_domain))
    return [*config.http.allow_pages_from, config.node_name, *(f"*.{domain}" for domain in domains if domain)]


class CrossSiteRules:
    """The rules that reject a browser's request if it may be cross-site request forgery or DNS rebinding.

    ``allowed`` lists the hosts whose pages are exempt. ``*.example.com`` stands for all subdomains, and ``*`` for all
    hosts.
    """

    def __init__(self, allowed: Iterable[str]) -> None:
        names = [host_of(entry.rpartition("://")[2]) for entry in allowed]
        self._names = frozenset(names)
        self._suffixes = tuple(name[1:] for name in names if name.startswith("*."))

    def refusal(self, method: bytes, headers: Mapping[bytes, bytes]) -> str:
        """Returns the reason for rejecting a browser's request, or "" if the request is allowed."""
        site = headers.get(b"sec-fetch-site")
        host = headers.get(b"host", b"").decode("latin-1")
        name = host_of(host)
        # Browsers send Sec-Fetch-Site only where TLS has verified the name, and to localhost.
        if site is None and not (_is_local(name) or self._allows(name)):
            return f'Web pages may not use this API under the name "{name}". {REMEDY}'
        origin = headers.get(b"origin")
        if method in READ_METHODS or site in (b"same-origin", b"none") or (site is None and origin is None):
            return ""
        origin_host = (origin or b"").decode("latin-1").rpartition("://")[2]
        if self._allows(host_of(origin_host)):
            return ""
        # X-Forwarded-Host can be trusted to come from a proxy: a page could set it only if CORS headers in
        # http_config.response_headers permit that.
        if site is None and (
            _is_same_origin(origin_host, host) or origin_host == headers.get(b"x-forwarded-host", b"").decode("latin-1")
        ):
            return ""
        return f'The web page of "{host_of(origin_host)}" may not change anything here. {REMEDY}'

    def _allows(self, name: str) -> bool:
        return "*" in self._names or name in self._names or name.endswith(self._suffixes)


def host_of(host_port: str) -> str:
    """Returns the host in ``host:port``, in lower case."""
    host_port = host_port.lower()
    return host_port[1:].partition("]")[0] if host_port.startswith("[") else host_port.partition(":")[0].rstrip("./")


def _is_local(name: str) -> bool:
    """Returns whether a host is an IP address, or a name that no attacker can register."""
    return "." not in name or name.rpartition(".")[2].isdigit() or name.endswith(LOCAL_SUFFIXES)


def _is_same_origin(origin_host: str, host: str) -> bool:
    """Returns whether ``Origin`` matches the ``Host`` header, from which a proxy may have dropped the port."""
    return origin_host == host or host_of(origin_host) == host
