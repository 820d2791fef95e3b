"""Requests that Consul accepts are accepted: each selector and field that its source declares, and unusual HTTP."""

import json
import re
import socket
from functools import cache
from itertools import product
from urllib.parse import quote

import pytest

from compat.real_consul import consul_release
from compat.real_consul.go_structs import GoStructs
from tests.kit.processes import wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]  # Consul may have to be built

FILTERED = {
    "/v1/catalog/nodes": "Node",
    "/v1/catalog/service/web": "ServiceNode",
    "/v1/catalog/node-services/host": "NodeService",
    "/v1/health/service/web": "CheckServiceNode",
    "/v1/health/state/any": "HealthCheck",
    "/v1/connect/intentions": "Intention",
    "/v1/internal/ui/nodes": "NodeInfo",
    "/v1/agent/services": "api.AgentService",
    "/v1/agent/checks": "HealthCheck",
}
COMPARISONS = ('{} == ""', '{} == "0"', "{} is empty")
"""For strings, for numbers and booleans, and for lists and maps."""
RECORDS = {
    "/v1/catalog/register": {"Node": "host", "Address": "10.0.0.1", "Service": {"Service": "web"}},
    "/v1/agent/service/register": {"Name": "db", "Check": {"TTL": "1h"}},
    "/v1/config": {
        "Kind": "service-defaults",
        "Name": "web",
        "Protocol": "http",
        "MeshGateway": {"Mode": "local"},
        "UpstreamConfig": {
            "Defaults": {"Protocol": "http", "Limits": {"MaxConnections": 1}, "PassiveHealthCheck": {"Interval": "1s"}}
        },
    },
    "/v1/connect/intentions/exact?source=web&destination=db": {"Action": "allow"},
}

BODIES = {
    "PUT /v1/catalog/register": "RegisterRequest api.CatalogRegistration",
    "PUT /v1/catalog/deregister": "DeregisterRequest api.CatalogDeregistration",
    "PUT /v1/agent/service/register": "ServiceDefinition api.AgentServiceRegistration",
    "PUT /v1/agent/check/register": "CheckDefinition api.AgentCheckRegistration",
    "PUT /v1/session/create": "Session api.SessionEntry",
    "PUT /v1/coordinate/update": "CoordinateUpdateRequest api.CoordinateEntry",
    "PUT /v1/txn": "api.TxnOp",
    "PUT /v1/acl/token": "ACLToken api.ACLToken",
    "PUT /v1/acl/policy": "ACLPolicy api.ACLPolicy",
    "PUT /v1/acl/role": "ACLRole api.ACLRole",
    "PUT /v1/acl/auth-method": "ACLAuthMethod api.ACLAuthMethod",
    "PUT /v1/acl/binding-rule": "ACLBindingRule api.ACLBindingRule",
    "POST /v1/acl/login": "ACLLoginParams",
    "POST /v1/query": "PreparedQuery api.PreparedQueryDefinition",
    "POST /v1/connect/intentions": "Intention api.Intention",
}
VALUES = {
    r"\[\]byte": ([104, None], "aGk="),
    r"\[\].*": ([], [None]),
    "map.*": ({}, {"key": None}),
    ".*Duration": (0, "0s", ""),
    "string": ("",),
    "bool": (False,),
    r"u?int\d*": (0,),
}
"""What is tried besides null, by Go type."""

REFUSED = (
    r"/v1/acl/token', \{'Rules'",
    r"/v1/catalog/register.*'\w+Duration': ''",
    r"/v1/txn.*'SidecarService'.*('(Interval|Timeout|TTL|DeregisterCriticalServiceAfter)': ''|'Partition')",
)
"""The requests that pyconsul refuses although Consul 1.12.9 decodes them.

The first has the rules of a legacy token, which Consul 1.16.1 refuses too. The others have an empty duration or a
partition in a place where Consul ignores the field.
"""

PUT = "PUT /v1/kv/a HTTP/1.1\r\nHost: a\r\n"
CHUNKED = f"{PUT}Transfer-Encoding: Chunked\r\n\r\n"
UNUSUAL_HTTP = (
    *(
        f"{PUT}Expect:{value}\r\n\r\n"
        for value in ("", " ", "100-Continue", "100-continue, 100-continue", "a 100-continue")
    ),
    *(
        f"{PUT}{name}:\r\n\r\n"
        for name in (
            "Connection",
            "Content-Type",
            "Accept-Encoding",
            "Authorization",
            "Cache-Control",
            "Upgrade",
            "X-Consul-Token",
            "X-Consul-Namespace",
            "X-Consul-Partition",
        )
    ),
    f"{PUT}Content-Length: {'0' * 30}1\r\n\r\nx",
    f"{CHUNKED}{1:016x}\r\nx\r\n0;a=b\r\nA: b\r\n\r\n",
    f"{CHUNKED}1;{'a' * 4000}\r\nx\r\n0\r\n\r\n",
    "GET /v1/status/leader HTTP/1.2\r\nHost: a\r\n\r\n",
    "GET /v1/status/leader HTTP/1.1\r\nHost:\r\n\r\n",
    "GET /v1/%73tatus%2Fleader HTTP/1.0\r\n\r\n",
    "GET HTTP://a:1/v1/status/leader HTTP/1.0\r\n\r\n",
    "OPTIONS * HTTP/1.1\r\nHost: a\r\n\r\n",
)


