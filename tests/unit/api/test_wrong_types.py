"""A JSON value of a wrong type: the answer names its field, with the words of Consul 1.16.1."""

from typing import Any

import pytest

from tests.kit.memory import MemoryAgent

SERVICE, CHECK = "/v1/agent/service/register", "/v1/agent/check/register"
UPSTREAM = {"Proxy": {"Upstreams": [{"LocalBindPort": "x"}]}}


@pytest.mark.parametrize(
    ("path", "body", "what"),
    [
        (SERVICE, {"Port": "80"}, "string into Go struct field .Alias.Port of type int"),
        (SERVICE, {"Port": 1.5}, "number 1.5 into Go struct field .Alias.Port of type int"),
        (SERVICE, {"Tags": "a"}, "string into Go struct field .Alias.Tags of type []string"),
        (SERVICE, {"Tags": [1]}, "number into Go struct field .Alias.Tags of type string"),
        (SERVICE, {"Meta": []}, "array into Go struct field .Alias.Meta of type map[string]string"),
        (SERVICE, {"Weights": 5}, "number into Go struct field .Alias.Weights of type structs.Weights"),
        (
            SERVICE,
            {"Weights": {"Passing": "1"}},
            "string into Go struct field Weights.Alias.Weights.Passing of type int",
        ),
        (SERVICE, {"Check": {"Name": 5}}, "number into Go struct field .Alias.Check.Alias.Name of type string"),
        (SERVICE, {"Checks": [{"HTTP": 5}]}, "number into Go struct field .Alias.Checks.Alias.HTTP of type string"),
        (SERVICE, UPSTREAM, "string into Go struct field .Alias.Proxy.Alias.Upstreams.Alias.LocalBindPort of type int"),
        (
            SERVICE,
            {"Connect": {"SidecarService": {"Port": "x"}}},
            "string into Go struct field .Alias.Connect.Alias.SidecarService.Alias.Port of type int",
        ),
        (CHECK, {"TLSSkipVerify": "x"}, "string into Go struct field .Alias.TLSSkipVerify of type bool"),
        (
            "/v1/agent/check/update/x",
            {"Status": 5},
            "number into Go struct field checkUpdate.Status of type string",
        ),
        ("/v1/catalog/register", {"Node": 5}, "number into Go struct field RegisterRequest.Node of type string"),
        ("/v1/catalog/register", [], "array into Go value of type structs.RegisterRequest"),
        (
            "/v1/catalog/register",
            {"Service": UPSTREAM},
            "string into Go struct field NodeService.Service.Proxy.Alias.Upstreams.Alias.LocalBindPort of type int",
        ),
        (
            "/v1/catalog/register",
            {"Check": {"Status": 5}},
            "number into Go struct field HealthCheck.Check.Status of type string",
        ),
        ("/v1/session/create", {"TTL": 5}, "number into Go struct field .Alias.TTL of type string"),
        (
            "/v1/session/create",
            {"ServiceChecks": [{"ID": 5}]},
            "number into Go struct field ServiceCheck.Alias.ServiceChecks.ID of type string",
        ),
        ("/v1/txn", [{"KV": {"Flags": "x"}}], "string into Go struct field KVTxnOp.KV.Flags of type uint64"),
        ("/v1/txn", [{"KV": 5}], "number into Go struct field TxnOp.KV of type api.KVTxnOp"),
        (
            "/v1/txn",
            [{"Service": {"Service": {"Port": "x"}}}],
            "string into Go struct field AgentService.Service.Service.Port of type int",
        ),
        (
            "/v1/coordinate/update",
            {"Coord": {"Vec": ["x"]}},
            "string into Go struct field Coordinate.Coord.Vec of type float64",
        ),
    ],
)
async def test_a_type_error_names_the_field(path: str, body: Any, what: str) -> None:
    before = "Failed to parse body" if path == "/v1/txn" else "Request decode failed"
    assert await MemoryAgent().ask("PUT", path, body, 400) == f"{before}: json: cannot unmarshal {what}"


async def test_a_type_error_in_a_prepared_query_names_the_field() -> None:
    body = {"Service": {"Failover": {"NearestN": "x"}}}
    told = await MemoryAgent().ask("POST", "/v1/query", body, 400)
    assert told.endswith("string into Go struct field QueryFailoverOptions.Service.Failover.NearestN of type int")
