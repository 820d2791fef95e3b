"""``pyconsul snapshot agent`` takes snapshots periodically, and ``snapshot drill`` test-restores the newest one."""

from __future__ import annotations

from pyconsul.codec.duration import SECOND
from pyconsul.codec.go_flags import DURATION, INT, STRING, Flag
from pyconsul_cli.command import CliCommand, CommandError, Context

STORAGE_FLAGS = (
    Flag("local-path", STRING, "Folder for the snapshots.", ".", value_name="folder"),
    Flag("aws-s3-bucket", STRING, "Keep them in this bucket instead; needs the package boto3.", value_name="name"),
    Flag("aws-s3-key-prefix", STRING, "Folder in the bucket.", "consul-snapshot", value_name="prefix"),
    Flag("aws-s3-region", STRING, "Region of the bucket.", value_name="region"),
    Flag("aws-s3-endpoint", STRING, "Address of a store that is not Amazon's.", value_name="url"),
)


def agent(context: Context) -> int:
    import asyncio

    from pyconsul_cli.backups.snapshot_agent import SnapshotAgent

    context.no_arguments()
    interval_seconds = context.flags.integer("interval") / SECOND
    if interval_seconds < 0 or context.flags.integer("retain") < 0:
        raise CommandError("-interval and -retain must not be negative")
    snapshot_agent = SnapshotAgent(context, interval_seconds)
    if interval_seconds:
        asyncio.run(snapshot_agent.run())
    else:
        snapshot_agent.take()
    return 0


def drill(context: Context) -> int:
    from pyconsul_cli.backups.drill import run

    return run(context)


COMMANDS = {
    "snapshot agent": CliCommand(
        agent,
        sets="C",
        flags=(
            Flag("interval", DURATION, "Time between two snapshots; 0: take one and end.", 3600 * SECOND),
            Flag("retain", INT, "How many to keep; 0: all.", 30, value_name="count"),
            *STORAGE_FLAGS,
            Flag("lock-key", STRING, "Key whose lock decides who works.", "consul-snapshot/lock", value_name="key"),
            Flag("deregister-after", STRING, "When a lost process is forgotten.", "72h", value_name="duration"),
        ),
        about="Takes a snapshot at each interval, reads it again from where it is kept, and deletes the oldest ones. "
        "Registers the service consul-snapshot, whose check is critical without a good snapshot for two intervals. Run "
        "it on several hosts if you like: one works, and another takes over when that one is lost.",
        examples=(
            "snapshot agent -local-path=/var/backups/consul",
            "snapshot agent -interval=15m -retain=96 -aws-s3-bucket=backups",
        ),
    ),
    "snapshot drill": CliCommand(
        drill,
        usage="[FILE]",
        flags=STORAGE_FLAGS,
        about="Restores the newest snapshot, or FILE, in a server that exists only for that, and tells what is in it. "
        "Your cluster is not touched.",
        examples=("snapshot drill -local-path=/var/backups/consul", "snapshot drill backup.snap"),
    ),
}
