"""Expands address templates without harming agents that relied on the results of pyconsul 0.3.0 and earlier.

A template normally gives the same result as in go-sockaddr. If that result would break or expose an agent that ran with
the legacy result, the legacy result is kept.
"""

from __future__ import annotations

from collections.abc import Callable
from ipaddress import ip_address
from typing import NamedTuple

from pyconsul.codec.quote import quote
from pyconsul.config.addresses import UNIX_PREFIX, HostNetwork, parse_ip
from pyconsul.config.interface_address import IpAddress
from pyconsul.config.templates import legacy, sockaddr
from pyconsul.errors import ConfigError

_OWN_ADDRESS_KEYS = ("bind_addr", "serf_lan", "serf_wan", "advertise_addr")
_CLIENT_KEYS = ("client_addr", "addresses.")
_PARENTHESES = "put the pipeline in parentheses: {{ ( ... ) }}"
"""Advice on how to opt in to Consul's result. The legacy evaluator rejects parentheses, so only one result remains."""


class Expansion(NamedTuple):
    text: str
    warning: str = ""


def expand(key: str, template: str, network: HostNetwork, redact: Callable[[str], str] = str) -> Expansion:
    """Expands the address template of the setting ``key``, with a warning if Consul and pyconsul 0.3.0 disagree on it.

    ``redact`` hides secrets in the warning. Raises ConfigError if the template cannot be evaluated.
    """

    def shown(text: str) -> str:
        return quote(redact(text)) if text else "no address"

    before = legacy.evaluate(template, network)
    try:
        now = sockaddr.evaluate(template, network).strip()
    except ConfigError as error:
        if before is None or (key == "bind_addr" and not before):
            raise
        why = f" ({error})" if redact(template) == template else ""
        return Expansion(
            before,
            f"{key}: {shown(template)} gives no address in Consul{why}. It still gives {shown(before)}, as up to "
            "pyconsul 0.3.0. Correct the template, or write the address",
        )
    if before is None or before.split() == now.split():
        return Expansion(now)
    if harm := _harm(key, before.split(), now.split(), network):
        return Expansion(
            before,
            f"{key}: {shown(template)} gives {shown(now)} in Consul, but {harm}. It still gives {shown(before)}, as up "
            f"to pyconsul 0.3.0. Write the address that you want, or for Consul's result {_PARENTHESES}",
        )
    return Expansion(
        now,
        f"{key}: {shown(template)} now gives {shown(now)}, as in Consul. Up to pyconsul 0.3.0 it gave {shown(before)}. "
        f"To keep that, write the address. To end this warning, {_PARENTHESES}",
    )


def _harm(key: str, before: list[str], now: list[str], network: HostNetwork) -> str:
    """Describes the harm of switching a setting from the legacy template result to Consul's, or returns "" if safe."""
    if key.startswith(_CLIENT_KEYS):
        could_start = all(each.startswith(UNIX_PREFIX) or _bindable([each]) for each in before)
        return "that would change who can reach the agent" if could_start else ""
    if not key.startswith(_OWN_ADDRESS_KEYS):
        return "" if now else "then nobody would be contacted"
    old, new = _bindable(before), _bindable(now)
    if old is None and (before or key == "bind_addr"):
        return ""  # No agent could have started with the legacy result, so nothing can break.
    if new is None:
        return "the agent cannot use that"
    if any(each.ip == new and not each.up for each in network.interfaces()):
        return "that interface is down"
    if old is None or old.is_loopback:  # No other host could have known the agent by the legacy result.
        is_harmless = _scope(new) == "private" or (old is not None and new.is_loopback)
    else:
        is_harmless = (new.version, _scope(new)) == (old.version, _scope(old))
    return "" if is_harmless else f"the agent would move to a {_scope(new)} IPv{new.version} address"


def _bindable(words: list[str]) -> IpAddress | None:
    """Returns the IP address in ``words`` if there is exactly one and it can be bound, and otherwise None.

    An IPv6 link-local address cannot be bound, because it would need a zone.
    """
    text = parse_ip(words[0]) if len(words) == 1 else None
    ip = None if text is None else ip_address(text)
    return None if ip is None or (ip.version == 6 and ip.is_link_local) else ip


def _scope(ip: IpAddress) -> str:
    if ip.is_unspecified:
        return "wildcard"
    if ip.is_loopback or ip.is_link_local:
        return "loopback" if ip.is_loopback else "link-local"
    return "public" if ip.is_global else "private"
