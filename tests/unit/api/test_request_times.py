"""Requests are measured together, by what was asked."""

from pyconsul.api.request_metrics import RequestMetrics
from pyconsul.api.routes import ROUTES
from pyconsul.net.http.request import Request
from pyconsul.telemetry.metrics import Metrics
from pyconsul.telemetry.names import API_HTTP, CLIENT_RPC


def test_request_metrics_recorded_in_a_batch_have_the_count_and_duration_of_each_endpoint() -> None:
    endpoints = {route.template: route.endpoints[b"GET"] for route in ROUTES if b"GET" in route.endpoints}
    nodes, key = endpoints["/v1/catalog/nodes"], endpoints["/v1/kv/{key}"]
    metrics = Metrics()
    asked = [(nodes, 1.0), (nodes, 1.0), (key, 1.0), (None, 1.0), (key, 2.0), (nodes, 2.0)]
    answered = [(Request(b"GET", b"/", subject=subject), came, "") for subject, came in asked]
    RequestMetrics(metrics).take(answered, 3.0)
    assert metrics.sample(API_HTTP, *nodes.metric_labels).totals == (3, 5000.0)
    assert metrics.sample(API_HTTP, *key.metric_labels).totals == (2, 3000.0)
    assert metrics.count(CLIENT_RPC).total == 5
