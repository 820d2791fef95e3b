"""The ``kv undo -to`` that a command prints after several writes, since ``kv undo`` alone reverts only the last."""

lazy from collections.abc import Callable, Iterable, Sequence
lazy from itertools import count
lazy from typing import Any

from pyconsul.client.http.errors import ClientError, StatusError
from pyconsul_cli.hint_tools import command_line, lookup_client
from pyconsul_cli.kv_hints import last_change
from pyconsul_cli.terminal import one_line
lazy from pyconsul.client.http.client import Client
lazy from pyconsul_cli.command import Context

HEADING = "To take this back"
COMMANDS_MAX = 5
"""The most commands that are offered. Beyond that, one command takes back the whole store."""


def covering_names(keys: Iterable[str]) -> list[str]:
    """Returns the deepest folders, and keys outside any folder, that have these keys and need few commands."""
    names = sorted({key[: key.rfind("/") + 1] or key for key in keys})
    best = [""] if names else []
    for depth in count(1):
        covering: list[str] = []
        for name in names:
            if not covering or not (covering[-1].endswith("/") and name.startswith(covering[-1])):
                *folders, rest = name.split("/", depth)
                covering.append(name.removesuffix(rest) if folders else name)
        if len(covering) > COMMANDS_MAX or covering == best:
            break
        best = covering
    return best


class UndoOffer:
    """Remembers the present index of the history. Create it before the first write.

    ``names`` are the keys and folders that will be written. "" stands for all keys.
    """

    def __init__(self, context: Context, client: Client, names: Sequence[str]) -> None:
        self._context, self._client, self._names = context, client, names
        self._index = _history_index(client, names[0]) if names else 0

    def print(self, say: Callable[[str], None], are_guessed: bool = False) -> None:
        """Prints the commands that go back to that index, unless the history has nothing to go back with.

        ``are_guessed`` says that the user has not named the folders, which may have other people's keys.
        """
        if self._index and (names := [each for each in self._names if self._may_be_recorded(each)]):
            if partial := [name or "the keys" for name in names if not self._may_restore(name)]:
                self._context.err(one_line(f"Warning: an undo cannot bring back all of {', '.join(partial)}"))
            scope = "in these folders" if all(names) else "of any key"
            say(f"{HEADING}, and with it every later change {scope}:" if are_guessed else f"{HEADING}:")
            say("\n".join(map(self._command, names)))

    def print_for_move(self, say: Callable[[str], None], source: str) -> None:
        """Prints the commands for a move that has deleted keys of ``source``.

        The copies may be all that is left, so they are deleted only after the old keys are back.
        """
        if not self._index:
            return
        if self._may_restore(source):
            say(f"{HEADING}:\n" + " &&\n".join(map(self._command, (source, *self._names))))
        else:
            say(one_line(f"The history cannot bring back all of {source}. To take this back, move the keys back"))

    def _command(self, name: str) -> str:
        flags, arguments = ([], [name]) if name else (["-recurse"], [])
        return command_line(self._context, [*flags, f"-to={self._index}"], arguments, name="kv undo")

    def _may_restore(self, name: str) -> bool:
        """Whether an undo would leave no key out, as far as the agent tells."""
        try:
            return not _plan(self._client, name, str(self._index)).get("Left")
        except StatusError as error:
            return error.code >= 500
        except ClientError:  # After an outage, the user needs the index all the more.
            return True

    def _may_be_recorded(self, name: str) -> bool:
        """Whether the history may have a later change. It has none of an excluded prefix."""
        try:
            change = last_change(self._client, name)
        except ClientError:  # After an outage, the user needs the index all the more.
            return True
        return change is not None and change["Index"] > self._index


def _history_index(client: Client, name: str) -> int:
    """Returns the index of the present in the history of keys, or 0 if the servers keep none."""
    try:
        return int(_plan(client, name, "0s").get("Index", 0))
    except ClientError:  # Consul has no history, and pyconsul's can be switched off.
        return 0


def _plan(client: Client, name: str, moment: str) -> dict[str, Any]:
    recurse = [("recurse", "")] if name.endswith("/") or not name else []
    with lookup_client(client) as lookup:
        return lookup.get(f"/v1/undo/{name}", [*recurse, ("to", moment), ("facts", "")]).json_object()
