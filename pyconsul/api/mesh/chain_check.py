"""Whether the discovery chains that a change of a config entry concerns still hold together."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from pyconsul.api.context import Api
from pyconsul.api.mesh.chain import RESOLVER, ROUTER, SPLITTER, ChainError, Wanted, compiled
from pyconsul.api.mesh.config_rules.parts import HTTP_PROTOCOLS
from pyconsul.api.mesh.lookup import Fields, Find, find_in
from pyconsul.codec.quote import quote
from pyconsul.model.config_entry import INGRESS, INTENTIONS
from pyconsul.state.config_entries import ConfigEntries

RULES = (ROUTER, SPLITTER, RESOLVER)
OF_SERVICES = ("service-defaults", *RULES)
PROXY_DEFAULTS = "proxy-defaults"


async def check_chains(api: Api, kind: str, name: str, fields: Fields | None) -> None:
    """``fields``: None if the entry goes. Raises CallerError if what held before would not hold with this change."""
    entries = api.consensus.store.config_entries
    before = find_in(entries)

    def after(wanted: str, of: str) -> Fields | None:
        return fields if (wanted, of.lower()) == (kind, name.lower()) else before(wanted, of)

    for check, service in _concerned(entries, kind, name, fields):
        if api.turns.is_over():
            await api.turns.next()
        error = _error(check, after, service)
        if error is not None and str(error) != str(_error(check, before, service)):
            raise error


Check = Callable[[Find, str], None]
"""Raises ChainError."""


def _error(check: Check, find: Find, service: str) -> ChainError | None:
    try:
        check(find, service)
    except ChainError as error:
        return error
    return None


def _concerned(entries: ConfigEntries, kind: str, name: str, fields: Fields | None) -> Iterator[tuple[Check, str]]:
    """What to check, and for which service or gateway."""
    if kind in (INTENTIONS, INGRESS) and fields is not None:
        yield (_permissions, name) if kind == INTENTIONS else (_listeners(exactly=True), name)
    if kind not in (PROXY_DEFAULTS, *OF_SERVICES):
        return
    services = dict.fromkeys([name] if kind != PROXY_DEFAULTS else [])
    for each in RULES:
        for entry in entries.of_kind(each):
            if kind == PROXY_DEFAULTS or name in _led_to(each, entry.fields):
                services[entry.name] = None
    for service in services:
        yield _chain, service
    for entry in entries.of_kind(INTENTIONS):
        if kind == PROXY_DEFAULTS or entry.name in services:
            yield _permissions, entry.name
    for entry in entries.of_kind(INGRESS):
        if kind == PROXY_DEFAULTS or name in _led_to(INGRESS, entry.fields):
            yield _listeners(exactly=False), entry.name


def _led_to(kind: str, fields: Fields) -> set[str]:
    """The services that an entry names."""
    places: list[Fields] = []
    if kind == ROUTER:
        places = [route.get("Destination", {}) for route in fields.get("Routes", ())]
    elif kind == SPLITTER:
        places = fields.get("Splits", [])
    elif kind == RESOLVER:
        places = [fields.get("Redirect", {})]
        for failover in fields.get("Failover", {}).values():
            places += failover.get("Targets") or [failover]
    else:
        places = [
            {"Service": service.get("Name")}
            for listener in fields.get("Listeners", ())
            for service in listener.get("Services", ())
        ]
    return {place["Service"] for place in places if place.get("Service") and not place.get("Peer")}


def _chain(find: Find, service: str) -> None:
    compiled(find, Wanted(service, "dc1", "consul"))


def _permissions(find: Find, service: str) -> None:
    """Rules about requests need a protocol that has some."""
    sources = (find(INTENTIONS, service) or {}).get("Sources", ())
    if service == "*" or not any(source.get("Permissions") for source in sources):
        return
    protocol = compiled(find, Wanted(service, "dc1", "consul"))["Protocol"]
    if protocol not in HTTP_PROTOCOLS:
        raise ChainError(
            f"service {quote(service)} has protocol {quote(protocol)}, which is incompatible with L7 intentions "
            "permissions"
        )


def _listeners(exactly: bool) -> Check:
    """Checks a gateway's listeners. Unless ``exactly``, one for TCP may stay though its service speaks HTTP."""

    def check(find: Find, gateway: str) -> None:
        for listener in (find(INGRESS, gateway) or {}).get("Listeners", ()):
            expected = listener.get("Protocol") or "tcp"
            for name in (service["Name"] for service in listener.get("Services", ()) if service["Name"] != "*"):
                chain = compiled(find, Wanted(name, "dc1", "consul"))
                may_differ = not exactly and expected == "tcp" and chain["StartNode"].startswith("resolver:")
                if chain["Protocol"] != expected and not may_differ:
                    raise ChainError(
                        f"service {quote(name)} has protocol {quote(chain['Protocol'])}, which does not match defined "
                        f"listener protocol {quote(expected)}"
                    )

    return check
