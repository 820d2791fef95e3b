"""Chooses the result of a template: that of go-sockaddr, unless that would break or expose an agent that ran with the
result of earlier versions.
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
"""Earlier versions refuse them, so such a template has only one result."""


class Expansion(NamedTuple):
    text: str
    warning: str = ""


def expand(key: str, template: str, network: HostNetwork, redact: Callable[[str], str] = str) -> Expansion:
    """``key``: the setting that has the template. ``redact``: hides secrets in the warning. Raises ConfigError."""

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
    """Why the earlier result must stay, or ""."""
    if key.startswith(_CLIENT_KEYS):
        could_start = all(each.startswith(UNIX_PREFIX) or _bindable([each]) for each in before)
        return "that would change who can reach the agent" if could_start else ""
    if not key.startswith(_OWN_ADDRESS_KEYS):
        return "" if now else "then nobody would be contacted"
    old, new = _bindable(before), _bindable(now)
    if old is None and (before or key == "bind_addr"):
        return ""  # no agent ran with it
    if new is None:
        return "the agent cannot use that"
    if any(each.ip == new and not each.up for each in network.interfaces()):
        return "that interface is down"
    if old is None or old.is_loopback:  # no other host knew the agent by it
        is_harmless = _scope(new) == "private" or (old is not None and new.is_loopback)
    else:
        is_harmless = (new.version, _scope(new)) == (old.version, _scope(old))
    return "" if is_harmless else f"the agent would move to a {_scope(new)} IPv{new.version} address"


def _bindable(words: list[str]) -> IpAddress | None:
    """The only address. A link-local one of IPv6 would need a zone."""
    text = parse_ip(words[0]) if len(words) == 1 else None
    ip = None if text is None else ip_address(text)
    return None if ip is None or (ip.version == 6 and ip.is_link_local) else ip


def _scope(ip: IpAddress) -> str:
    if ip.is_unspecified:
        return "wildcard"
    if ip.is_loopback or ip.is_link_local:
        return "loopback" if ip.is_loopback else "link-local"
    return "public" if ip.is_global else "private"
