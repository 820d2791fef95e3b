"""Validates the discovery chains that a change of a config entry affects."""

from collections.abc import Callable, Iterator

from pyconsul.api.call import Call
from pyconsul.codec.quote import quote
from pyconsul.errors import detached
from pyconsul.mesh.chain_compiler import RESOLVER, ROUTER, SPLITTER, ChainError, CompileRequest, compile_chain
from pyconsul.mesh.config_rules.parts import HTTP_PROTOCOLS
from pyconsul.mesh.lookup import Fields, Find
from pyconsul.model.config_entry import INGRESS, INTENTIONS
from pyconsul.state.config_entries import ConfigEntries

RULES = (ROUTER, SPLITTER, RESOLVER)
OF_SERVICES = ("service-defaults", *RULES)
PROXY_DEFAULTS = "proxy-defaults"


async def check_chains(call: Call, kind: str, name: str, fields: Fields | None) -> None:
    """Checks that writing or deleting a config entry does not break any discovery chain.

    ``fields`` is None for a deletion. Raises CallerError for an error that did not exist before the change.
    """
    entries = call.api.consensus.store.config_entries
    before = entries.fields

    def after(wanted: str, of: str) -> Fields | None:
        return fields if (wanted, of.lower()) == (kind, name.lower()) else before(wanted, of)

    for check, service in _affected(entries, kind, name, fields):
        if call.caller.time_slices.is_over():
            await call.caller.time_slices.next()
        error = _error(check, after, service)
        if error is not None and str(error) != str(_error(check, before, service)):
            raise detached(error)


ChainCheck = Callable[[Find, str], None]
"""A function that validates the config entries of one service or gateway, and raises ChainError for a problem."""


def _error(check: ChainCheck, find: Find, service: str) -> ChainError | None:
    try:
        check(find, service)
    except ChainError as error:
        return detached(error)
    return None


def _affected(entries: ConfigEntries, kind: str, name: str, fields: Fields | None) -> Iterator[tuple[ChainCheck, str]]:
    """Yields each validation that a change to a config entry requires, with the service or gateway to run it on."""
    if kind in (INTENTIONS, INGRESS) and fields is not None:
        yield (_permissions, name) if kind == INTENTIONS else (_listeners(exactly=True), name)
    if kind not in (PROXY_DEFAULTS, *OF_SERVICES):
        return
    services = dict.fromkeys([name] if kind != PROXY_DEFAULTS else [])
    for each in RULES:
        for entry in entries.of_kind(each):
            if kind == PROXY_DEFAULTS or name in referenced_services(each, entry.fields):
                services[entry.name] = None
    for service in services:
        yield _chain, service
    for entry in entries.of_kind(INTENTIONS):
        if kind == PROXY_DEFAULTS or entry.name in services:
            yield _permissions, entry.name
    for entry in entries.of_kind(INGRESS):
        if kind == PROXY_DEFAULTS or name in referenced_services(INGRESS, entry.fields):
            yield _listeners(exactly=False), entry.name


def referenced_services(kind: str, fields: Fields) -> set[str]:
    """Returns the local services that a router, splitter, resolver or ingress gateway entry refers to."""
    targets: list[Fields] = []
    if kind == ROUTER:
        targets = [route.get("Destination", {}) for route in fields.get("Routes", ())]
    elif kind == SPLITTER:
        targets = fields.get("Splits", [])
    elif kind == RESOLVER:
        targets = [fields.get("Redirect", {})]
        for failover in fields.get("Failover", {}).values():
            targets += failover.get("Targets") or [failover]
    else:
        targets = [
            {"Service": service.get("Name")}
            for listener in fields.get("Listeners", ())
            for service in listener.get("Services", ())
        ]
    return {target["Service"] for target in targets if target.get("Service") and not target.get("Peer")}


def _chain(find: Find, service: str) -> None:
    compile_chain(find, CompileRequest(service, "dc1", "consul"))


def _permissions(find: Find, service: str) -> None:
    """Checks that a service with L7 intentions has an HTTP-based protocol. Raises ChainError if it does not."""
    sources = (find(INTENTIONS, service) or {}).get("Sources", ())
    if service == "*" or not any(source.get("Permissions") for source in sources):
        return
    protocol = compile_chain(find, CompileRequest(service, "dc1", "consul"))["Protocol"]
    if protocol not in HTTP_PROTOCOLS:
        raise ChainError(
            f"service {quote(service)} has protocol {quote(protocol)}, which is incompatible with L7 intentions "
            "permissions"
        )


def _listeners(exactly: bool) -> ChainCheck:
    """Returns a check that each listener of an ingress gateway has the same protocol as its services.

    Unless ``exactly`` is set, a TCP listener may also expose an HTTP service that has no router or splitter.
    """

    def check(find: Find, gateway: str) -> None:
        for listener in (find(INGRESS, gateway) or {}).get("Listeners", ()):
            expected = listener.get("Protocol") or "tcp"
            for name in (service["Name"] for service in listener.get("Services", ()) if service["Name"] != "*"):
                chain = compile_chain(find, CompileRequest(name, "dc1", "consul"))
                may_differ = not exactly and expected == "tcp" and chain["StartNode"].startswith("resolver:")
                if chain["Protocol"] != expected and not may_differ:
                    raise ChainError(
                        f"service {quote(name)} has protocol {quote(chain['Protocol'])}, which does not match defined "
                        f"listener protocol {quote(expected)}"
                    )

    return check
