"""Parses the JSON bodies of requests, as declared by the endpoints."""

from __future__ import annotations

from typing import Any

from pyconsul.api.call import Call
from pyconsul.codec import json
from pyconsul.codec.fields import Reader, Schema, properties
from pyconsul.errors import CallerError, DecodeError

REPEATED_NAME_MAX = 64 * 1024 * 1024
"""The number of a registration's checks times the length of the name that each of them repeats."""


def limit_repeated_name(name: str, checks: int) -> None:
    """Raises CallerError (413) for a registration whose checks would grow with the square of its size."""
    if len(name) * checks > REPEATED_NAME_MAX:
        raise CallerError(f"Request too large: {checks} checks would repeat a name of {len(name)} characters", 413)


def read_body(call: Call) -> bytes:
    """The request body, for endpoints without a size limit of their own. Raises CallerError (413)."""
    if call.body is None or len(call.body) > call.api.other_body_max:
        size = f"({call.content_length} bytes)" if call.content_length is not None else ""
        raise CallerError(f"Request body{size} too large, max size: {call.api.other_body_max} bytes.", 413)
    return call.body


class Body:
    """A JSON object with a known set of fields.

    ``required``: the mandatory fields, for the OpenAPI description. ``error_prefix``: precedes decoding errors.
    ``optional``: a request without Content-Length has no body.
    """

    def __init__(
        self, reader: Reader, required: str = "", error_prefix: str = "Request decode failed: ", optional: bool = False
    ) -> None:
        self.fields = reader.fields
        self._reader = reader
        self._error_prefix = error_prefix
        self._optional = optional
        self.schema: Schema = {"type": "object", "properties": properties(reader.fields)}
        if required:
            self.schema["required"] = required.split()

    def read(self, call: Call) -> dict[str, Any]:
        """The fields of the request, by attribute name. Raises CallerError."""
        if self._optional and not call.content_length:
            return {}
        try:
            return self._reader(json.decode(read_body(call)))
        except DecodeError as error:
            raise CallerError(f"{self._error_prefix}{error}") from error
