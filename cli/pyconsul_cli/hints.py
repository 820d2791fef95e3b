"""Hints that explain the cause and the remedy of an error, printed after the Consul-compatible error message.

These hints are shown only on a terminal, so scripts do not see them. But ``doctor`` and ``health`` also use
``leaderless`` or ``hidden_results`` for their regular output.

A hint's indented lines are commands to copy. Building a hint may query the agent to confirm the cause. If that query
fails, there is a more general hint or none, and the command's outcome is the same.
"""

from os.path import isfile
lazy from collections.abc import Callable, Iterator, Sequence
lazy from difflib import get_close_matches
lazy from shlex import join

from pyconsul.client.http import error_texts
from pyconsul.client.http.errors import ClientError, RequestError, StatusError
from pyconsul.codec.go_flags import DURATION, UINT, FlagError, FlagValueError, UnknownFlagError
from pyconsul_cli.command import CliCommand, CommandError, Context, TooManyArgumentsError
from pyconsul_cli.hint_tools import command_line, lookup_client
from pyconsul_cli.terminal import INDENT, one_line
lazy from pyconsul.client.http.client import Answer, Client
lazy from pyconsul.client.http.settings import Settings
lazy from pyconsul.client.remedies import unused_proxy
lazy from pyconsul.config.key_hints import key_hints
lazy from pyconsul_cli.kv_hints import NO_CHANGES, of_kv
lazy from pyconsul_cli.secured_hints import of_secured_cluster

NOBODY_LISTENS = (
    "No agent listens at this address. Start yours, or name another by -http-addr=HOST:PORT or the variable "
    "CONSUL_HTTP_ADDR. If you have no cluster yet, try an empty one: pyconsul agent -dev"
)
ONLY_LOOPBACK = (
    "No agent listens at this address. Start it, or check its client_addr: by default, it serves only 127.0.0.1."
)
UNKNOWN_CA = "Name the CA that signed the agent's certificate: -ca-file=ca.pem, or CONSUL_CACERT."
NO_TOKEN = "You gave no token, so you see and may do only what everybody may (-token, CONSUL_HTTP_TOKEN)."
LEFT_OUT = "There is more than your token may see."
NO_SERVER = f"This agent knows no server. Let it join the cluster:\n{INDENT}pyconsul join ADDRESS"
ACLS_ARE_OFF = 'Access control is off. To switch it on, follow "Enabling ACLs" in docs/operate/access-control.md.'
TWO_TOKENS = "The cluster of -from or -to takes its token from -remote-token, and that of -http-addr from -token."
HISTORY_COMMANDS = ("kv get", "kv history", "kv undo")
DATACENTERS_MAX = 20
NAMES_MAX = 5
OTHER_PORTS = {"8300": "the servers' RPC", "8301": "LAN gossip", "8302": "WAN gossip", "8502": "gRPC", "8600": "DNS"}
FLAG_SYNONYMS = {"prefix": "recurse", "r": "recurse", "dc": "datacenter"}
"""Flag names that users may know from other programs, mapped to the flag to suggest instead."""


def of_error(context: Context, error: CommandError, words: Sequence[str]) -> str:
    """Returns the hint for a failed command, or "". ``words`` is the command line after the command's name."""
    return error.hint or _guarded(lambda: _of_error(context, error, words))


def of_result(context: Context) -> str:
    """Returns the hint for a command that raised no CommandError, such as why its result is empty."""
    return _guarded(lambda: _of_response(context))


def reworded(context: Context, error: CommandError) -> str:
    """Returns the message to print for an error.

    A 404 for something that the KV history does not have is reworded, so that it does not read like an agent failure.
    """
    cause = error.__cause__ if context.command.name in HISTORY_COMMANDS else None
    if isinstance(cause, StatusError) and cause.code == 404 and error_texts.NOT_IN_HISTORY.matches(cause.body):
        reason = cause.body.decode(errors="replace").strip()
        return f"Error! {reason[0].upper()}{reason[1:]}"
    return str(error)


def _guarded(hint: Callable[[], str]) -> str:
    try:
        return hint()
    # The hint's lookup got no response, or one that does not come from an agent.
    except ClientError, OSError, ValueError, LookupError, TypeError:
        return ""


