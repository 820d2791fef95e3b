"""``pyconsul kv follow``."""

from __future__ import annotations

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
    """A write would notice it only at the next change, so ``kv follow | grep -m1 ready`` would hang until then."""

    def wait() -> None:
        poller = select.poll()
        poller.register(descriptor, 0)  # errors are always reported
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
    """It is quoted exactly if it begins with a quote."""
    return quote(text) if text.startswith('"') else visible(text)


COMMANDS = {
    "kv follow": CliCommand(
        follow,
        usage="[PREFIX ...]",
        sets="CSN",
        flags=(
            FORMAT_FLAG,
            Flag("index", UINT, "Print only the changes after this index, or else a reset.", 0),
            Flag("timeline", STRING, "The Timeline of that index in -format=json. A rebuilt cluster then resets.", ""),
        ),
        about="Prints the keys that begin with a PREFIX, or all keys, and then every put and delete as it happens, in "
        "order. Ctrl-C ends it. If it loses the agent, it says so on stderr, reconnects, and goes on where it was.\n\n"
        'Each line begins with an index: "INDEX put KEY VALUE" or "INDEX delete KEY". The changes of a transaction '
        'share one. The keys that exist come first, with the index 0, up to "INDEX end-of-snapshot". "0 reset REASON" '
        "means that changes were missed, and that all keys follow again. Keys and values that are not plain text are "
        "quoted. With -format=json, each line is an object with Event, Index, Timeline, Op and KV, whose Value is in "
        "base64.",
        examples=("kv follow app/", "kv follow -format=json -index=1042 app/ db/"),
        flags_anywhere=True,
    )
}
