"""Hints for errors, as exception notes that tracebacks and logs print below the error."""

from __future__ import annotations

from pyconsul.client.http import error_texts
from pyconsul.client.http.errors import RequestError, StatusError
from pyconsul.client.http.settings import Settings

NAME_IT = 'Name the CA that signed the agent\'s certificate: ca_file="ca.pem", or CONSUL_CACERT'
STATUS_REMEDIES = {
    error_texts.ACLS_DISABLED: "Access control is off. To switch it on, set acl { enabled = true } on all agents",
    error_texts.NO_PATH: "Check the name of the datacenter: pyconsul catalog datacenters lists the known ones",
    error_texts.NOTHING_TO_UNDO: "A folder, or all keys that begin alike, need recurse=True",
}


def with_remedy(error: RequestError, settings: Settings) -> RequestError:
    if error_texts.UNKNOWN_CA.matches(error):
        error.add_note(NAME_IT)
    elif error.refused and settings.with_usual_port:
        error.add_note(f"The port is missing: {settings.with_usual_port}")
    elif note := unused_proxy(error, settings):
        error.add_note(note)
    return error


def unused_proxy(error: RequestError, settings: Settings) -> str:
    """For an agent that cannot be reached, where Consul's clients would have taken a proxy; else empty."""
    from pyconsul.net.proxy import proxy_for

    try:
        if error.sent or settings.socket_path or not proxy_for(f"{settings.scheme}://{settings.authority}"):
            return ""
    except ValueError:  # an invalid address
        return ""
    return f"{settings.scheme.upper()}_PROXY is set, but agents are always reached directly"


def with_status_remedy(error: StatusError) -> StatusError:
    for text, remedy in STATUS_REMEDIES.items():
        if text.matches(error.body):
            error.add_note(remedy)
    return error


def with_notes(error: Exception) -> str:
    return ". ".join([str(error), *getattr(error, "__notes__", ())])
