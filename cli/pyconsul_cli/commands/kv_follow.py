"""The ``pyconsul kv follow`` command, which prints the keys with a prefix and then streams their changes."""

import json
import os
import select
import signal
import stat
import threading
from collections.abc import Callable
from contextlib import aclosing, suppress
from typing import Any

from pyconsul.client.requests import Requests
from pyconsul.client.streams import Streams, event_of, index_of
from pyconsul.client.threads import ThreadTransport, run
from pyconsul.codec.go_flags import STRING, UINT, Flag
from pyconsul.codec.quote import quote, visible
from pyconsul_cli.command import FORMAT_FLAG, CliCommand, Context, failing, to_bytes
from pyconsul_cli.signals import on_end_signals


def follow(context: Context) -> int:
    lines_of = _json_lines if context.wants_json() else _text_lines
    query = [("kv", prefix.removeprefix("/")) for prefix in context.args or [""]]
    client = context.client()
    streams = Streams(Requests(ThreadTransport(lambda: client), retry_s=0, tell=lambda text: context.log("WARN", text)))

    async def print_events() -> None:
        index, timeline = context.flags.integer("index"), context.flags.string("timeline")
        async with aclosing(streams.follow(query, index, lines_of, timeline=timeline)) as events:
            _on_closed_pipe(context.io.stdout.fileno(), streams.close)
            async for lines in events:
                context.write(to_bytes("".join(f"{line}\n" for line in lines)))
                context.io.stdout.flush()
        raise BrokenPipeError

    with (
        suppress(KeyboardInterrupt),
        on_end_signals(signal.default_int_handler),
        failing("Error querying Consul agent"),
    ):
        run(print_events())
    return 0


def _on_closed_pipe(descriptor: int, callback: Callable[[], None]) -> None:
    """Calls ``callback`` from a background thread when the reader of the pipe ``descriptor`` closes its end.

    Otherwise the closed pipe would be noticed only when the next KV change is printed, and
    ``kv follow | grep -m1 ready`` would hang until then. Does nothing if the descriptor is not a pipe.
    """

    def wait() -> None:
        poller = select.poll()
        poller.register(descriptor, select.POLLHUP)  # With an empty event mask, macOS would not watch the pipe.
        poller.poll()
        callback()

    if hasattr(select, "poll") and stat.S_ISFIFO(os.fstat(descriptor).st_mode):
        threading.Thread(target=wait, daemon=True).start()


def _json_lines(kind: str, data: dict[str, Any]) -> list[str]:
    head = {"Event": kind, "Index": index_of(kind, data)}
    if "Timeline" in data:
        head["Timeline"] = data["Timeline"]
    rows = data.get("Changes", [{"Reason": data["Reason"]} if kind == "reset" else {}])
    return [json.dumps(head | row, separators=(",", ":")) for row in rows]


def _text_lines(kind: str, data: dict[str, Any]) -> list[str]:
    event = event_of(kind, data)
    if kind in ("reset", "end-of-snapshot"):
        return [f"{event.index} {kind} {visible(event.reason)}" if event.reason else f"{event.index} {kind}"]
    lines = []
    for key, entry in event.keys:
        name = quote(key) if " " in key else _field(key)
        if entry is None:
            lines.append(f"{event.index} delete {name}")
        else:
            lines.append(f"{event.index} put {name} {_field(entry.value.decode('utf-8', 'surrogateescape'))}")
    return lines


def _field(text: str) -> str:
    """Formats a key or value for a line of output, quoting it unless it is plain text.

    Text that begins with a quote is quoted too, so a parser can recognise a quoted field by its first character.
    """
    return quote(text) if text.startswith('"') else visible(text)


COMMANDS = {
    "kv follow": CliCommand(
        follow,
        usage="[PREFIX ...]",
        sets="CSN",
        flags=(
            FORMAT_FLAG,
            Flag(
                "index",
                UINT,
                "Resume after this Raft index, and print only later changes. If the server no longer has them, a "
                "reset follows. 0 starts with the existing keys.",
                0,
            ),
            Flag(
                "timeline",
                STRING,
                "With -index: the Timeline from the same line of -format=json as that index. If the cluster was "
                "restored or rebuilt since, the command then prints a reset, instead of resuming at an unrelated "
                "index.",
                "",
            ),
        ),
        about="Prints the keys that begin with a PREFIX, or all keys, and then streams every put and delete in order, "
        "until Ctrl-C. If the connection to the agent is lost, it warns on stderr, reconnects, and resumes where it "
        "stopped.\n\n"
        'Each line is "INDEX put KEY VALUE" or "INDEX delete KEY"; the changes of a transaction share one index. Keys '
        "and values that are not plain text are quoted.\n\n"
        'The existing keys come first, with the index 0. The line "INDEX end-of-snapshot" ends that list. The line "0 '
        'reset REASON" means that changes were missed, and that the command prints all existing keys again.\n\n'
        "With -format=json, each line is an object with Event, Index, Timeline, Op and KV, whose Value is in base64.",
        examples=("kv follow app/", "kv follow -format=json -index=1042 app/ db/"),
        flags_anywhere=True,
    )
}
