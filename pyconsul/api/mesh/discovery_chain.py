"""``/v1/discovery-chain``: the compiled discovery chain of a service.

See docs/reference/http/mesh.md, "Connect".
"""

from collections.abc import Callable
from typing import Any

from pyconsul.api.bodies import Body, read_body
from pyconsul.api.call import Call
from pyconsul.api.catalog.queries import CachedRead, CatalogQuery, watch_tables
from pyconsul.api.context import Api
from pyconsul.api.endpoint import Route, require_argument
from pyconsul.api.guards import argument
from pyconsul.api.mesh.connect_ca import RootRead, check_enabled
from pyconsul.api.schemas import ANY_OBJECT
from pyconsul.codec import json
from pyconsul.codec.duration import parse_duration
from pyconsul.codec.fields import OBJECT, TEXT, Field, Reader
from pyconsul.errors import CallerError, DecodeError
from pyconsul.mesh.chain_compiler import ChainError, CompileRequest, compile_chain
from pyconsul.model.config_fields import from_record
from pyconsul.state.config_entries import CONFIG
from pyconsul.state.store import Store

GATEWAY_MODES = ("", "none", "local", "remote")


class Overrides(Body):
    """A request body with settings that override those of config entries when a discovery chain is compiled."""

    def read(self, call: Call) -> dict[str, Any]:
        try:
            given = from_record("Overrides", json.decode(read_body(call)))
        except DecodeError as error:
            raise CallerError(f"Request decoding failed: {error}") from error
        mode = given.get("OverrideMeshGateway", {}).get("Mode", "")
        if mode not in GATEWAY_MODES:
            raise CallerError("Invalid OverrideMeshGateway.Mode parameter")
        return {
            "protocol": given.get("OverrideProtocol", ""),
            "gateway_mode": mode,
            "connect_timeout_ns": parse_duration(given.get("OverrideConnectTimeout", "0s")),
        }


def chain(call: Call, direct_in: str | None = None) -> CatalogQuery:
    """Compiles the discovery chain of a service. Targets in the datacenter ``direct_in`` get no mesh gateway mode.

    The ACL filter is not applied, because config entries that the token may not read still direct the traffic.
    """
    check_enabled(call.api)
    datacenter = call.query.get("compile-dc") or call.api.backend.datacenter

    def body(store: Store) -> bytes:
        wanted = CompileRequest(
            call.argument_text, datacenter, trust_domain(call.api), direct_in=direct_in, **call.fields
        )
        try:
            found = compile_chain(call.api.consensus.store.config_entries.fields, wanted)
        except ChainError as error:
            raise CallerError(f"failed to compile discovery chain: {error}", 500) from error
        return json.encode({"Chain": found})

    return CatalogQuery(call.options.mode, lambda store: store.config_entries.index, watch_tables(CONFIG), body)


def trust_domain(api: Api) -> str:
    """Returns the trust domain of the Connect CA. Raises CallerError if the CA is not initialized."""
    authority = api.consensus.store.ca.current
    if authority is None:
        raise CallerError("no cluster ca config setup", 500)
    return authority.trust_domain


class ChainRead(RootRead, CachedRead):
    """The endpoint for discovery chains, which initializes the CA if necessary and supports ``?cached``."""


_MISSING = require_argument("Missing chain name")


def with_overrides(compile_: Callable[[Call], CatalogQuery]) -> RootRead:
    """Returns an endpoint that compiles a discovery chain with the overrides in the request body."""
    fields = (
        Field("OverrideMeshGateway", "", OBJECT),
        Field("OverrideProtocol", "", TEXT),
        Field("OverrideConnectTimeout", "", TEXT),
    )
    return RootRead(
        compile_,
        "The same, with other settings than those of config entries",
        "service:read",
        "compile-dc",
        ANY_OBJECT,
        Overrides(Reader(fields)),
        resource=argument,
        check=_MISSING,
    )


ROUTES = (
    Route(
        "/v1/discovery-chain/{service}",
        GET=ChainRead(
            chain,
            "Where a proxy finds a service",
            "service:read",
            "compile-dc",
            ANY_OBJECT,
            resource=argument,
            check=_MISSING,
        ),
        POST=with_overrides(chain),
    ),
)
