"""The ``pyconsul operator raft`` commands: ``list-peers``, ``remove-peer``, ``transfer-leader`` and ``verify``."""

lazy import threading
lazy from typing import Any

from pyconsul.client.http import error_texts
from pyconsul.codec.go_flags import STRING, Flag
from pyconsul_cli.command import FORMAT_FLAG, CliCommand, CommandError, Context, failing
lazy from pyconsul.client.http.client import Answer
lazy from pyconsul_cli import verification
lazy from pyconsul_cli.output import to_json
lazy from pyconsul_cli.progress import ProgressLine
lazy from pyconsul_cli.terminal import one_line
lazy from pyconsul_cli.verification import PATH

REPEAT = "Failed to parse args: {}"
CONNECT_ERROR = "Error initializing client"

HEADER = ("Node", "ID", "Address", "State", "Voter", "RaftProtocol", "Commit Index", "Trails Leader By")

VERIFY_ERROR = "Error verifying the servers"
NEEDS_PYCONSUL = "this needs pyconsul, but the agent or its servers run Consul"
PROGRESS_EVERY_SECONDS = 1.0


def list_peers(context: Context) -> int:
    as_json = context.wants_json()
    client = context.client()
    with failing("Error getting peers: Failed to retrieve raft configuration"):
        servers = client.get("/v1/operator/raft/configuration").json_object().get("Servers") or []
    if as_json:
        context.out(to_json(servers))
        return 0
    leader_index = max((_index(server) for server in servers if server.get("Leader")), default=0)
    context.table([HEADER, *(_row(server, leader_index) for server in servers)])
    return 0


def _index(server: dict[str, Any]) -> int:
    index = server.get("LastIndex", 0)
    return index if isinstance(index, int) else 0


def _row(server: dict[str, Any], leader_index: int) -> tuple[str, ...]:
    """Returns a server's row in the table of ``list-peers``.

    ``leader_index`` is the leader's last log index. It is 0 if unknown: when there is no leader, or when a follower
    answered a ``-stale`` read.
    """
    index = _index(server)
    behind = leader_index - index
    trails = "-" if server.get("Leader") or not leader_index else f"{behind} {'commit' if behind == 1 else 'commits'}"
    return (
        str(server.get("Node", "")),
        str(server.get("ID", "")),
        str(server.get("Address", "")),
        "leader" if server.get("Leader") else "follower",
        "true" if server.get("Voter") else "false",
        str(server.get("ProtocolVersion", "")) or "<=1",
        str(index),
        trails,
    )


def remove_peer(context: Context) -> int:
    address, identity = context.flags.string("address"), context.flags.string("id")
    if not address and not identity:
        raise CommandError("Error removing peer: an address or id is required for the peer to remove")
    if address and identity:
        raise CommandError("Error removing peer: cannot give both an address and id")
    client = context.client()
    with failing("Error removing peer"):
        client.delete("/v1/operator/raft/peer", [("address", address) if address else ("id", identity)])
    context.out(f'Removed peer with address "{address}"' if address else f'Removed peer with id "{identity}"')
    return 0


def transfer_leader(context: Context) -> int:
    identity = context.flags.string("id")
    client = context.client()
    # The misspelling "transfering" matches Consul's message.
    with failing("Error transfering leadership: Failed to transfer leadership", separator=" "):
        client.request("POST", "/v1/operator/raft/transfer-leader", [("id", identity)] if identity else []).expect_ok()
    context.out("Success")
    return 0


def verify(context: Context) -> int:
    context.no_arguments()
    as_json = context.wants_json()
    with failing(VERIFY_ERROR):
        response = _await_verification(context)
        if verification.is_unsupported(response):
            raise CommandError(f"{VERIFY_ERROR}: {NEEDS_PYCONSUL}")
        if response.status == 500 and error_texts.DIVERGED.matches(response.body):
            raise CommandError(f"{VERIFY_ERROR}: {verification.ASK_ANOTHER}")
        result = response.expect_ok().json_object()
    if as_json:
        context.out(to_json(result))
    else:
        context.table(verification.table(result))
        context.explain("\n" + "\n".join(map(one_line, verification.summary(result))))
    return verification.exit_code(result)


def _await_verification(context: Context) -> Answer:
    """Asks the servers to compare their state, and returns the response.

    There is no timeout, since the time for hashing grows with the size of the state. On a terminal, a progress line
    shows the elapsed seconds.
    """
    client, done = context.client(), threading.Event()

    def show_progress() -> None:
        progress, waited_seconds = ProgressLine(context.io.stderr), 0.0
        while not done.wait(PROGRESS_EVERY_SECONDS):
            waited_seconds += PROGRESS_EVERY_SECONDS
            progress(f"Comparing the servers' state: {waited_seconds:.0f} s")
        if waited_seconds:
            progress.clear()

    thread = threading.Thread(target=show_progress, daemon=True)
    thread.start()
    try:
        return client.request("POST", PATH)
    finally:
        done.set()
        thread.join()


COMMANDS = {
    "operator raft list-peers": CliCommand(
        list_peers,
        sets="CS",
        flags=(FORMAT_FLAG,),
        repeat=REPEAT,
        connect_error=CONNECT_ERROR,
        about="Lists the servers in the Raft configuration, and shows which is the leader, which are voters, and how "
        "far each lags behind the leader. If there is no leader, add -stale.",
        examples=("operator raft list-peers",),
    ),
    "operator raft remove-peer": CliCommand(
        remove_peer,
        sets="CS",
        flags=(
            Flag(
                "address",
                STRING,
                "Raft address (host:port) of the server to remove, as list-peers shows it.",
                value_name="address",
            ),
            Flag("id", STRING, "Raft ID of the server to remove, instead of -address."),
        ),
        repeat=REPEAT,
        connect_error=CONNECT_ERROR,
        about="Removes a server from the Raft configuration, so that it no longer counts towards the quorum. This "
        "needs a leader. Use this command for a server that is permanently gone. A server that is still alive is "
        "added again.",
        examples=("operator raft remove-peer -address=192.168.10.82:8300",),
    ),
    "operator raft transfer-leader": CliCommand(
        transfer_leader,
        sets="CS",
        flags=(
            Flag(
                "id",
                STRING,
                "Raft ID of the server that should become the leader, as list-peers shows it. By default, the leader "
                "chooses.",
            ),
        ),
        repeat=REPEAT,
        connect_error=CONNECT_ERROR,
        about="Transfers the Raft leadership to another voter, for example before you shut down the leader's host.",
        examples=("operator raft transfer-leader",),
    ),
    "operator raft verify": CliCommand(
        verify,
        sets="CS",
        flags=(FORMAT_FLAG,),
        repeat=REPEAT,
        connect_error=CONNECT_ERROR,
        about="Makes all servers hash their replicated state at the same log index, and shows which servers differ, "
        "and in which tables. A server that differs from the majority is quarantined and repaired, as after a "
        "periodic verification; the command does not wait for the repair.\n\n"
        "The command exits with 0 if all servers agree, with 2 if a server differs, and with 1 if a server could not "
        "be compared or an error occurred.",
        examples=("operator raft verify", "operator raft verify -format=json"),
    ),
}
