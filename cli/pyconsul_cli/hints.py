"""Hints for a user at a terminal, beyond Consul's messages: the cause of an error, and its remedy.

Scripts never see them. Indented lines are commands to copy.
"""

from __future__ import annotations

from pyconsul.client.http.errors import ClientError, RequestError, StatusError
from pyconsul_cli.command import Command, CommandError, Context
from pyconsul_cli.terminal import INDENT

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence

    from pyconsul.client.http.client import Client
    from pyconsul.client.http.settings import Settings
    from pyconsul_cli.agent_client import AgentClient

NOBODY_LISTENS = (
    "No agent listens at this address. Start one (pyconsul agent -dev), or name another by -http-addr=HOST:PORT or the "
    "variable CONSUL_HTTP_ADDR."
)
UNKNOWN_CA = "Name the authority that signed the agent's certificate: -ca-file=ca.pem, or CONSUL_CACERT."
NO_TOKEN = "You gave no token, so you see and may do only what everybody may (-token, CONSUL_HTTP_TOKEN)."
LEFT_OUT = "There is more than your token may see."
NO_SERVER = f"This agent knows no server. Let it join the cluster:\n{INDENT}pyconsul join ADDRESS"
NO_CHANGES = b'"Changes":[]'
"""Marks an empty response of the KV history."""
TIMEOUT_S = 3.0


def of_error(context: Context, error: CommandError, words: Sequence[str]) -> str:
    """``words``: those after the command's name. Empty when there is nothing to add."""
    cause, client = error.__cause__, context.last_client
    if error.hint:
        return error.hint
    if "Too many arguments" in str(error):
        return _misplaced(context, words)
    if client is None or "CONSUL_HTTP_TOKEN" in str(error):  # the message already explains it
        return ""
    if isinstance(cause, RequestError):
        return _of_request_error(client.settings, cause)
    if isinstance(cause, StatusError) and client.latest is not None:
        return _of_status_error(context, client, str(cause)) or of_empty_result(context)
    return ""


def _misplaced(context: Context, words: Sequence[str]) -> str:
    """The hint for flags that were parsed as arguments, because they came after one."""
    arguments = context.args
    for at, word in enumerate(arguments):
        if word.startswith("-") and context.command.flags.get(word.lstrip("-").partition("=")[0]) is not None:
            from shlex import join

            first = words[: len(words) - len(arguments)]
            line = join([*context.command.name.split(), *first, *arguments[at:], *arguments[:at]])
            return f"Options stand before the arguments:\n{INDENT}pyconsul {line}"
    return ""


def _of_request_error(settings: Settings, error: RequestError) -> str:
    text = str(error)
    if error.refused:
        return f"The port is missing: {settings.with_usual_port}" if settings.with_usual_port else NOBODY_LISTENS
    if "x509: certificate signed by unknown authority" in text:
        return UNKNOWN_CA
    if "server gave HTTP response to HTTPS client" in text:
        return f"The agent speaks HTTP there, without encryption: http://{settings.authority}"
    return ""


def _of_status_error(context: Context, client: AgentClient, text: str) -> str:
    if "No cluster leader" in text:
        return leaderless(client)
    if "No known Consul servers" in text:
        return NO_SERVER
    if "ACL not found" in text:
        return f"This cluster does not know the token in {_token_source(context)}."
    if "Permission denied" in text and not client.settings.token:
        return NO_TOKEN
    if "Client sent an HTTP request to an HTTPS server" in text:
        return f"The agent speaks HTTPS there: https://{client.settings.authority}"
    return ""


def leaderless(client: Client) -> str:
    """Why the cluster has no leader, and the remedy. Empty if it has one, or if the agent does not know."""
    before, client.timeout_s = client.timeout_s, TIMEOUT_S
    try:
        diagnosis = client.get("/v1/status/leaderless").json_object()
    except StatusError as error:
        return NO_SERVER if "No known Consul servers" in str(error) else ""  # or it is Consul, or an older agent
    except ClientError:
        return ""
    finally:
        client.timeout_s = before
    command = f":\n{INDENT}{diagnosis['Command']}" if diagnosis["Command"] else ""
    return f"{diagnosis['Cause']} {diagnosis['Remedy']}{command}".strip()


def _token_source(context: Context) -> str:
    given = [f"-{flag}" for flag in ("token-file", "token") if context.flags.string(flag)]
    given += [name for name in ("CONSUL_HTTP_TOKEN_FILE", "CONSUL_HTTP_TOKEN") if context.environ.get(name)]
    return given[0] if given else "the agent's configuration"


def of_empty_result(context: Context) -> str:
    """The hint for a last response that was empty because of ACL filtering."""
    client = context.last_client
    response = client.latest if client is not None else None
    if client is None or response is None:
        return ""
    if not (
        response.status == 404 or response.body.strip() in (b"[]", b"{}", b"null") or NO_CHANGES in response.body[:200]
    ):
        return ""
    if response.headers.get("x-consul-results-filtered-by-acls") == "true":
        return LEFT_OUT
    denied = response.headers.get("x-consul-default-acl-policy") == "deny"
    return NO_TOKEN if denied and not client.settings.token else ""


def of_flag(command: Command, message: str) -> str:
    """Repeats a flag error, which the list of flags has pushed away, with a suggestion."""
    from difflib import get_close_matches

    _, unknown, name = message.partition("flag provided but not defined: -")
    found = get_close_matches(name, [flag.name for flag in command.flags], n=1) if unknown else []
    meant = f" Did you mean -{found[0]}?" if found else ""
    return f"{message}.{meant}"
