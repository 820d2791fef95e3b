"""Hints for connection errors, as exception notes that tracebacks and logs print below the error."""

from __future__ import annotations

from pyconsul.client.http.errors import RequestError
from pyconsul.client.http.settings import Settings

UNKNOWN_AUTHORITY = ("signed by unknown authority", "CERTIFICATE_VERIFY_FAILED")
NAME_IT = 'Name the authority that signed the agent\'s certificate: ca_file="ca.pem", or CONSUL_CACERT'


def with_remedy(error: RequestError, settings: Settings) -> RequestError:
    if any(each in str(error) for each in UNKNOWN_AUTHORITY):
        error.add_note(NAME_IT)
    elif error.refused and settings.with_usual_port:
        error.add_note(f"The port is missing: {settings.with_usual_port}")
    return error


def with_notes(error: Exception) -> str:
    return ". ".join([str(error), *getattr(error, "__notes__", ())])
