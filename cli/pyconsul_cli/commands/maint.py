"""The ``pyconsul maint`` command, which shows or switches the maintenance mode of a node or service instance."""

from pyconsul.client.http.redirects import require_clean
from pyconsul.codec.go_flags import BOOL, STRING, Flag
from pyconsul.model.healthy import EVERYWHERE
from pyconsul_cli.command import CliCommand, CommandError, Context, failing
lazy from pyconsul.client.http.client import Client

NODE_CHECK = "_node_maintenance"
SERVICE_CHECK = "_service_maintenance:"


def run(context: Context) -> int:
    flags = context.flags
    enable, disable = flags.boolean("enable"), flags.boolean("disable")
    reason, service = flags.string("reason"), flags.string("service")
    if enable and disable:
        raise CommandError("Only one of -enable or -disable may be provided")
    if not enable and reason:
        raise CommandError("Reason may only be provided with -enable")
    if service and not enable and not disable:
        raise CommandError("Service requires either -enable or -disable")
    client = context.client()
    if not enable and not disable:
        return _show(context, client)
    query = [("enable", "true"), ("reason", reason)] if enable else [("enable", "false")]
    kind = "service" if service else "node"
    path = f"/v1/agent/service/maintenance/{service}" if service else "/v1/agent/maintenance"
    with failing(f"Error {'enabling' if enable else 'disabling'} {kind} maintenance"):
        require_clean(path)  # Before the read, which would be redirected to another instance.
        is_everywhere = bool(service) and _is_everywhere(client, service)
        client.put(path, query)
    state = "enabled" if enable else "disabled"
    if service:
        context.out(f'Service maintenance is now {state} for "{service}"')
        if is_everywhere:
            context.err("Warning: this instance is registered at other agents too. Repeat the command at each of them")
    else:
        context.out(f"Node maintenance is now {state}")
    return 0


def _is_everywhere(client: Client, service: str) -> bool:
    """Whether the instance was registered at several agents, each of which has its own maintenance mode."""
    response = client.request("GET", f"/v1/agent/service/{service}")
    return response.status == 200 and EVERYWHERE in (response.json_object().get("Meta") or {})


def _show(context: Context, client: Client) -> int:
    with failing("Error querying Consul agent"):
        config = client.get("/v1/agent/self").json_object().get("Config") or {}
    with failing("Error getting checks"):
        checks = client.get("/v1/agent/checks").json_object()
    for check in checks.values():
        identity, reason = str(check.get("CheckID", "")), check.get("Notes", "")
        if identity == NODE_CHECK:
            context.lines(["Node:", f"  Name:   {config.get('NodeName', '')}", f"  Reason: {reason}", ""])
        elif identity.startswith(SERVICE_CHECK):
            context.lines(["Service:", f"  ID:     {check.get('ServiceID', '')}", f"  Reason: {reason}", ""])
    return 0


COMMANDS = {
    "maint": CliCommand(
        run,
        sets="C",
        flags=(
            Flag("enable", BOOL, "Enable maintenance mode for the node, or for -service."),
            Flag("disable", BOOL, "Disable maintenance mode for the node, or for -service."),
            Flag(
                "reason", STRING, "With -enable: reason for the maintenance, stored in the notes of its health check."
            ),
            Flag(
                "service",
                STRING,
                "ID of the agent's service instance to enable or disable maintenance for, instead of the whole node.",
                value_name="id",
            ),
        ),
        about="Enables or disables maintenance mode for the agent's node, or for one of its service instances. "
        "Maintenance adds a critical health check, which takes the instances out of DNS answers and of queries for "
        "passing instances. Without -enable or -disable, the command lists what is in maintenance on this agent.",
        examples=("maint -enable -reason='new disk'", "maint -disable"),
    )
}
