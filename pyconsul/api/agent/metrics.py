"""``/v1/agent/metrics``: the agent's telemetry, as JSON or in the Prometheus format."""

import asyncio
from collections.abc import AsyncGenerator

from pyconsul.api.blocking import in_task
from pyconsul.api.call import Call
from pyconsul.api.endpoint import AgentEndpoint, Route
from pyconsul.api.schemas import ANY_OBJECT
from pyconsul.codec import json
from pyconsul.errors import CallerError, NoLeaderError
from pyconsul.net.http.response import JSON_HEAD, Answer, Response, StreamedResponse, json_response
from pyconsul.net.http.response_info import ResponseInfo
from pyconsul.telemetry.formats import as_objects, as_prometheus
from pyconsul.telemetry.metrics import Metrics

PROMETHEUS_OFF = "Prometheus is not enabled since its retention time is not positive"
PROMETHEUS_HEAD = b"Content-Type: text/plain; version=0.0.4; charset=utf-8\r\n"
_OPENMETRICS, _PROMETHEUS_TEXT = "application/openmetrics-text", "text/plain;version=0.4.0"


class MetricsEndpoint(AgentEndpoint):
    """An endpoint for metrics, which stays available while the server is out of service.

    Such a server must not resolve ACL tokens from its own state, so it asks the leader.
    """

    def _authorize_and_respond(self, call: Call) -> Answer:
        try:
            self.authorize(call)
        except NoLeaderError:
            return in_task(self._authorize_at_leader(call))
        except CallerError as error:
            return self._rejection(call, error)
        return self.respond(call)

    async def _authorize_at_leader(self, call: Call) -> Answer:
        guard = self.declared.guard
        assert guard is not None
        call.access = await call.api.server.resolve_at_leader(call.effective_token)
        guard(call)
        return self.respond(call)


def metrics(call: Call) -> Response:
    """Reports the agent's metrics, as JSON or in the Prometheus format.

    The JSON covers the last complete ten-second interval, or the current interval if none is complete yet.
    """
    found = call.api.metrics
    accepted = set(call.header(b"accept").replace(" ", "").split(","))
    wanted = any(each.startswith((_OPENMETRICS, _PROMETHEUS_TEXT)) for each in accepted)
    if wanted or call.query.get("format") == "prometheus":
        if found.retention_seconds <= 0:
            # Consul intends to respond with 415 here, but actually sends 200.
            return Response(200, info=ResponseInfo(reason=PROMETHEUS_OFF))
        return Response(200, as_prometheus(found).encode(), PROMETHEUS_HEAD)
    return json_response(as_objects(found.last or found.interval(call.api.clock.wall()), found.naming))


class MetricsStream:
    """A response body that streams the metrics of each completed interval as one line of JSON."""

    def __init__(self, metrics: Metrics) -> None:
        self._metrics = metrics
        self._ready = asyncio.Event()
        self._stopped = False

    async def pieces(self) -> AsyncGenerator[bytes]:
        watchers = self._metrics.watchers
        watchers.add(self._ready.set)
        try:
            while True:
                await self._ready.wait()
                self._ready.clear()
                if self._stopped or self._metrics.last is None:
                    return
                yield json.encode(as_objects(self._metrics.last, self._metrics.naming)) + b"\n"
        finally:
            watchers.discard(self._ready.set)

    def stop(self) -> None:
        self._stopped = True
        self._ready.set()


def stream(call: Call) -> StreamedResponse:
    intervals = MetricsStream(call.api.metrics)
    return StreamedResponse(pieces=intervals.pieces(), head=JSON_HEAD, hurry=intervals.stop)


ROUTES = (
    Route(
        "/v1/agent/metrics",
        GET=MetricsEndpoint(
            metrics,
            "Numbers of the last interval",
            "agent:read",
            "format",
            ANY_OBJECT,
            text=True,
        ),
    ),
    Route(
        "/v1/agent/metrics/stream",
        GET=MetricsEndpoint(
            stream, "Numbers of each interval from now on, without an end", "agent:read", response_schema=ANY_OBJECT
        ),
    ),
)
