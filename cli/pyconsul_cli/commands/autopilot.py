"""The ``pyconsul operator autopilot`` commands, which show autopilot's state and read or change its configuration."""

lazy from typing import Any

from pyconsul.codec.go_flags import BOOL, DURATION, STRING, UINT, Flag
from pyconsul_cli.command import FORMAT_FLAG, CliCommand, CommandError, Context, failing, to_bytes
from pyconsul_cli.commands.operator_raft import CONNECT_ERROR, REPEAT
from pyconsul_cli.output import to_json
lazy from pyconsul.codec.duration import format_duration
lazy from pyconsul_cli.way_back import way_back

PATH = "/v1/operator/autopilot/configuration"

SETTINGS = (
    (
        Flag(
            "cleanup-dead-servers",
            BOOL,
            "Whether autopilot removes failed servers from the Raft configuration.",
            optional=True,
        ),
        "CleanupDeadServers",
    ),
    (
        Flag(
            "last-contact-threshold",
            DURATION,
            "Longest time without contact to the leader before a server counts as unhealthy. Higher values tolerate "
            "more latency, but detect failures later. 0 tolerates no delay at all.",
            optional=True,
        ),
        "LastContactThreshold",
    ),
    (
        Flag(
            "max-trailing-logs",
            UINT,
            "Number of Raft log entries by which a healthy server may lag behind the leader. Higher values tolerate "
            "slower servers; 0 tolerates no lag.",
            optional=True,
        ),
        "MaxTrailingLogs",
    ),
    (
        Flag(
            "min-quorum",
            UINT,
            "Autopilot removes no failed voter if fewer voters than this number would remain. The failed voter then "
            "stays until it has a replacement. 0 sets no minimum.",
            optional=True,
        ),
        "MinQuorum",
    ),
    (
        Flag(
            "server-stabilization-time",
            DURATION,
            "Time for which a new server must be healthy before it becomes a voter. Higher values keep unstable "
            "servers out, but delay replacements; 0 promotes a server as soon as it is healthy.",
            optional=True,
        ),
        "ServerStabilizationTime",
    ),
    (
        Flag(
            "redundancy-zone-tag", STRING, "Consul Enterprise's tag for redundancy zones; has no effect.", optional=True
        ),
        "RedundancyZoneTag",
    ),
    (
        Flag(
            "disable-upgrade-migration",
            BOOL,
            "Consul Enterprise's switch for automated upgrades; has no effect.",
            optional=True,
        ),
        "DisableUpgradeMigration",
    ),
    (
        Flag(
            "upgrade-version-tag", STRING, "Consul Enterprise's version tag for upgrades; has no effect.", optional=True
        ),
        "UpgradeVersionTag",
    ),
)


def get_config(context: Context) -> int:
    client = context.client()
    with failing("Error querying Autopilot configuration"):
        config = client.get(PATH).json_object()
    lines = [
        f"CleanupDeadServers = {_bool(config.get('CleanupDeadServers'))}",
        f"LastContactThreshold = {config.get('LastContactThreshold', '')}",
        f"MaxTrailingLogs = {config.get('MaxTrailingLogs', 0)}",
        f"MinQuorum = {config.get('MinQuorum', 0)}",
        f"ServerStabilizationTime = {config.get('ServerStabilizationTime', '')}",
        f'RedundancyZoneTag = "{config.get("RedundancyZoneTag", "")}"',
        f"DisableUpgradeMigration = {_bool(config.get('DisableUpgradeMigration'))}",
        f'UpgradeVersionTag = "{config.get("UpgradeVersionTag", "")}"',
    ]
    context.out("\n".join(lines))
    return 0


def _bool(value: object) -> str:
    return "true" if value else "false"


