"""``/v1/agent/monitor``: streams the agent's log (docs/reference/cli.md, "monitor")."""

import asyncio
from collections.abc import AsyncGenerator

from pyconsul.api.call import Call
from pyconsul.api.endpoint import AgentEndpoint, Route
from pyconsul.api.schemas import TEXT
from pyconsul.errors import CallerError
from pyconsul.logs.agent_log import AgentLog
from pyconsul.logs.log_lines import parse_level
from pyconsul.net.http.response import StreamedResponse

DEFAULT_LEVEL = "INFO"


class LogStream:
    """A response body that streams the agent's new log lines at or above a log level.

    If the client reads too slowly, the oldest lines are dropped.
    """

    def __init__(self, logs: AgentLog, level: int, as_json: bool) -> None:
        self._logs = logs
        self._level = level
        self._as_json = as_json
        self._loop = asyncio.get_running_loop()
        self._ready = asyncio.Event()
        self._stopped = False

    async def pieces(self) -> AsyncGenerator[bytes]:
        watcher = self._logs.watch(self._level, self._wake, as_json=self._as_json)
        try:
            while True:
                self._ready.clear()
                lines = watcher.take()
                if lines:
                    yield "".join(f"{line}\n" for line in lines).encode("utf-8", "replace")
                elif self._stopped:
                    return
                else:
                    await self._ready.wait()
        finally:
            self._logs.unwatch(watcher)

    def stop(self) -> None:
        """Ends the stream after the lines that are already queued."""
        self._stopped = True
        self._ready.set()

    def _wake(self) -> None:
        """Wakes the stream for a new log line. Runs in whichever thread logs the message."""
        if not self._ready.is_set() and not self._loop.is_closed():
            self._loop.call_soon_threadsafe(self._ready.set)


def monitor(call: Call) -> StreamedResponse:
    """Streams the agent's log at ``?loglevel`` (default: info), as JSON if ``?logjson`` is given.

    Raises CallerError (400) for an unknown level.
    """
    text = call.query.get("loglevel") or DEFAULT_LEVEL
    level = parse_level(text)
    if level is None:
        raise CallerError(f"Unknown log level: {text}", 400)
    if call.api.logs is None:
        raise CallerError("this agent has no log", 500)
    lines = LogStream(call.api.logs, level, "logjson" in call.query)
    return StreamedResponse(pieces=lines.pieces(), hurry=lines.stop)


ROUTES = (
    Route(
        "/v1/agent/monitor",
        GET=AgentEndpoint(monitor, "The log from now on, without an end", "agent:read", "loglevel logjson", TEXT),
    ),
)
