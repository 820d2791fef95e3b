"""What ``test_schemathesis.py`` loads into schemathesis: a check of responses, and limits on the requests."""

import os

import schemathesis

from pyconsul.system.failures import INTERNAL

HOST = os.environ["AGENT_ADDRESS"]
CLOSED = f"{HOST}:1"
DIALLED = {
    "http": f"http://{CLOSED}",
    **dict.fromkeys(["tcp", "udp", "grpc", "h2ping"], CLOSED),
    **dict.fromkeys(["address", "localserviceaddress"], HOST),  # by a sidecar's default check
}
"""The fields of a registration that an agent resolves and dials, and what replaces a generated text in each."""


def on_loopback(value, field=""):
    if isinstance(value, dict):
        return {name: on_loopback(each, str(name).lower().replace("_", "")) for name, each in value.items()}
    if isinstance(value, list):
        return [on_loopback(each) for each in value]
    return DIALLED.get(field, value) if value and isinstance(value, str) else value


@schemathesis.check
def errors_have_texts(context, response, case):
    assert response.content != INTERNAL.encode(), "a mistake of the server"
    assert response.status_code != 500 or response.content or "%" in (response.request.url or ""), "500 without a text"


@schemathesis.hook
def before_call(context, case, kwargs):
    for name in ("wait", "index"):
        case.query.pop(name, None)  # a read that waits is no test of the description
    if case.path == "/v1/agent/join/{address}":
        case.path_parameters["address"] = CLOSED
    if case.path in ("/v1/agent/service/register", "/v1/agent/check/register"):
        case.body = on_loopback(case.body)
