"""Validates ``service-intentions`` config entries, which say who may connect to a service."""

from pyconsul.codec.quote import quote
from pyconsul.mesh.config_rules.parts import Errors, Fields, multierror, request_match, within
from pyconsul.model.config_entry import intention_precedence
from pyconsul.model.config_fields import in_order
from pyconsul.state.metadata import VALUE_BYTES_MAX

NO_PARTIAL_WILDCARD = "wildcard character '*' cannot be used with partial values"
ACTIONS = ("allow", "deny")


def service_intentions(name: str, fields: Fields) -> Errors:
    """Validates the intentions of the destination service ``name``, and sorts their sources by precedence."""
    if partial_wildcard(name):
        yield f"Name: {NO_PARTIAL_WILDCARD}"
    yield from _jwt_requirement(fields)
    sources = fields.get("Sources", [])
    if not sources:
        yield "At least one source is required"
    for source in sources:
        source["Type"] = source.get("Type", "consul")
        source["Precedence"] = intention_precedence(source.get("Name", ""), name)
    sources[:] = sorted((in_order("Source", source) for source in sources), key=lambda source: -source["Precedence"])
    names = set()
    for at, source in enumerate(sources):
        yield from within(f"Sources[{at}]", _source(source, name))
        for permission in source.get("Permissions", []):
            yield from _jwt_requirement(permission)
        if source["Name"] in names:
            yield f"Sources[{at}] defines {quote(source['Name'])} more than once"
        names.add(source["Name"])


def _source(source: Fields, destination: str) -> Errors:
    permissions = source.get("Permissions", [])
    if "Name" not in source:
        yield ".Name is required"
    if "SamenessGroup" in source:
        yield ".SamenessGroup: Sameness groups are a Consul Enterprise feature. "
    if "Peer" in source:
        yield ": peers are not supported"
    if partial_wildcard(source["Name"]):
        yield f".Name: {NO_PARTIAL_WILDCARD}"
    if len(source.get("Description", "").encode()) > VALUE_BYTES_MAX:
        yield f".Description exceeds maximum length {VALUE_BYTES_MAX}"
    if not permissions and source.get("Action") not in ACTIONS:
        yield ".Action must be set to 'allow' or 'deny'"
    if permissions and "Action" in source:
        yield ".Action must be omitted if Permissions are specified"
    if permissions and destination == "*":
        yield ".Permissions cannot be specified on intentions with wildcarded destinations"
    if source["Type"] != "consul":
        yield ".Type must be set to 'consul'"
    for at, permission in enumerate(permissions):
        yield from _permission(f".Permissions[{at}]", permission)


def _permission(where: str, permission: Fields) -> Errors:
    if permission.get("Action") not in ACTIONS:
        yield f"{where}.Action must be set to 'allow' or 'deny'"
    if "HTTP" not in permission:
        yield f"{where}.HTTP is required"
    yield from request_match(f"{where}.HTTP", ".", permission["HTTP"])
    if not permission["HTTP"]:
        yield f"{where}.HTTP should not be empty"


def _jwt_requirement(part: Fields) -> Errors:
    providers = part.get("JWT", {}).get("Providers", [])
    return multierror("JWT provider name is required" for provider in providers if "Name" not in provider)


def partial_wildcard(name: str) -> bool:
    return "*" in name and name != "*"
