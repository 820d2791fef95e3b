"""Defines ``Declaration``, the facts about an endpoint that hold at every agent."""

from collections.abc import Callable, Mapping
from typing import Any

import msgspec

from pyconsul.api.forwarding import ORDINARY, Forwarding
from pyconsul.codec.fields import Schema
from pyconsul.net.http.response_info import NO_INFO, ResponseInfo


class Declaration(msgspec.Struct, frozen=True, kw_only=True):
    """What an endpoint declares about itself.

    A server's endpoint and the client agents' endpoint that forwards to it share one record. So a new field needs only
    its line here: ``Endpoint`` takes it as a keyword argument, and it has the same value at both kinds of agent.
    """

    permission: str = ""
    """The ACL permissions that a call needs, such as ``key:read``, separated by spaces."""

    guard: Callable[[Any], None] | None = None
    """The function that authorizes a ``Call``, or None if the endpoint needs no permission."""

    skips_acl_filter: bool = False
    """Whether results bypass the ACL filter, because the permission is not granted per node, service or session."""

    parameters: tuple[str, ...] = ()
    """The names of the query parameters."""

    forwarding: Forwarding = ORDINARY
    """Whether a request can be repeated, may wait long, needs a leader, or is exempt from limits."""

    error_info: ResponseInfo = NO_INFO
    """The metadata, such as the index, for the headers of error responses."""

    streams_body: bool = False
    """Whether the request body may have any length, and is read with ``Call.pieces``."""

    is_abortable: bool = False
    """Whether this long read is cancelled when the client half-closes its connection, as a browser does to abort."""

    media_type: str = "application/json"
    """The content type of a successful response."""

    # The remaining fields only describe the endpoint, for OpenAPI.

    summary: str = ""

    response_schema: Schema | None = None
    """The schema of a successful response, or None if it has no body."""

    text: bool = False
    """Whether the response may be plain text."""

    statuses: Mapping[int, str] = {}
    """Further status codes that are not errors of the client, with their meanings."""

    own_parameters: Mapping[str, tuple[Schema, str]] = {}
    """Descriptions of query parameters, which take precedence over those in ``schemas.PARAMETERS``."""

    headers: Mapping[str, tuple[Schema, str]] = {}
    """Descriptions of the request headers that the endpoint reads."""