@cache
def structs_of(is_of_client):
    return GoStructs(consul_release.source("api") if is_of_client else consul_release.source() / "agent/structs")


def declared(struct):
    """Each field of the struct and of those in it: its path, and its type. In a path, 0 stands for a list's item."""
    go = structs_of(struct.startswith("api."))

    def below(kind, path, outer):
        if path:
            yield path, kind
        if found := re.fullmatch(r"(\[\]|map\[string\])(.*)", kind):
            yield from below(found[2], (*path, 0 if found[1] == "[]" else "key"), outer)
        elif kind not in outer:
            for name, inner in go.fields(kind):
                yield from below(inner, (*path, name), (*outer, kind))

    return below(struct.removeprefix("api."), (), ())


def send(agent, method, path, body=None):
    """The status and the body of the response; 0 if Consul's handler has crashed."""
    try:
        response = agent.request(method, path, json.dumps(body).encode() if body else b"")
    except ConnectionError:
        return 0, b""
    return response.status, response.body


def test_every_consul_filter_selector_is_accepted_and_matches_as_many_results(pair):
    theirs, ours = pair
    for agent, (path, body) in product(pair, RECORDS.items()):
        wait_for(path, lambda agent=agent, path=path, body=body: send(agent, "PUT", path, body)[0] == 200)
    for agent in pair:
        wait_for("the agent's check", lambda agent=agent: agent.request("GET", "/v1/health/checks/db").json())
    wrong, valid = [], 0
    for endpoint, struct in FILTERED.items():
        for selector in sorted({".".join(filter(None, path)) for path, _ in declared(struct)}):
            for comparison in COMPARISONS:
                target = f"{endpoint}?filter={quote(comparison.format(selector))}"
                status, wanted = send(theirs, "GET", target)
                if status == 200 or not status or b"panic" in wanted:  # it panics at a valid selector below a nil
                    valid += 1
                    our_status, found = send(ours, "GET", target)
                    if our_status != 200 or (status == 200 and len(json.loads(found)) != len(json.loads(wanted))):
                        wrong.append(f"{target}: {our_status} {found[:100]}")
                    break
    assert valid > 250
    assert not wrong, "\n".join(wrong)


def test_every_request_body_field_that_consul_decodes_is_decoded_without_error(pair):
    theirs, ours = pair
    is_undecoded = re.compile(rb"(?i)decod|parse body|json:|unexpected").search
    wrong, tried = [], 0
    for endpoint, structs in BODIES.items():
        for path, kind in {each: None for struct in structs.split() for each in declared(struct)}:
            values = next((values for pattern, values in VALUES.items() if re.fullmatch(pattern, kind)), ())
            for body in (None, *values):
                for step in reversed((0, *path) if "txn" in endpoint else path):
                    body = {step: body} if step else [body]
                tried += 1
                request = (*endpoint.split(), body)
                if is_undecoded(why := send(ours, *request)[1]) and not is_undecoded(send(theirs, *request)[1]):
                    wrong.append(f"{request}: {why}")
    assert tried > 1000
    wrong = [each for each in wrong if not any(re.search(pattern, each) for pattern in REFUSED)]
    assert not wrong, "\n".join(wrong)


def test_unusually_formed_http_requests_get_200_from_both_consul_and_pyconsul(pair):
    for request, agent in product(UNUSUAL_HTTP, pair):
        with socket.create_connection((agent.address, 8500), 30) as client, client.makefile("rb") as response:
            client.sendall(request.encode())
            assert response.readline().endswith(b" 200 OK\r\n"), (agent.name, request)


def test_byte_array_values_and_ipv4_mapped_addresses_are_stored_as_in_consul(pair):
    def stored(agent):
        for path, body in (
            ("/v1/txn", [{"KV": {"Verb": "set", "Key": "a", "Value": [0, 104, 255] * 10_000}}]),
            ("/v1/catalog/register", {"Node": "host", "Address": "10.0.0.1", "Check": {"Name": "c"}}),
            ("/v1/agent/service/register", {"Name": "web", "Address": "::ffff:10.0.0.9"}),
        ):
            assert send(agent, "PUT", path, body)[0] == 200, path
        send(agent, "PUT", "/v1/catalog/deregister", {"Node": "host", "PeerName": "other"})
        return (
            send(agent, "GET", "/v1/kv/a?raw"),
            [check["Type"] for check in agent.request("GET", "/v1/health/node/host").json()],
            agent.request("GET", "/v1/agent/service/web").json()["TaggedAddresses"],
        )

    assert stored(pair[1]) == stored(pair[0])