def set_config(context: Context) -> int:
    client = context.client()
    with failing("Error querying Autopilot configuration"):
        config = client.get(PATH).json_object()
    for flag, field in SETTINGS:
        value = context.flags.optional(flag.name)
        if isinstance(value, int) and flag.type == DURATION:
            value = format_duration(value)
        if value is not None:
            config[field] = value
    body = to_bytes(to_json(config, indent=None))
    with failing("Error setting Autopilot configuration"):
        written = client.put(PATH, [("cas", str(config.get("ModifyIndex", 0)))], body).body.strip() == b"true"
    if not written:
        raise CommandError("Configuration could not be atomically updated, please try again")
    context.out("Configuration updated!")
    return 0


def state(context: Context) -> int:
    as_json = context.wants_json()
    client = context.client()
    with failing("Error querying Autopilot state"):
        found = client.get("/v1/operator/autopilot/state").json_object()
    if as_json:
        context.out(to_json(found))
    else:
        context.lines(_state_lines(found))
    return 0


def _state_lines(found: dict[str, Any]) -> list[str]:
    lines = [
        f"{'Healthy:':<30}{_bool(found.get('Healthy'))}",
        f"{'Failure Tolerance:':<30}{found.get('FailureTolerance', 0)}",
        f"{'Optimistic Failure Tolerance:':<30}{found.get('OptimisticFailureTolerance', 0)}",
        f"{'Leader:':<30}{found.get('Leader', '')}",
        "Voters:",
        *(f"   {voter}" for voter in found.get("Voters") or []),
        "Servers:",
    ]
    for identity, server in sorted((found.get("Servers") or {}).items()):
        lines.append(f"   {identity}")
        fields = (
            ("Name:", server.get("Name", "")),
            ("Address:", server.get("Address", "")),
            ("Version:", server.get("Version", "")),
            ("Status:", server.get("Status", "")),
            ("Node Type:", server.get("NodeType", "")),
            ("Node Status:", server.get("NodeStatus", "")),
            ("Healthy:", _bool(server.get("Healthy"))),
            ("Last Contact:", server.get("LastContact", "")),
            ("Last Term:", server.get("LastTerm", 0)),
            ("Last Index:", server.get("LastIndex", 0)),
        )
        lines += [f"      {label:<17}{value}" for label, value in fields]
        lines += [
            f"      {'Problem:':<17}{each['Reason']} (since {each['Since']})" for each in server.get("Problems") or []
        ]
        if server.get("DataFormat"):  # Consul has no data format.
            lines.append(f"      {'Data Format:':<17}{server['DataFormat']}")
            lines.append(f"      {'Pyconsul:':<17}{server.get('PyconsulVersion', '')}")
        meta = server.get("Meta") or {}
        if meta:
            lines.append("      Meta")
            lines += [f'         "{name}": "{value}"' for name, value in sorted(meta.items())]
    if stored := found.get("StoredData"):
        lines += [f"{'Stored Format:':<30}{stored['Format']}", f"{'Way Back:':<30}{way_back(stored)}"]
    return [*lines, ""]


COMMANDS = {
    "operator autopilot get-config": CliCommand(
        get_config,
        sets="CS",
        repeat=REPEAT,
        connect_error=CONNECT_ERROR,
        about="Shows the datacenter's autopilot configuration, which decides when servers count as healthy, are "
        "promoted to voters, and are removed.",
        examples=("operator autopilot get-config",),
    ),
    "operator autopilot set-config": CliCommand(
        set_config,
        sets="CS",
        flags=tuple(flag for flag, _ in SETTINGS),
        repeat=REPEAT,
        connect_error=CONNECT_ERROR,
        about="Changes the datacenter's autopilot configuration. Settings that no flag names keep their values.",
        examples=("operator autopilot set-config -cleanup-dead-servers=false",),
    ),
    "operator autopilot state": CliCommand(
        state,
        sets="CS",
        flags=(FORMAT_FLAG,),
        repeat=REPEAT,
        connect_error=CONNECT_ERROR,
        about="Shows each server's health as autopilot sees it, how many voters can fail before the quorum is lost, "
        "and whether the data format still allows a downgrade.",
        examples=("operator autopilot state",),
    ),
}
