"""Validates the service and check definitions of configuration files, before anything starts.

The rules of the HTTP API apply, and some that Consul has only for files.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from pyconsul.agent.definitions import given_check, given_service
from pyconsul.api.agent.service_definitions import defined_service, weights_error
from pyconsul.codec.quote import quote
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import CallerError, ConfigError, DecodeError
from pyconsul.local.definitions import CheckDefinition, InvalidCheckError, check_rules
from pyconsul.mesh.service_kinds import error_list, kind_errors, sidecar_of
from pyconsul.model.catalog import Service
from pyconsul.model.proxy import NO_PROXY
from pyconsul.state.metadata import service_meta_error

_MESH_GATEWAY_MODES = ("", "none", "local", "remote")
_PROXY_MODES = ("", "direct", "transparent")


def validate_definitions(config: RuntimeConfig) -> None:
    """Validates the services and checks of a configuration, and raises ConfigError if any is invalid."""
    services = []
    for given in config.services:
        with _as_config_error(f'Failed to register service "{given.get("name") or ""}"'):
            fields = given_service(given)
        services.append((fields, defined_service("", fields)))
    errors = error_list([error for fields, service in services for error in _file_errors(fields, service)])
    if errors:
        raise ConfigError(errors)
    for fields, service in services:
        named = f"service {quote(service.service)}"
        for check in fields["checks"]:
            with _as_config_error(f"{named}: check {quote(check.get('name', ''))}"):
                check_rules(CheckDefinition(**check))
        errors = kind_errors(service, sidecar_of(fields))
        if errors:
            raise ConfigError(f"{named}: {errors}")
    for given in config.checks:
        with _as_config_error(f"check {quote(str(given.get('name') or ''))}"):
            check_rules(CheckDefinition(**given_check(given)))


@contextmanager
def _as_config_error(what: str) -> Iterator[None]:
    try:
        yield
    except InvalidCheckError as error:
        raise ConfigError(f"{what}: {error.reason}") from error
    except (CallerError, DecodeError) as error:
        raise ConfigError(f"{what}: {error}") from error


def _file_errors(fields: dict[str, Any], service: Service) -> Iterator[str]:
    """Yields the errors in a configured service's metadata, weights, address, proxy modes and sidecar.

    ``fields`` are the fields of ``AGENT_SERVICE`` that the configuration file sets.
    """
    name, why = service.service, service_meta_error(service)
    if why:
        yield f"invalid meta for service {name}: {why}"
    why = weights_error(service)
    if why:
        yield f"Invalid weight definition for service {name}: {why}"
    if "socket_path" in fields and fields.keys() & {"port", "address"}:
        yield f"service {name} cannot have both socket path {service.socket_path} and address/port"
    proxy = service.proxy or NO_PROXY
    for part in (*proxy.get("Upstreams", ()), proxy):
        mode = part["MeshGateway"].get("Mode", "")
        if mode not in _MESH_GATEWAY_MODES:
            yield f"Invalid Mesh Gateway Mode: {quote(mode)}"
    if proxy["Mode"] not in _PROXY_MODES:
        yield f"Invalid Proxy Mode: {quote(proxy['Mode'])}"
    sidecar = sidecar_of(fields)
    if sidecar is not None:
        yield from _file_errors(sidecar, defined_service("", sidecar))
        if sidecar.get("id"):
            yield "sidecar_service can't specify an ID"
        if sidecar_of(sidecar) is not None:
            yield "sidecar_service can't have a nested sidecar_service"
