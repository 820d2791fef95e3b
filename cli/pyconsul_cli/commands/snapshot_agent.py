"""``pyconsul snapshot agent`` takes snapshots periodically, and ``snapshot drill`` test-restores the newest one."""

lazy import asyncio

from pyconsul.codec.duration import SECOND
from pyconsul.codec.go_flags import DURATION, INT, STRING, Flag
from pyconsul_cli.command import CliCommand, CommandError, Context
lazy from pyconsul_cli.backups.drill import run as run_drill
lazy from pyconsul_cli.backups.snapshot_agent import SnapshotAgent
lazy from pyconsul_cli.signals import cleaning_up_when_terminated

STORAGE_FLAGS = (
    Flag("local-path", STRING, "Existing local directory in which the snapshots are stored.", ".", value_name="folder"),
    Flag(
        "aws-s3-bucket",
        STRING,
        "S3 bucket in which the snapshots are stored, instead of -local-path. Needs the Python package boto3.",
        value_name="name",
    ),
    Flag(
        "aws-s3-key-prefix",
        STRING,
        "Key prefix (folder) of the snapshots in the S3 bucket.",
        "consul-snapshot",
        value_name="prefix",
    ),
    Flag("aws-s3-region", STRING, "AWS region of the S3 bucket.", value_name="region"),
    Flag(
        "aws-s3-endpoint", STRING, "URL of an S3-compatible object store to use instead of Amazon S3.", value_name="url"
    ),
)


def agent(context: Context) -> int:
    context.no_arguments()
    interval_seconds = context.flags.integer("interval") / SECOND
    if interval_seconds < 0 or context.flags.integer("retain") < 0:
        raise CommandError("-interval and -retain must not be negative")
    snapshot_agent = SnapshotAgent(context, interval_seconds)
    if interval_seconds:
        asyncio.run(snapshot_agent.run())
    else:
        with cleaning_up_when_terminated():
            snapshot_agent.take()
    return 0


def drill(context: Context) -> int:
    return run_drill(context)


COMMANDS = {
    "snapshot agent": CliCommand(
        agent,
        sets="C",
        flags=(
            Flag(
                "interval",
                DURATION,
                "Time between two snapshots. With a lower value, a restore loses fewer writes, but the servers have "
                "more load. 0 takes one snapshot and exits.",
                3600 * SECOND,
            ),
            Flag(
                "retain",
                INT,
                "Number of snapshots to keep; older ones are deleted. Higher values reach further back and need more "
                "storage; 0 keeps all.",
                30,
                value_name="count",
            ),
            *STORAGE_FLAGS,
            Flag(
                "lock-key",
                STRING,
                "Key of the lock by which several snapshot agents elect the active one.",
                "consul-snapshot/lock",
                value_name="key",
            ),
            Flag(
                "deregister-after",
                STRING,
                "Time after which the service consul-snapshot is deregistered if its check stays critical; less than "
                "1m counts as 1m. Higher values keep a failure visible for longer; 0s never deregisters it.",
                "72h",
                value_name="duration",
            ),
        ),
        about="Saves a snapshot at each interval, verifies the stored copy, and deletes the oldest snapshots. It "
        "registers the service consul-snapshot, whose health check turns critical after two intervals without a good "
        "snapshot. For failover, run it on several hosts: one process is active, and another takes over if that one "
        "fails.",
        examples=(
            "snapshot agent -local-path=/var/backups/consul",
            "snapshot agent -interval=15m -retain=96 -aws-s3-bucket=backups",
        ),
    ),
    "snapshot drill": CliCommand(
        drill,
        usage="[FILE]",
        flags=STORAGE_FLAGS,
        about="Tests a backup: restores FILE, or else the newest snapshot of 'snapshot agent', in a temporary server, "
        "and shows how many records were saved and restored. It does not contact your cluster.",
        examples=("snapshot drill -local-path=/var/backups/consul", "snapshot drill backup.snap"),
    ),
}
