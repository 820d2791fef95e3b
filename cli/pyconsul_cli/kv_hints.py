"""Hints for mistakes with the ``kv`` commands, such as treating a folder as a key, or going back beyond the history.

The hints query the agent with the command's ACL token, so they reveal only what that token may read. A failed query
raises ClientError.
"""

import json
import re
lazy from typing import Any

from pyconsul.client.http import error_texts
from pyconsul.client.http.errors import StatusError
from pyconsul_cli.hint_tools import START_BYTES, command_line, lookup_client, start_of
lazy from pyconsul.client.http.client import Answer, Client
lazy from pyconsul_cli.command import Context

NO_CHANGES = re.compile(rb'"Changes": ?\[\]')
"""The pattern of a KV history response that lists no changes."""
NO_HISTORY = (
    "This agent is Consul, which keeps no history of keys.\n"
    "If the servers are pyconsul, ask one of them, with -http-addr."
)
_UNDONE_TO = re.compile(rb'\{\s*"To": ?(\d+)')


def of_kv(context: Context, client: Client, response: Answer) -> str:
    """Returns a hint based on the last response of ``kv get``, ``delete``, ``history`` or ``undo``, otherwise ""."""
    hint = {"kv get": _get, "kv delete": _delete, "kv history": _history, "kv undo": _undo}.get(context.command.name)
    if hint is None or response.status not in (200, 404):
        return ""
    key = context.args[0].removeprefix("/") if context.args else ""
    is_unexplained = not response.body and not error_texts.is_missing_key(response)
    if response.status == 404 and (is_unexplained or error_texts.NO_ENDPOINT.matches(response.body)):
        return "" if hint is _delete else NO_HISTORY
    if response.status == 404 and (begins := error_texts.history_begin(response.body)) is not None:
        flag = "to" if hint is _undo else "at"
        is_prefix = context.flags.boolean("recurse")
        changes = command_line(context, ["-recurse"] if is_prefix else [], [key] if key else [], name="kv history")
        return f"The earliest moment is -{flag}={begins}. To list the changes since then:\n{changes}"
    return hint(context, client, response, key) if key and not context.flags.boolean("recurse") else ""


def _get(context: Context, client: Client, response: Answer, key: str) -> str:
    if context.flags.boolean("keys") or (response.status == 200 and not key.endswith("/")):
        return ""
    folder = _folder(key)
    if not (_has_keys(client, folder) or (context.flags.string("at") and last_change(client, folder))):
        return ""
    line = command_line(context, ["-recurse"], [folder], without=("recurse",))
    return f"{folder} is a folder. To print the keys below it:\n{line}"


def _delete(context: Context, client: Client, response: Answer, key: str) -> str:
    folder = _folder(key)
    if response.body.strip() != b"true" or not _has_keys(client, folder):
        return ""
    line = command_line(context, ["-recurse"], [folder], without=("recurse", "cas", "modify-index"))
    return f"The keys below {folder} are still there. To delete them:\n{line}"


def _history(context: Context, client: Client, response: Answer, key: str) -> str:
    forgets = context.flags.boolean("forget")
    if key.endswith("/") or response.status != 200 or not (forgets or NO_CHANGES.search(response.body[:200])):
        return ""
    if last_change(client, f"{key}/"):
        line = command_line(context, [], [f"{key}/"], without=("yes",))
        what = "Their former values are still kept. To forget them" if forgets else "To list their changes"
        return f"Keys below {key}/ have a history. {what}:\n{line}"
    if not forgets and last_change(client, key):
        line = command_line(context, ["-recurse"], [key], without=("recurse",))
        return f"Keys that begin with {key} have a history. To list their changes:\n{line}"
    return ""


def _undo(context: Context, client: Client, response: Answer, key: str) -> str:
    planned = _UNDONE_TO.match(response.body)
    if planned and not NO_CHANGES.search(response.body[:200]):
        return _deleted_beside(context, client, key, int(planned[1]))
    if key.endswith("/") or not (planned or error_texts.NOTHING_TO_UNDO.matches(response.body)):
        return ""
    change = last_change(client, key)
    if not change or change["Key"] == key or (planned and change["Index"] <= int(planned[1])):
        return ""
    line = command_line(context, ["-recurse"], [key], without=("recurse", "yes"))
    return f"{key} was taken as one key, but keys that begin with it have changed. To undo that:\n{line}"


def _deleted_beside(context: Context, client: Client, key: str, to: int) -> str:
    """Returns a hint if the change that is being undone also deleted keys that the undo does not cover.

    For example, ``kv delete -recurse app`` also deletes ``apple``, which an undo of ``app`` or ``app/`` leaves out.
    """
    prefix = key.removesuffix("/")
    for change in _changes(client, prefix, [("latest", ""), ("deleted", "")]):
        is_covered = change["Key"].startswith(key) if key.endswith("/") else change["Key"] == key
        if change["Index"] == to + 1 and not is_covered:
            line = command_line(context, ["-recurse", f"-to={to}"], [prefix], without=("recurse", "to", "yes"))
            return f"The same change deleted more keys that begin with {prefix}. To bring them back, too:\n{line}"
    return ""


def _folder(key: str) -> str:
    """Returns the key with a trailing slash, so that ``-recurse`` on ``app`` does not also match ``apple``."""
    return key if key.endswith("/") else f"{key}/"


def _has_keys(client: Client, folder: str) -> bool:
    """Whether there is a key below the folder, apart from the one with the folder's own name."""
    try:
        names = start_of(client, f"/v1/kv/{folder}", [("keys", ""), ("separator", "/")])
    except StatusError as error:
        if error.code == 404:
            return False
        raise
    return len(names) > START_BYTES or any(name != folder for name in json.loads(names) or ())


def last_change(client: Client, prefix: str) -> dict[str, Any] | None:
    return next(iter(_changes(client, prefix, [])), None)


def _changes(client: Client, prefix: str, query: list[tuple[str, str]]) -> list[dict[str, Any]]:
    """Returns the newest change of any key with the prefix, as a list of at most one item.

    ``query`` holds further parameters for the history request, which restrict the changes that count.
    """
    with lookup_client(client) as lookup:
        page = lookup.get(f"/v1/history/{prefix}", [*query, ("recurse", ""), ("facts", ""), ("limit", "1")])
    return list(page.json_object()["Changes"])