def _of_error(context: Context, error: CommandError, words: Sequence[str]) -> str:
    cause, client, text = error.__cause__, context.last_client, str(error)
    if isinstance(error, TooManyArgumentsError):
        return _misplaced(context, words)
    if error_texts.UNKNOWN_CONFIG_KEY.matches(text) or error_texts.INVALID_GOSSIP_KEY.matches(text):
        return key_hints(text)
    # A message that names CONSUL_HTTP_TOKEN already explains the problem.
    if client is None or "CONSUL_HTTP_TOKEN" in text:
        return ""
    if "\n" in client.settings.token:
        return f"The token in {_token_source(context)} has several lines. Give only the value of its SecretID."
    if context.command.name == "migrate" and error_texts.CALLERS_FAULT.matches(text):
        return TWO_TOKENS
    if context.command.name.startswith("acl policy ") and "parse ACL rules" in text:
        return _of_rules(context)
    if isinstance(cause, RequestError):
        return _of_request_error(client.settings, cause)
    refusal = str(cause) if isinstance(cause, StatusError) else text.partition("Unexpected response code: ")[2]
    return _of_status_error(context, client, refusal) or _of_response(context)


def _of_response(context: Context) -> str:
    """Returns a hint that is based on the command's last response, otherwise "".

    The hint says that ACLs may be the reason for an empty result. For a ``kv`` command, it can also explain a missing
    key or history, or name the command that the user probably meant.
    """
    client = context.last_client
    if client is None or client.latest is None:
        return ""
    response = client.latest
    if context.command.name.startswith("kv "):
        if hint := _guarded(lambda: of_kv(context, client, response)):
            return hint
        if NO_CHANGES.search(response.body[:200]):
            return hidden_results(client, response)
    is_empty = response.status == 404 or response.body.strip() in (b"[]", b"{}", b"null")
    warns_itself = context.command.name in ("health", "kv export", "kv sync")
    return hidden_results(client, response) if is_empty and not warns_itself else ""


def _misplaced(context: Context, words: Sequence[str]) -> str:
    """Returns a hint with the corrected command line if flags came after a positional argument, otherwise ""."""
    arguments = context.args
    for at, word in enumerate(arguments):
        if word.startswith("-") and context.command.flags.get(word.lstrip("-").partition("=")[0]) is not None:
            first = words[: len(words) - len(arguments)]
            line = join([*context.command.name.split(), *_without_token([*first, *arguments[at:]]), *arguments[:at]])
            return f"Options stand before the arguments:\n{INDENT}pyconsul {line}"
    return ""


def _without_token(words: Sequence[str]) -> Iterator[str]:
    """Yields the words of a command line, with a placeholder for the value of -token, as in ``command_line``."""
    names = ("-token", "--token")
    for previous, word in zip(["", *words], words, strict=False):
        name, equals, _ = word.partition("=")
        yield "TOKEN" if previous in names else f"{name}=TOKEN" if equals and name in names else word


def _of_rules(context: Context) -> str:
    if not isfile(rules := context.flags.string("rules")):
        return ""
    return f"To read a file:\n{command_line(context, [f'-rules=@{rules}'], [], without=('rules',))}"


def _of_request_error(settings: Settings, error: RequestError) -> str:
    text = str(error)
    if (
        error_texts.NOT_CONNECTED.matches(text)
        and not settings.with_usual_port
        and (note := unused_proxy(error, settings))
    ):
        return f"{note}."
    if error.refused:
        if settings.with_usual_port:
            return f"The port is missing: {settings.with_usual_port}"
        is_local = settings.socket_path or settings.authority.startswith(("127.0.0.1:", "localhost:", "[::1]:"))
        usual = NOBODY_LISTENS if is_local else ONLY_LOOPBACK
        return _guarded(lambda: of_secured_cluster(settings, usual)) or usual
    if error_texts.UNKNOWN_CA.matches(text):
        return UNKNOWN_CA
    if error_texts.NEEDS_HTTP.matches(text):
        return f"The agent speaks HTTP there, without encryption: http://{settings.authority}"
    if error_texts.NO_HTTP_RESPONSE.matches(text) and not settings.socket_path:
        return not_http(settings.authority)
    return ""


def not_http(authority: str) -> str:
    """Returns the hint for an address that accepts connections, but sends no HTTP response."""
    host, _, port = authority.rpartition(":")
    if port in OTHER_PORTS:
        return f"Port {port} is usually for {OTHER_PORTS[port]}. Name the HTTP port: -http-addr={host}:8500"
    return f"No HTTP response came from {authority}. The agent has stopped, or this is not its HTTP port (ports.http)."


def _of_status_error(context: Context, client: Client, text: str) -> str:
    if error_texts.NO_LEADER.matches(text):
        return leaderless(client)
    if error_texts.NO_SERVERS.matches(text):
        return NO_SERVER
    if error_texts.DATACENTER_UNREACHABLE.matches(text):
        return _of_datacenter(client)
    if error_texts.ACLS_DISABLED.matches(text):
        return ACLS_ARE_OFF
    if error_texts.UNKNOWN_TOKEN.matches(text):
        return f"This cluster does not know the token in {_token_source(context)}."
    if error_texts.PERMISSION_DENIED.matches(text) and not client.settings.token:
        return NO_TOKEN
    if error_texts.NEEDS_HTTPS.matches(text):
        return f"The agent speaks HTTPS there: https://{client.settings.authority}"
    if error_texts.UNKNOWN_SERVICE.matches(text) and context.command.name == "maint":
        return _of_unknown_instance(client, context.flags.string("service"))
    return ""


