"""What endpoints declare, and the OpenAPI description that is made of it."""

import json
import re
from typing import Any

from pyconsul.acl.rules import NAMED, UNNAMED
from pyconsul.api.openapi import description
from pyconsul.api.routes import GROUPS, ROUTES
from pyconsul.api.schemas import PARAMETERS, SCHEMAS

ENDPOINTS = {
    (method.decode(), route.template): endpoint for route in ROUTES for method, endpoint in route.endpoints.items()
}
RESOURCES = (*NAMED, *UNNAMED, "intention")
FOR_EVERYBODY = {
    ("GET", "/v1/acl/replication"),
    ("GET", "/v1/acl/token/self"),
    ("GET", "/v1/agent/connect/ca/roots"),
    ("GET", "/v1/agent/version"),
    ("GET", "/v1/catalog/datacenters"),
    ("GET", "/v1/connect/ca/roots"),
    ("GET", "/v1/coordinate/datacenters"),
    ("GET", "/v1/internal/acl/readable-keys"),
    ("GET", "/v1/internal/ui/metrics-proxy/{path}"),
    ("GET", "/v1/openapi.json"),
    ("GET", "/v1/status/leader"),
    ("GET", "/v1/status/leaderless"),
    ("GET", "/v1/status/peers"),
    ("GET", "/v1/status/ready"),
    ("HEAD", "/v1/status/ready"),
    ("POST", "/v1/acl/login"),
    ("POST", "/v1/acl/logout"),
    ("POST", "/v1/internal/acl/authorize"),
    ("PUT", "/v1/acl/bootstrap"),
}


def test_every_endpoint_declares_its_permission() -> None:
    rights = {name: endpoint.declared.permission.split() for name, endpoint in ENDPOINTS.items()}
    unmatched = sorted({name for name, needed in rights.items() if not needed} ^ FOR_EVERYBODY)
    assert not unmatched, f"either declare a permission in the route, or list it in FOR_EVERYBODY: {unmatched}"
    for name, needed in rights.items():
        for right in needed:
            resource, _, level = right.partition(":")
            assert resource in RESOURCES and level in ("read", "write"), (
                f"{name} declares {right}: write RESOURCE:read or RESOURCE:write, with one of {sorted(RESOURCES)}"
            )


def test_every_path_parameter_has_a_name() -> None:
    for route in ROUTES:
        assert bool(route.argument) == route.path.endswith(b"/"), route.path


def test_the_defined_parameters_and_schemas_are_exactly_those_that_endpoints_refer_to() -> None:
    used = {
        name
        for endpoint in ENDPOINTS.values()
        for name in endpoint.declared.parameters - endpoint.declared.own_parameters.keys()
    }
    assert used == set(PARAMETERS)
    text = json.dumps(description(GROUPS))
    assert set(re.findall(r'"#/components/schemas/(\w+)"', text)) == set(SCHEMAS)


def test_ids_of_operations_are_unique() -> None:
    paths = description(GROUPS)["paths"].values()
    operations: list[dict[str, Any]] = [one for path in paths for one in path.values()]
    ids = [operation["operationId"] for operation in operations]
    assert len(ids) == len(set(ids)) == len(ENDPOINTS)
    assert all(re.fullmatch(r"[a-z]+[A-Za-z.]*", each) for each in ids), ids
