"""The method table refuses rows that would lose a parameter, and finds the row for a call."""

import pytest
from msgspec.structs import replace

from pyconsul.errors import DecodeError
from pyconsul.rpc.consul.endpoints import ENDPOINTS
from pyconsul.rpc.consul.methods import METHODS, RpcBinding, catalog, kv
from pyconsul.rpc.consul.methods.mappings import no_effect, text
from pyconsul.rpc.consul.methods.render import read
from pyconsul.rpc.consul.methods.table import SAVE_SNAPSHOT, MethodTable
from pyconsul.rpc.wire.argument import Argument


@pytest.mark.parametrize("endpoint", ["GET /v1/health/service/{service}", "PUT /v1/kv/{key}", SAVE_SNAPSHOT])
def test_building_the_rpc_method_table_fails_if_an_http_parameter_has_no_rpc_mapping(
    endpoint: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    declared = ENDPOINTS[endpoint].declared
    monkeypatch.setattr(ENDPOINTS[endpoint], "declared", replace(declared, parameters=(*declared.parameters, "colour")))
    with pytest.raises(ValueError, match=r"declares \?colour") as refusal:
        MethodTable([*catalog.ROWS, *kv.ROWS])
    assert endpoint in str(refusal.value)


def test_each_rpc_binding_must_map_every_parameter_of_its_endpoint() -> None:
    carrying = RpcBinding("A.With", "GET /v1/coordinate/nodes", no_effect("segment"), respond=read())
    MethodTable([carrying])
    with pytest.raises(ValueError, match=r"\?segment.* its row of A\.Without"):
        MethodTable([carrying, RpcBinding("A.Without", "GET /v1/coordinate/nodes", respond=read())])


def test_an_rpc_binding_that_maps_an_undeclared_parameter_is_refused() -> None:
    with pytest.raises(ValueError, match=r"maps \?colour, which GET /v1/session/list does not declare"):
        MethodTable([RpcBinding("Session.List", "GET /v1/session/list", text("colour", "Colour"))])


@pytest.mark.parametrize(
    ("operation", "endpoint", "query"),
    [
        ("set", "PUT /v1/kv/{key}", ()),
        ("cas", "PUT /v1/kv/{key}", (("cas", "0"),)),
        ("lock", "PUT /v1/kv/{key}", (("acquire", ""),)),
        ("delete-cas", "DELETE /v1/kv/{key}", (("cas", "0"),)),
    ],
)
@pytest.mark.consensus
def test_cas_and_lock_operations_stay_conditional_without_an_index_or_session(
    operation: str, endpoint: str, query: object
) -> None:
    argument = Argument({"Op": operation, "DirEnt": {"Key": "a"}})
    request = METHODS.serving("KVS.Apply", argument).decode_request(argument)
    assert (request.endpoint, request.query) == (endpoint, query)


def test_an_unknown_kv_operation_gives_an_error_that_names_it() -> None:
    with pytest.raises(DecodeError, match=r"Invalid KVS operation '\{x\}'"):
        METHODS.serving("KVS.Apply", Argument({"Op": "{x}"}))


@pytest.mark.parametrize("operation", ["", "delete"])
def test_applying_a_config_entry_never_deletes_it(operation: str) -> None:
    argument = Argument({"Op": operation, "Kind": "service-defaults", "Entry": {"Name": "web"}})
    assert METHODS.serving("ConfigEntry.Apply", argument).served_by == "PUT /v1/config"
