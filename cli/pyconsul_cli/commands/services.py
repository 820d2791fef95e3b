"""``pyconsul services register`` and ``deregister``, which take services from flags or agent configuration files."""

import os
lazy from collections.abc import Mapping, Sequence
lazy from typing import Any

from pyconsul.codec.go_flags import INT, PAIRS, STRING, STRINGS, Flag
from pyconsul.codec.go_numbers import parse_int
from pyconsul.codec.host_port import partition_address
from pyconsul.errors import ConfigError
from pyconsul_cli.command import CliCommand, CommandError, Context, failing, to_bytes
from pyconsul_cli.hint_tools import command_line
from pyconsul_cli.output import to_json
lazy from pyconsul.agent.definitions import given_service
lazy from pyconsul.api.agent.service_definitions import service_definitions
lazy from pyconsul.codec.fields import Field
lazy from pyconsul.config.sources import from_files
lazy from pyconsul.mesh.service_kinds import PROXIES
lazy from pyconsul.model.catalog import AGENT_SERVICE, CHECK_OF_SERVICE


def register(context: Context) -> int:
    flags = context.flags
    if flags.string("name") and context.args:
        raise CommandError("Service registration requires arguments or -id, not both.")
    if flags.string("name"):
        services = [_from_flags(context)]
    elif context.args:
        definitions = _from_files(context, "-name")
        # The agent validates one service per request, so an invalid one would leave the earlier ones registered.
        if len(definitions) > 1:
            _check(definitions)
        services = [api_form(definition) for definition in definitions]
    else:
        raise CommandError("Service registration requires at least one argument or flags.")
    client = context.client()
    for service in services:
        name = service.get("Name", "")
        with failing(f'Error registering service "{name}"'):
            context.warn(client.put("/v1/agent/service/register", (), to_bytes(to_json(service, indent=None))))
        context.out(f"Registered service: {name}")
    return 0


def deregister(context: Context) -> int:
    identity = context.flags.string("id")
    if identity and context.args:
        raise CommandError("Service deregistration requires arguments or -id, not both.")
    if identity:
        services = [("", identity)]
    elif context.args:
        found = [api_form(definition) for definition in _from_files(context, "-id")]
        services = [
            (str(service.get("Name", "")), str(service.get("ID") or service.get("Name", ""))) for service in found
        ]
    else:
        raise CommandError("Service deregistration requires at least one argument or -id.")
    client = context.client()
    for name, service_id in services:
        with failing(f'Error deregistering service "{name}"'):
            client.put(f"/v1/agent/service/deregister/{service_id}")
        context.out(f"Deregistered service: {service_id}")
    return 0


def _from_flags(context: Context) -> dict[str, Any]:
    flags = context.flags
    tagged = {}
    for tag, text in flags.pairs("tagged-address").items():
        address, port = _tagged_address(text)
        tagged[tag] = {"Address": address, "Port": port}
    return {
        "Kind": flags.string("kind"),
        "ID": flags.string("id"),
        "Name": flags.string("name"),
        "Tags": flags.strings("tag"),
        "Port": flags.integer("port"),
        "SocketPath": flags.string("socket"),
        "Address": flags.string("address"),
        "TaggedAddresses": tagged,
        "Meta": flags.pairs("meta"),
    }


def _tagged_address(text: str) -> tuple[str, int]:
    """Splits the HOST:PORT of a -tagged-address. Raises CommandError if the port is missing or not a number."""
    host, port = partition_address(text)
    if port is None:
        raise CommandError(f"Invalid Tagged Address: address {text}: missing port in address")
    try:
        return host, parse_int(port)
    except ValueError as error:
        raise CommandError(f"Invalid Tagged Address: {error}") from error


def _from_files(context: Context, flag: str) -> list[Mapping[str, Any]]:
    """Returns the service definitions in the files that the arguments name, and prints warnings on stderr.

    Raises CommandError if a file is unreadable or invalid. For a missing file, the error's hint suggests ``flag``, the
    flag that names a service directly.
    """
    try:
        sources = from_files(context.args)
    except ConfigError as error:
        names = [argument for argument in context.args if not os.path.exists(argument)]
        line = command_line(context, [f"{flag}={names[0]}"], []) if names else ""
        raise CommandError(f"Error: {error}", hint=line and f"To name a service instead of a file:\n{line}") from error
    for warning in sources.warnings:
        context.err(warning)
    services = sources.tree.get("services") or []
    return [dict(service) for service in services] if isinstance(services, list) else []


