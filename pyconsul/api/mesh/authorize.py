"""Serves ``/v1/agent/connect/authorize``, which decides whether one service may connect to another.

A server decides from its state. A client agent caches the server's decisions for all sources of a target service, so
both use the same intentions, trust domain and default policy, whatever the client agent's own configuration says. See
docs/reference/http/mesh.md, "Intentions".
"""

import re
from typing import NamedTuple
from urllib.parse import unquote

import msgspec

from pyconsul.api.bodies import Body
from pyconsul.api.cache.cached import FILLS_CACHE
from pyconsul.api.call import Call
from pyconsul.api.callbacks import respond_when_fresh
from pyconsul.api.catalog.queries import CatalogQuery, watch_tables
from pyconsul.api.context import Api
from pyconsul.api.endpoint import BlockingRead, LocalDatacenterRead, Route
from pyconsul.api.forwarding import UNLIMITED
from pyconsul.api.guards import body_field
from pyconsul.api.mesh.intention_match import Decision, decide, decisions
from pyconsul.api.mesh.vital_reads import VitalRead
from pyconsul.api.schemas import ANY_OBJECT
from pyconsul.codec import json
from pyconsul.codec.fields import TEXT, Field, Reader
from pyconsul.errors import CallerError
from pyconsul.net.http.response import Answer, Response, json_response

AUTHORIZE = "/v1/agent/connect/authorize"
DECISIONS = "/v1/internal/connect/decisions"
"""The path from which client agents fetch the decisions that they cache."""

_SERVICE_URI = re.compile(r"spiffe://([^/]+)/(?:ap/[^/]+/)?ns/([^/]+)/dc/([^/]+)/svc/([^/]+)")
AUTHORIZE_BODY = Body(
    Reader(
        [Field("Target", "target", TEXT), Field("ClientCertURI", "uri", TEXT), Field("ClientCertSerial", "", TEXT)],
        strict=False,
        go="ConnectAuthorizeRequest",
    )
)


class MeshConnection(NamedTuple):
    """A connection to be authorized, from one service to another. ``trust_domain`` is from the source's certificate."""

    trust_domain: str
    source: str
    target: str


class Decisions(msgspec.Struct, frozen=True, rename="pascal"):
    """The decisions on which source services may connect to one target service.

    ``sources`` is keyed by service name, with ``*`` for all other services. ``trust_domain`` is the cluster's trust
    domain, or empty if there is no CA.
    """

    trust_domain: str
    sources: dict[str, Decision]

    def decide(self, connection: MeshConnection) -> Decision:
        if connection.trust_domain.lower() != self.trust_domain.lower():
            return Decision(False, f"Identity from an external trust domain: {connection.trust_domain}")
        return self.sources.get(connection.source, self.sources["*"])


def connection_of(call: Call) -> MeshConnection:
    """Reads the connection to be authorized from the request body. Raises CallerError if the body is invalid."""
    if not call.fields.get("target"):
        raise CallerError("Target service must be specified")
    uri = _SERVICE_URI.fullmatch(call.fields.get("uri", ""))
    if uri is None:
        raise CallerError("ClientCertURI not a valid Service identifier")
    return MeshConnection(uri[1], unquote(uri[4]), call.fields["target"])


def _trust_domain(api: Api) -> str:
    authority = api.consensus.store.ca.current
    return authority.trust_domain if authority is not None else ""


def _decisions(api: Api, target: str) -> Decisions:
    return Decisions(_trust_domain(api), decisions(api, target))


def authorize(call: Call) -> Answer:
    connection = connection_of(call)

    def respond() -> Response:
        for_source = {"*": decide(call.api, connection.source, connection.target)}
        return json_response(Decisions(_trust_domain(call.api), for_source).decide(connection))

    return respond_when_fresh(call, call.options.mode, respond)


def decisions_query(call: Call) -> CatalogQuery:
    return CatalogQuery(
        call.options.mode,
        index=lambda store: max(store.config_entries.index, store.ca.index),
        watch=watch_tables("config", "ca"),
        body=lambda _: json.encode(_decisions(call.api, call.query.get("name"))),
    )


def _may_read_decisions(call: Call) -> None:
    for permission in ("service:write", "intention:read"):
        call.access.require(permission, call.query.get("name"))


class AuthorizeRead(VitalRead, LocalDatacenterRead):
    """An endpoint for authorizing connections, which works without a quorum and ignores ``?dc``."""


class DecisionsRead(AuthorizeRead, BlockingRead):
    """The endpoint that serves all decisions for a target service as a blocking query, even without a quorum."""

    PARAMETERS = "stale consistent max_stale index wait"

    def admit(self, call: Call, limit: str) -> None:
        """Applies the request rate limit, except to requests that fill a client agent's cache.

        A refused agent would keep its outdated decisions. No HTTP client can send the header that marks such requests.
        """
        if FILLS_CACHE not in call.headers:
            super().admit(call, limit)


ROUTES = (
    Route(
        AUTHORIZE,
        POST=AuthorizeRead(
            authorize,
            "Whether the service with a certificate may connect to another",
            "service:write",
            "",
            ANY_OBJECT,
            AUTHORIZE_BODY,
            resource=body_field("target"),
            forwarding=UNLIMITED,  # Connect services call this endpoint for each connection.
        ),
    ),
    Route(
        DECISIONS,
        GET=DecisionsRead(
            decisions_query,
            "Which services may connect to a service",
            "service:write intention:read",
            "name",
            ANY_OBJECT,
            guard=_may_read_decisions,
        ),
    ),
)
