"""The ``pyconsul exec`` command, which runs a command on many nodes.

It stores the job in the KV store below -prefix (by default ``_rexec/``), tied to a session, and announces it with a
user event. The nodes write their results next to the job.
"""

import time
lazy from base64 import b64encode

from pyconsul.client.http.errors import ClientError
from pyconsul.codec.duration import SECOND
from pyconsul.codec.go_flags import BOOL, DURATION, STRING, Flag
from pyconsul_cli.command import CliCommand, CommandError, Context, failing, to_bytes
from pyconsul_cli.commands.event import FILTER_FLAGS, read_filters
from pyconsul_cli.inputs import VALUE_LIMIT, read_data
from pyconsul_cli.output import to_json
from pyconsul_cli.terminal import one_line
lazy from pyconsul.client.http.client import Client

SESSION_TTL_SECONDS = 15
NODE_FAILED = 2
NO_NODE_ANSWERED = (
    "No node has acknowledged the command. Agents ignore it unless their configuration says disable_remote_exec = "
    "false. If it does, check -node, -service and -tag, and the agents' tokens, or give a longer -wait."
)


class RemoteExecution:
    """One remote execution, with the nodes' results so far."""

    def __init__(self, context: Context, client: Client, prefix: str, session: str) -> None:
        self.context = context
        self.client = client
        self.folder = f"{prefix}/{session}/"
        self.session = session
        self.verbose = context.flags.boolean("verbose")
        self.acknowledged = 0
        self.exited = 0
        self.failed = False
        self._seen = {f"{self.folder}job"}
        self._renewed_at = time.monotonic()

    def collect(self, wait_seconds: float) -> bool:
        """Waits for new results from the nodes and prints them.

        Returns False if none arrived within ``wait_seconds``. Raises CommandError if a request fails.
        """
        deadline = time.monotonic() + wait_seconds
        index = 0
        with failing("Failed to read results"):
            while True:
                left_ms = int((deadline - time.monotonic()) * 1000)
                self._renew()
                query = [("keys", "")]
                if index and left_ms > 0:
                    query += [("index", str(index)), ("wait", f"{min(left_ms, SESSION_TTL_SECONDS * 500)}ms")]
                response = self.client.request("GET", f"/v1/kv/{self.folder}", query)
                names = response.expect_ok().json_strings() if response.status != 404 else []
                new = [name for name in names if name not in self._seen]
                self._seen.update(new)
                for name in sorted(new, key=lambda name: name.endswith("/exit")):  # Print exit codes after the output.
                    self._print_result(name)
                # Give up only after a read that began past the deadline, since this process may have stalled.
                if new or left_ms <= 0:
                    return bool(new)
                index = response.index

    def _renew(self) -> None:
        if time.monotonic() - self._renewed_at > SESSION_TTL_SECONDS / 2:
            self.client.put(f"/v1/session/renew/{self.session}")
            self._renewed_at = time.monotonic()

    def _print_result(self, key: str) -> None:
        node, _, kind = one_line(key.removeprefix(self.folder)).partition("/")
        if kind == "ack":
            self.acknowledged += 1
            if self.verbose:
                self.context.out(f"==> {node}: acknowledged")
            return
        value = self.client.get(f"/v1/kv/{key}", [("raw", "")]).body
        if kind.startswith("out/"):
            lines = value.split(b"\n")
            if not value and self.verbose:
                self.context.out(f"==> {node}: heartbeat received")
            for line in lines if value else ():
                self.context.out((b"    " + to_bytes(node) + b": " + line).rstrip())
        elif kind == "exit":
            code = value.decode("ascii", "replace").strip()
            self.exited += 1
            self.failed = self.failed or code != "0"
            self.context.out(f"==> {node}: finished with exit code {one_line(code)}")


def run(context: Context) -> int:
    flags = context.flags
    if not context.args:
        raise CommandError("Must specify a command to execute", with_help=True)
    filters = read_filters(context)
    job = _job(context)
    client = context.client()
    with failing("Error querying Consul agent"):
        config = client.get("/v1/agent/self").json_object().get("Config") or {}
    session_fields = {"Name": "Remote Exec", "Behavior": "delete", "TTL": f"{SESSION_TTL_SECONDS}s"}
    datacenter = flags.string("datacenter")
    if datacenter and datacenter != config.get("Datacenter"):
        session_fields["Node"] = _foreign_node(context, client, datacenter)
    with failing("Failed to create session"):
        body = to_bytes(to_json(session_fields, indent=None))
        session = str(client.put("/v1/session/create", (), body).json_object().get("ID", ""))
    try:
        return _run_job(context, client, session, job, filters)
    finally:
        _clean_up(client, flags.string("prefix"), session)


