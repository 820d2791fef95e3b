"""Expands a service definition into the service, its sidecar and their checks, validated and with defaults."""

from collections.abc import Callable, Mapping
from typing import Any

import msgspec

from pyconsul.api.agent.sidecar import sidecar_fields
from pyconsul.api.catalog.as_json import WEIGHT_MAX, service_of
from pyconsul.codec.fields import a_map
from pyconsul.codec.ip import parse_ip
from pyconsul.errors import CallerError, InvalidError
from pyconsul.local.check_runner import must_be_runnable
from pyconsul.local.definitions import EMPTY_CHECK, CheckDefinition, InvalidCheckError, check_rules
from pyconsul.local.state import valid_status
from pyconsul.mesh.service_kinds import kind_errors, sidecar_of
from pyconsul.model.catalog import Service
from pyconsul.model.proxy import NO_PROXY
from pyconsul.state.metadata import service_meta_error

NO_ADDRESS = ("0.0.0.0", "::", "[::]")
FAMILY_OF_TAG = {"lan_ipv4": 4, "wan_ipv4": 4, "lan_ipv6": 6, "wan_ipv6": 6}


class InvalidMetaError(InvalidError):
    heading = "Invalid Service Meta"


class InvalidForKindError(InvalidError):
    heading = "Validation failed"


_SIDECAR_HEADINGS: dict[type[InvalidError], str] = {
    InvalidMetaError: "Invalid SidecarService",
    InvalidForKindError: "Failed Validation",
    InvalidCheckError: "Invalid check in sidecar_service",
}


def service_definitions(
    node: str,
    given: dict[str, Any],
    scripts_enabled: bool,
    ports: Callable[[], Mapping[str, int]],
    sidecar_ports: range,
) -> list[tuple[Service, list[CheckDefinition]]]:
    """Expands a service definition into the service on ``node`` and its sidecar, if any, each with its checks.

    ``given`` holds the fields of AGENT_SERVICE. ``ports`` returns the ports of the local services by service ID, and
    ``sidecar_ports`` is the range from which a sidecar may be assigned a port. Raises CallerError if the definition is
    invalid.
    """
    service, checks = _definition(node, given, scripts_enabled)
    sidecar = sidecar_of(given)
    if sidecar is None:
        return [(service, checks)]
    try:
        fields = sidecar_fields(sidecar, service, ports(), sidecar_ports)
        return [(service, checks), _definition(node, fields, scripts_enabled)]
    except InvalidError as error:
        raise CallerError(f"{_SIDECAR_HEADINGS[type(error)]}: {error.reason}") from error


def defined_service(node: str, given: dict[str, Any]) -> Service:
    """Builds the service record from a service definition, ignoring the checks. Nothing is validated."""
    own = {name: item for name, item in given.items() if name not in ("check", "checks")}
    for upstream in own.get("proxy", NO_PROXY).get("Upstreams", ()):
        upstream["DestinationType"] = upstream["DestinationType"] or "service"
    return service_of(own, node)


def _definition(node: str, given: dict[str, Any], scripts_enabled: bool) -> tuple[Service, list[CheckDefinition]]:
    service = _checked(defined_service(node, given), sidecar_of(given))
    checks = _checks_of(given, service)
    for check in checks:
        check_rules(check)
        if check.status and not valid_status(check.status):
            raise CallerError("Status for checks must 'passing', 'warning', 'critical'")
    _check_tagged_addresses(service)
    for check in checks:
        must_be_runnable(check, scripts_enabled)
    return service, checks


def _checked(service: Service, sidecar: dict[str, Any] | None) -> Service:
    """Validates a service and fills in defaults. Raises CallerError."""
    if not service.service:
        raise CallerError("Missing service name")
    if service.address in NO_ADDRESS:
        raise CallerError("Invalid service address")
    if why := weights_error(service):
        raise CallerError(f"Invalid Weights: {why}")
    if of_meta := service_meta_error(service):
        raise InvalidMetaError(of_meta)
    if why := kind_errors(service, sidecar):
        raise InvalidForKindError(why)
    return msgspec.structs.replace(
        service,
        tags=service.tags or [],
        tagged_addresses=_with_own_address(service.tagged_addresses, service.address, service.port),
    )


def weights_error(service: Service) -> str:
    """Returns Consul's error message for the service's first invalid weight, or "" if both weights are valid."""
    if service.weights_passing < 1:
        return "Passing must be greater than 0"
    if service.weights_warning < 0:
        return "Warning must be greater or equal than 0"
    if max(service.weights_passing, service.weights_warning) > WEIGHT_MAX:
        return "DNS Weight must be between 0 and 65535"
    return ""


def _with_own_address(
    given: dict[str, dict[str, Any]] | None, address: str, port: int
) -> dict[str, dict[str, Any]] | None:
    """Returns the tagged addresses, with the service's own IP address as the default for the LAN and WAN tags.

    The tags depend on the address family: ``lan_ipv4`` and ``wan_ipv4``, or ``lan_ipv6`` and ``wan_ipv6``.
    """
    tagged = dict(given or {})
    try:
        family = f"ipv{parse_ip(address).version}"
    except ValueError:
        return tagged or None  # The address is a host name, or empty.
    for tag in (f"lan_{family}", f"wan_{family}"):
        tagged.setdefault(tag, {"Address": address, "Port": port})
    return a_map(tagged)


def _check_tagged_addresses(service: Service) -> None:
    for tag, entry in (service.tagged_addresses or {}).items():
        family = FAMILY_OF_TAG.get(tag)
        if family is None:
            continue
        try:
            # An IPv4-mapped address fits both families.
            fits = family in (parse_ip(entry["Address"]).version, 6 if ":" in entry["Address"] else 4)
        except ValueError:
            fits = False
        if not fits:
            raise CallerError(f'Service tagged address "{tag}" must be a valid ipv{family} address', 500)


def _checks_of(fields: dict[str, Any], service: Service) -> list[CheckDefinition]:
    """Returns the checks of a service definition, with default IDs and names."""
    each = [CheckDefinition(**one) for one in (fields.get("check", {}), *fields.get("checks", []))]
    given = [check for check in each if check != EMPTY_CHECK]
    found = []
    for number, check in enumerate(given, 1):
        own = f"service:{service.id}" if len(given) == 1 else f"service:{service.id}:{number}"
        found.append(
            msgspec.structs.replace(
                check,
                check_id=check.check_id or own,
                name=check.name or f"Service '{service.service}' check",
                service_id=service.id,
            )
        )
    return found
