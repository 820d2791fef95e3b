"""``pyconsul migrate``: moves data from Consul to pyconsul, or back, while both run."""

lazy import asyncio

from pyconsul.client.http import error_texts
from pyconsul.codec.go_flags import BOOL, STRING, Flag
from pyconsul_cli.command import CLIENT_FLAGS, CliCommand, CommandError, Context, failing
from pyconsul_cli.commands.snapshot import DROP_FLAG
lazy from pyconsul.client.http.client import Client
lazy from pyconsul.client.http.environment import resolve
lazy from pyconsul.client.http.errors import ClientError
lazy from pyconsul.client.http.settings import Settings
lazy from pyconsul_cli.history_note import history_note
lazy from pyconsul_cli.migration.by_snapshot import move
lazy from pyconsul_cli.migration.cutover import cut_over
lazy from pyconsul_cli.migration.live import copy
lazy from pyconsul_cli.migration.server_config import print_config

NOTE_TIMEOUT_SECONDS = 10.0
REMOTE = tuple(flag for flag in CLIENT_FLAGS if flag.name != "http-addr")


def run(context: Context) -> int:
    flags = context.flags
    context.no_arguments()
    given = flags.string("from"), flags.string("to")
    if all(given) or not any(given):
        raise CommandError("Exactly one of -from and -to must be given", with_help=True)
    for whole in ("snapshot", "agents"):
        if flags.boolean(whole) and flags.string("prefix"):
            raise CommandError(f"-{whole} moves everything: it cannot be used with -prefix")
    if bool(flags.string("agent-cert")) != bool(flags.string("agent-key")):
        raise CommandError("-agent-cert and -agent-key must be given together")
    here, there = context.client().settings, _remote(context, "".join(given))
    source, target = (there, here) if given[0] else (here, there)
    if flags.boolean("print-config"):
        with failing("Error reading the configuration"):
            return print_config(context, source)
    if (source.scheme, source.authority, source.socket_path) == (target.scheme, target.authority, target.socket_path):
        raise CommandError(f"Source and target are the same agent, {source.authority}: name the other by -http-addr")
    try:
        with failing("Error migrating"):
            if flags.boolean("agents") or flags.boolean("snapshot"):
                _follow_replaced_tokens(context, source, target)
            _print_history_note(context, target)
            if flags.boolean("agents"):
                return cut_over(context, source, target)
            return asyncio.run((move if flags.boolean("snapshot") else copy)(context, source, target))
    except KeyboardInterrupt:
        if flags.boolean("agents"):
            context.err("Interrupted.")
        elif flags.boolean("snapshot"):
            context.err("Interrupted. The target has its old state or the new one, never a part.")
        else:
            context.err("Interrupted. The same command goes on from here.")
        raise


def _follow_replaced_tokens(context: Context, source: Settings, target: Settings) -> None:
    """Uses the source's ACL token for the target if the target knows that token but not the one given for it.

    This happens when an earlier migration has replaced the target's tokens with the source's.
    """

    def is_unknown() -> bool:
        with Client(target) as client:
            response = client.request("GET", "/v1/acl/token/self")
        return response.status == 403 and error_texts.UNKNOWN_TOKEN.matches(response.body)

    if source.token and (own := target.token) and is_unknown():
        target.token = source.token
        if is_unknown():
            target.token = own
        else:
            context.out("The target has the tokens of the source already: the source's token is used for both.")


def _print_history_note(context: Context, target: Settings) -> None:
    with Client(target) as client:
        client.timeout_s = NOTE_TIMEOUT_SECONDS
        try:
            agents = [client.get("/v1/agent/self").json_object()]
        except ClientError:
            agents = []  # a token for copying keys need not have agent:read
        if note := history_note(client, agents):
            context.explain(f"{note}\n")


def _remote(context: Context, address: str) -> Settings:
    """Returns the connection settings for the remote cluster, from the -remote-* flags.

    The CONSUL_* environment variables are ignored here, because they apply only to the local agent.
    """
    texts = {flag.name: context.flags.string(f"remote-{flag.name}") for flag in REMOTE}
    with failing(f"Error in the settings for {address}"):
        return resolve({}, {"http-addr": address, **texts})


COMMANDS = {
    "migrate": CliCommand(
        run,
        sets="C",
        flags=(
            Flag(
                "from", STRING, "HTTP address of a remote cluster to copy from, into -http-addr.", value_name="address"
            ),
            Flag("to", STRING, "HTTP address of a remote cluster to copy to, from -http-addr.", value_name="address"),
            Flag(
                "prefix", STRING, "Copy only keys with this prefix; not with -snapshot or -agents.", value_name="prefix"
            ),
            Flag("once", BOOL, "Copy and compare the keys once, without following later changes."),
            Flag(
                "overwrite",
                BOOL,
                "Do not ask before replacing data, even if -check reports a loss.",
            ),
            Flag(
                "snapshot",
                BOOL,
                "Replace the target's whole state, asking first if it has its own keys, services or tokens. Copied "
                "sessions and locks end within about three minutes, unless their agent has joined the target.",
            ),
            Flag(
                "agents",
                BOOL,
                "Like -snapshot, but also move the client agents to the target and make the old servers leave. It "
                "first reports what would not work.",
            ),
            Flag(
                "check",
                BOOL,
                "Dry run: exit with 0 if the migration would work, with 2 if it might lose something, and with 1 if "
                "it would be refused.",
            ),
            DROP_FLAG,
            Flag("print-config", BOOL, "Only print a configuration for new servers, based on the source's."),
            Flag(
                "agent-ca-file",
                STRING,
                "With -agents: test the new servers with the client agents' ca_file.",
                value_name="path",
            ),
            Flag(
                "agent-cert",
                STRING,
                "With -agents: test the new servers with a client agent's cert_file.",
                value_name="path",
            ),
            Flag("agent-key", STRING, "With -agents: the private key (key_file) of -agent-cert.", value_name="path"),
            *(
                Flag(
                    f"remote-{flag.name}",
                    STRING,
                    f"Like -{flag.name}, for the remote cluster of -from or -to.",
                    value_name=flag.value_name,
                )
                for flag in REMOTE
            ),
        ),
        about="By default, the command copies all keys from one running cluster to another, replicates changes until "
        "you press Enter, and compares both sides. Either side may be Consul. The target's own keys are overwritten "
        "or deleted, after confirmation. Run it again to resume a copy. The other two modes, -snapshot and -agents, "
        "move the whole state. To replace Consul's servers, start a new cluster with the output of -print-config, "
        "then use -agents: see docs/operate/replace-consul.md.",
        examples=(
            "migrate -from=http://old:8500 -agents -check",
            "migrate -to=http://old:8500 -remote-token-file=old.token",
        ),
    )
}
