"""Services and checks that are defined in configuration files (docs/reference/configuration.md).

They follow the rules of the HTTP API. Keys may be written with or without underscores.
"""

import asyncio
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from pyconsul.api.agent.checks import read_check, runnable_check
from pyconsul.api.agent.service_definitions import service_definitions
from pyconsul.codec.fields import a_list, an_object
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import CallerError, ConfigError, DecodeError
from pyconsul.local.check_runner import ScriptsDisabledError
from pyconsul.local.definitions import CheckDefinition, InvalidCheckError
from pyconsul.local.instance_limit import limit_configured
from pyconsul.local.services import LocalServices
from pyconsul.local.state import SIDECAR_SUFFIX
from pyconsul.mesh.service_kinds import PROXIES
from pyconsul.model.catalog import Service, read_service

_LOCAL_SCRIPTS_ARE_OFF = (
    "Scripts are disabled on this agent; to enable, configure 'enable_script_checks' or 'enable_local_script_checks' "
    "to true"
)


async def register_configured(local: LocalServices, config: RuntimeConfig) -> None:
    """Registers services and checks from configuration files.

    Raises ConfigError, with nothing changed, or StorageError.
    """
    ports = local.state.ports()
    services = await asyncio.to_thread(configured_services, config, ports)
    checks = await asyncio.to_thread(configured_checks, config)
    secrets = await asyncio.to_thread(configured_secrets, config)
    try:
        await asyncio.to_thread(limit_configured, services, checks)
        await local.configure(services, checks, secrets)
    except CallerError as error:
        raise ConfigError(str(error)) from error


def configured_services(config: RuntimeConfig, ports: Mapping[str, int]) -> list[tuple[Service, list[CheckDefinition]]]:
    """Returns the services of a configuration, each with its checks. Raises ConfigError for the first error.

    ``ports`` has the ports of the agent's current services by ID, for assigning ports to sidecars.
    """
    found: list[tuple[Service, list[CheckDefinition]]] = []
    taken = dict(ports)
    for given in config.services:
        name = str(given.get("name") or "")
        with _as_config_error(f'Failed to register service "{name}"'):
            if not name:
                raise CallerError("Service name missing")
            fields = given_service(given)
            made = service_definitions(
                config.node_name, fields, config.enable_local_script_checks, lambda: taken, config.ports.sidecars
            )
        found += made
        taken.update((service.id, service.port) for service, _ in made)
    return found


def configured_secrets(config: RuntimeConfig) -> dict[str, str]:
    """Returns the ACL tokens in service definitions, by service ID. A sidecar defaults to its service's token."""
    found = {}
    for given in map(_normalize_keys, config.services):
        id_ = str(given.get("id") or given.get("name"))
        sidecar = _normalize_keys(_normalize_keys(given.get("connect") or {}).get("sidecarservice") or {})
        found[id_] = str(given.get("token") or "")
        found[id_ + SIDECAR_SUFFIX] = str(sidecar.get("token") or found[id_])
    return found


def configured_checks(config: RuntimeConfig) -> list[CheckDefinition]:
    """Returns the checks that are defined outside of services. Raises ConfigError for the first error."""
    found = []
    for given in config.checks:
        with _as_config_error(f"Failed to register check '{given.get('name') or ''}'"):
            definition = CheckDefinition(**given_check(given), secret=_normalize_keys(given).get("token") or "")
            if not definition.check_id and not definition.name:
                raise CallerError("CheckID missing")
            found.append(runnable_check(definition, config.enable_local_script_checks))
    return found


def given_service(given: Mapping[str, object]) -> dict[str, Any]:
    """Parses a service definition from a configuration file, and returns the ``AGENT_SERVICE`` fields that it sets."""
    return read_service(_service_keys(given))


def given_check(given: Mapping[str, object]) -> dict[str, Any]:
    """Parses a check definition from a configuration file, and returns the ``AGENT_CHECK`` fields that it sets."""
    return read_check(_normalize_keys(given))


@contextmanager
def _as_config_error(what: str) -> Iterator[None]:
    try:
        yield
    except InvalidCheckError as error:
        raise ConfigError(f"{what}: Check is not valid: {error.reason}") from error
    except ScriptsDisabledError as error:
        raise ConfigError(f"{what}: {_LOCAL_SCRIPTS_ARE_OFF}") from error
    except (CallerError, DecodeError) as error:
        raise ConfigError(f"{what}: {error}") from error


def _normalize_keys(given: Mapping[str, object]) -> dict[str, Any]:
    """Returns the mapping with its keys in lower case and without underscores, a form that the HTTP API accepts."""
    return {name.replace("_", "").lower(): value for name, value in given.items()}


def _service_keys(given: Mapping[str, object]) -> dict[str, Any]:
    fields = _normalize_keys(given)
    if fields.get("kind") not in PROXIES:  # Services of other kinds can be registered only over HTTP.
        fields.pop("kind", None)
    if fields.get("weights") is not None:
        fields["weights"] = {"passing": 1, "warning": 1, **_normalize_keys(an_object(fields["weights"]))}
    checks = [*a_list(fields.get("checks") or []), *filter(None, [fields.pop("check", None)])]
    fields["checks"] = [_check_keys(check) for check in checks]
    if fields.get("connect") is not None:
        connect = fields["connect"] = _normalize_keys(an_object(fields["connect"]))
        if connect.get("sidecarservice") is not None:
            connect["sidecarservice"] = _service_keys(an_object(connect["sidecarservice"]))
    if fields.get("proxy") is not None:
        proxy = fields["proxy"] = _normalize_keys(an_object(fields["proxy"]))
        if isinstance(proxy.get("expose"), dict):
            proxy["expose"] = _normalize_keys(proxy["expose"])
        for part, name in ((proxy, "upstreams"), (proxy, "envoyextensions"), (proxy.get("expose"), "paths")):
            # HCL parses a single block as an object, not as a list of one.
            if isinstance(part, dict) and isinstance(part.get(name), dict):
                part[name] = [part[name]]
    return fields


def _check_keys(given: object) -> dict[str, Any]:
    """Converts the keys of a service's check from their form in files to that of the HTTP API.

    ``id`` becomes ``checkid``. The check's own service ID and token are dropped.
    """
    fields = _normalize_keys(an_object(given))
    if "id" in fields:
        fields["checkid"] = fields.pop("id")
    for name in ("serviceid", "token"):
        fields.pop(name, None)
    return fields