def _of_unknown_instance(client: Client, wanted: str) -> str:
    """Returns the hint for a service ID that the agent does not know.

    An agent knows only its own instances, so ``wanted`` may be an ID at another agent, or a service's name instead.
    """
    with lookup_client(client) as lookup:
        own = lookup.get("/v1/agent/services").json_object()
        if ids := sorted(id_ for id_, each in own.items() if each["Service"] == wanted):
            return one_line(f"{wanted} is the name of a service. Its IDs at this agent: {', '.join(ids[:NAMES_MAX])}.")
        search = lookup.request("GET", "/v1/internal/ui/instance-search", [("has", wanted)])
        found = search.json_object()["Instances"] if search.status == 200 else []  # Consul lacks this endpoint.
    nodes = [each["Node"] for each in found if each["ID"] == wanted]
    where = f"{wanted} is registered on {', '.join(nodes[:NAMES_MAX])}" if nodes else f"This agent has no {wanted}"
    return one_line(f"{where}. Run the command on the instance's node, or name that node's agent by -http-addr.")


def _of_datacenter(client: Client) -> str:
    with lookup_client(client, same_query=False) as lookup:
        known = lookup.get("/v1/catalog/datacenters").json_strings()
    wanted = dict(client.query).get("dc", "")
    more = f" and {len(known) - DATACENTERS_MAX} more" if len(known) > DATACENTERS_MAX else ""
    listed = f"Known datacenters: {', '.join(known[:DATACENTERS_MAX])}{more}."
    if not wanted or wanted in known:  # the request may have been passed on to the primary datacenter
        which = f"{wanted}, or of its primary datacenter," if wanted else "the primary datacenter"
        return one_line(f"No server of {which} can be reached. {listed} See: pyconsul members -wan")
    found = get_close_matches(wanted.lower(), known, n=1)
    return one_line(f"{listed} Did you mean -datacenter={found[0]}?" if found else listed)


def leaderless(client: Client) -> str:
    """Asks the agent why there is no leader, and returns the cause and the remedy.

    Returns "" if there is a leader, or if the agent cannot tell.
    """
    try:
        with lookup_client(client) as lookup:
            diagnosis = lookup.get("/v1/status/leaderless").json_object()
    except StatusError as error:
        # Other errors give no hint: Consul lacks this endpoint.
        return NO_SERVER if error_texts.NO_SERVERS.matches(error) else ""
    except ClientError:
        return ""
    command = f":\n{INDENT}{diagnosis['Command']}" if diagnosis["Command"] else ""
    return f"{diagnosis['Cause']} {diagnosis['Remedy']}{command}".strip()


def _token_source(context: Context) -> str:
    given = [f"-{flag}" for flag in ("token-file", "token") if context.flags.string(flag)]
    given += [name for name in ("CONSUL_HTTP_TOKEN_FILE", "CONSUL_HTTP_TOKEN") if context.environ.get(name)]
    return given[0] if given else "the agent's configuration"


def hidden_results(client: Client, response: Answer) -> str:
    """Returns a note if ACLs have, or may have, filtered results out of a response, otherwise "".

    Agents do not report filtering to a request without a token, so in that case a default policy of deny is enough.
    """
    if response.is_filtered:
        return LEFT_OUT
    denied = response.headers.get("x-consul-default-acl-policy") == "deny"
    return NO_TOKEN if denied and not client.settings.token else ""


def of_flag(command: CliCommand, error: FlagError) -> str:
    """Returns a flag error with a suggested fix. The error is repeated because the flag list scrolls it out of view."""
    if isinstance(error, FlagValueError):
        return f"{error}. {_valid_values(error)}"
    known = [flag.name for flag in command.flags]
    found = []
    if isinstance(error, UnknownFlagError):
        synonym = FLAG_SYNONYMS.get(error.name, "")
        found = [synonym] if synonym in known else get_close_matches(error.name, known, n=1)
    meant = f" Did you mean -{found[0]}?" if found else ""
    return f"{error}.{meant}"


def _valid_values(error: FlagValueError) -> str:
    if error.type != DURATION:
        return f"It takes a whole number{', 0 or more' if error.type == UINT else ''}."
    number = error.text if error.text.replace(".", "", 1).isdecimal() else "30"
    return f"A duration needs a unit (ms, s, m or h), as in -{error.name}={number}s."