def _job(context: Context) -> dict[str, object]:
    shell = context.flags.boolean("shell")
    job: dict[str, object] = {"Command": "", "Args": None, "Script": None, "Wait": context.flags.integer("wait")}
    if context.args == ["-"]:
        if not shell:
            raise CommandError("Cannot configure -shell=false when reading from stdin")
        job["Script"] = b64encode(read_data(context, "-", "Failed to read stdin", VALUE_LIMIT)).decode("ascii")
    elif shell:
        job["Command"] = " ".join(context.args)
    else:
        job["Args"] = list(context.args)
    return job


def _foreign_node(context: Context, client: Client, datacenter: str) -> str:
    verbose = context.flags.boolean("verbose")
    if verbose:
        context.out("Remote exec in foreign datacenter, using Session TTL")
    with failing("Failed to create session: Failed to find Consul server in remote datacenter"):
        servers = client.get("/v1/health/service/consul", [("passing", "1")]).json_objects()
    if not servers:
        raise CommandError("Failed to create session: Failed to find Consul server in remote datacenter")
    node = str((servers[0].get("Node") or {}).get("Node", ""))
    if verbose:
        context.out(f"Binding session to remote node {node}@{datacenter}")
    return node


def _run_job(
    context: Context, client: Client, session: str, job: dict[str, object], filters: list[tuple[str, str]]
) -> int:
    flags = context.flags
    verbose, prefix = flags.boolean("verbose"), flags.string("prefix")
    if verbose:
        context.out(f"Created remote execution session: {session}")
    with failing("Failed to create job file"):
        body = to_bytes(to_json(job, indent=None))
        if client.put(f"/v1/kv/{prefix}/{session}/job", [("acquire", session)], body).body.strip() != b"true":
            raise CommandError("Failed to create job file: the key is held by another session")
    if verbose:
        context.out("Uploaded remote execution spec")
    # Give the job time to replicate, or a node may get the event before the server that it asks has the job.
    time.sleep(flags.integer("wait-repl") / SECOND)
    with failing("Failed to fire event"):
        payload = to_bytes(to_json({"Prefix": prefix, "Session": session}, indent=None))
        event = client.put("/v1/event/fire/_rexec", filters, payload).json_object()
    if verbose:
        context.out(f"Fired remote execution event: {event.get('ID', '')}")
    began = time.monotonic()
    found = RemoteExecution(context, client, prefix, session)
    wait_seconds = flags.integer("wait") / SECOND
    while found.collect(wait_seconds * 2 if found.acknowledged > found.exited else wait_seconds):
        pass
    context.out(f"{found.exited} / {found.acknowledged} node(s) completed / acknowledged")
    if not found.acknowledged:
        context.hint(NO_NODE_ANSWERED)
    if verbose:
        context.out(f"Completed in {time.monotonic() - began:.2f} seconds")
    return NODE_FAILED if found.failed or found.exited < found.acknowledged else 0


def _clean_up(client: Client, prefix: str, session: str) -> None:
    """Destroys the job's session and deletes its keys. Ignores errors, since the session's TTL cleans up the rest."""
    try:
        client.put(f"/v1/session/destroy/{session}")
        client.delete(f"/v1/kv/{prefix}/{session}", [("recurse", "")])
    except ClientError:
        client.close()


COMMANDS = {
    "exec": CliCommand(
        run,
        usage="COMMAND ... or -",
        program_at=0,
        sets="CS",
        flags=(
            *FILTER_FLAGS,
            Flag(
                "prefix",
                STRING,
                "Prefix in the KV store under which the job and its output are kept.",
                "_rexec",
                value_name="prefix",
            ),
            Flag("shell", BOOL, "Run COMMAND through a shell; false executes it directly.", True),
            Flag("verbose", BOOL, "Also print each step, and the nodes' acknowledgements and heartbeats."),
            Flag(
                "wait",
                DURATION,
                "Stop collecting results after this time without a message from any node, or twice this time while a "
                "node still runs COMMAND. Raise it if nodes are missed; 0 does not wait for results.",
                2 * SECOND,
            ),
            Flag(
                "wait-repl",
                DURATION,
                "Delay between storing the job and announcing it, so that it can replicate to all servers. Raise it "
                "if servers lag; 0 announces it at once.",
                SECOND // 5,
            ),
        ),
        about="Runs COMMAND on all nodes, or on those that -node, -service and -tag select, and prints their output "
        "and exit codes. With -, it runs a script from stdin. Agents ignore the job unless their configuration has "
        "disable_remote_exec = false.\n\n"
        "It exits with 2 if COMMAND fails or does not finish on a node that has acknowledged it. Otherwise it exits "
        "with 0, even if no node has acknowledged it.",
        examples=("exec -node='^web' uptime",),
    )
}
