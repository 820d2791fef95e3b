"""Measures the latency of HTTP requests, by method and path.

Responses are flushed together at the end of an iteration of the event loop. The clock is read once for all of them, and
consecutive requests with the same endpoint and arrival time are recorded as one sample with a count.
"""

from pyconsul.api.endpoint import Endpoint, Read
from pyconsul.net.http.outbox import FinishedRequests
from pyconsul.telemetry.metrics import Count, Metrics, Sample
from pyconsul.telemetry.names import API_HTTP, CLIENT_RPC, RPC_QUERY


class RequestMetrics:
    """A recorder of the latency and the number of HTTP requests, per endpoint.

    ``take`` is called with the requests whose responses were just flushed, and their arrival times.
    """

    __slots__ = ("_measured", "_metrics")

    def __init__(self, metrics: Metrics) -> None:
        self._metrics = metrics
        self._measured: dict[object, tuple[Sample, list[Count]]] = {}

    def take(self, answered: FinishedRequests, now: float) -> None:
        last: object = None
        last_began, times = 0.0, 0
        for request, began, _ in answered:
            endpoint = request.subject
            if endpoint is not last or began != last_began:
                if last is not None:
                    self._add(last, now - last_began, times)
                last, last_began, times = endpoint, began, 0
            times += 1
        if last is not None:
            self._add(last, now - last_began, times)

    def _add(self, endpoint: object, seconds: float, times: int) -> None:
        measured = self._measured.get(endpoint)
        if measured is None:
            assert isinstance(endpoint, Endpoint)
            measured = self._measured[endpoint] = self._metrics_of(endpoint)
        sample, counts = measured
        sample.add(seconds * 1000, times)
        for count in counts:
            count.total += times

    def _metrics_of(self, endpoint: Endpoint) -> tuple[Sample, list[Count]]:
        """Returns the latency sample of an endpoint, and the counters that its requests increment."""
        counts = []
        if isinstance(endpoint, Read):
            counts.append(self._metrics.count(RPC_QUERY))
        if not (endpoint.agent_local or endpoint.forwarded_to_server):
            counts.append(self._metrics.count(CLIENT_RPC))
        return self._metrics.sample(API_HTTP, *endpoint.metric_labels), counts