def _check(definitions: Sequence[Mapping[str, Any]]) -> None:
    """Validates all service definitions before any is registered, and raises CommandError for an invalid one.

    The agent may still refuse a service that passes, for example because it has script checks disabled.
    """
    any_port = range(1, 65536)  # Only the agent knows its range of sidecar ports.
    for definition in definitions:
        with failing(f'Error: service "{definition.get("name", "")}"'):
            service_definitions("", given_service(definition), scripts_enabled=True, ports=dict, sidecar_ports=any_port)


def api_form(definition: Mapping[str, Any]) -> dict[str, Any]:
    """Converts a service from a configuration file's names (``tls_server_name``) to the API's (``TLSServerName``)."""
    found = _renamed(AGENT_SERVICE, definition)
    # Files support only proxy and gateway kinds; other kinds exist only in the HTTP API.
    if found.get("Kind") not in PROXIES:
        found.pop("Kind", None)
    # In a file, the single `check` is ordered after `checks`, but the HTTP API would put it first.
    if "Check" in found:
        found["Checks"] = [*found.get("Checks", []), found.pop("Check")]
    if "Weights" in found:
        found["Weights"] = {"Passing": 1, "Warning": 1, **found["Weights"]}
    return found


def _renamed(fields: Sequence[Field], given: Mapping[str, Any]) -> dict[str, Any]:
    by_name = {field.in_files: field for field in fields}
    found = {}
    for name, value in given.items():
        if name == "sidecar_service":
            found["SidecarService"] = api_form(value)
        else:
            found[by_name[name].name] = _value(by_name[name], value)
    return found


def _value(field: Field, value: Any) -> Any:
    shape, inner = field.kind.in_files, field.kind.inner
    if field.name == "Check":
        return _check_form(value)
    if field.name == "Checks" and shape == "objects":
        return [_check_form(item) for item in value]
    if shape == "objects":
        return [_renamed(inner, item) for item in value]
    if shape == "named":
        return {name: _renamed(inner, item) for name, item in value.items()}
    return _renamed(inner, value) if shape == "object" else value


def _check_form(given: Mapping[str, Any]) -> dict[str, Any]:
    """Converts a service's check from the field names of configuration files to those of the HTTP API.

    ``id`` becomes ``CheckID``. The token and the service ID are dropped: the API has no such fields in a nested check.
    """
    names = {"id": "CheckID"} | {field.in_files: field.name for field in CHECK_OF_SERVICE if field.attribute}
    return {names[name]: value for name, value in given.items() if name in names}


COMMANDS = {
    "services register": CliCommand(
        register,
        usage="[FILE ...]",
        sets="CSN",
        flags=(
            Flag("name", STRING, "Name of the service to register; cannot be used with FILE.", value_name="name"),
            Flag(
                "id",
                STRING,
                "ID of the service instance, unique on this agent; by default the service's name.",
                value_name="id",
            ),
            Flag(
                "address", STRING, "Address of the service instance; by default that of its node.", value_name="address"
            ),
            Flag("port", INT, "Port on which the service instance listens; 0 means none.", value_name="port"),
            Flag(
                "socket",
                STRING,
                "Unix socket on which the service instance listens, instead of an address and port.",
                value_name="path",
            ),
            Flag(
                "kind",
                STRING,
                "Kind of service in the mesh, such as mesh-gateway. Omit it for an ordinary service.",
                value_name="kind",
            ),
            Flag("tag", STRINGS, "Tag of the service instance; may be repeated.", value_name="tag"),
            Flag("meta", PAIRS, "Metadata of the service instance; may be repeated.", value_name="key=value"),
            Flag(
                "tagged-address",
                PAIRS,
                "Additional address of the service instance, as NAME=HOST:PORT with a name such as wan; may be "
                "repeated.",
                value_name="name=address",
            ),
        ),
        about="Registers services with the agent, which syncs them to the catalog. Describe one service by flags, or "
        "name agent configuration files with service definitions. Only files can define health checks.",
        examples=("services register -name=web -port=80 -tag=v1", "services register web.hcl"),
    ),
    "services deregister": CliCommand(
        deregister,
        usage="[FILE ...]",
        sets="CSN",
        flags=(
            Flag("id", STRING, "ID of the service instance to deregister; cannot be used with FILE.", value_name="id"),
        ),
        about="Deregisters services from the agent, which removes them from the catalog. Name one instance by -id, or "
        "name agent configuration files with the definitions of the services.",
        examples=("services deregister -id=web",),
    ),
}
