"""Hints for errors, as exception notes that tracebacks and logs print below the error."""

import re

from pyconsul.client.http import error_texts
from pyconsul.client.http.errors import RequestError, StatusError
from pyconsul.client.http.settings import Settings
from pyconsul.net.proxy import proxy_for

NAME_IT = 'Name the CA that signed the agent\'s certificate: ca_file="ca.pem", or CONSUL_CACERT'
STATUS_REMEDIES = {
    error_texts.ACLS_DISABLED: "Access control is off. To switch it on, set acl { enabled = true } on all agents",
    error_texts.NO_PATH: "Check the name of the datacenter: pyconsul catalog datacenters lists the known ones",
    error_texts.NOTHING_TO_UNDO: "A folder, or all keys that begin alike, need recurse=True",
}

WRONG_TYPE = re.compile(
    r"cannot unmarshal (\w{1,9}|number \S{1,99}) into Go (?:struct field (\S{1,199})|value) of type (\S{1,99})"
)
WRONG_TTL = re.compile(r"Invalid Session TTL '(-?\d{1,20})', must be between \[([\w.]{1,30})=([\w.]{1,30})\]")
JSON_TYPES = {"string": "a str", "number": "a number", "bool": "a bool", "array": "a list", "object": "a dict"}
"""The Python value behind each kind of JSON value, by Go's name for that kind."""
PYTHON_TYPES = {
    "string": "a str", "int": "an int", "uint": "an int that is not negative", "float": "a number", "bool": "a bool",
    "[]uint8": "a str in Base64", "[]": "a list",
}  # fmt: skip
"""The Python value to pass for a Go type, by the prefix of the type's name. Maps and structs take a dict."""


def with_remedy(error: RequestError, settings: Settings) -> RequestError:
    if error_texts.UNKNOWN_CA.matches(error):
        error.add_note(NAME_IT)
    elif error.refused and settings.with_usual_port:
        error.add_note(f"The port is missing: {settings.with_usual_port}")
    elif note := unused_proxy(error, settings):
        error.add_note(note)
    return error


def unused_proxy(error: RequestError, settings: Settings) -> str:
    """Returns a hint if the agent was unreachable and Consul's clients would have used a proxy, or else ``''``."""
    try:
        if error.sent or settings.socket_path or not proxy_for(f"{settings.scheme}://{settings.authority}"):
            return ""
    except ValueError:  # An invalid address gets no hint about proxies.
        return ""
    return f"{settings.scheme.upper()}_PROXY is set, but agents are always reached directly"


def with_status_remedy(error: StatusError) -> StatusError:
    for text, remedy in STATUS_REMEDIES.items():
        if text.matches(error.body):
            error.add_note(remedy)
    if hint := _in_python_terms(error.body.decode("utf-8", "replace")):
        error.add_note(hint)
    return error


def _in_python_terms(text: str) -> str:
    """Restates an agent's error that names Go's types or nanoseconds. Returns an empty string for any other error."""
    if found := WRONG_TYPE.search(text):
        given, path, wanted = found.groups()
        field = path.rpartition(".")[2] if path else "the body"
        needed = next((name for start, name in PYTHON_TYPES.items() if wanted.startswith(start)), "a dict")
        return f"Wrong type: {field} has {JSON_TYPES.get(given, given)} where the agent needs {needed}"
    if found := WRONG_TTL.search(text):
        nanoseconds, lowest, highest = found.groups()
        return (
            f"ttl_s is {int(nanoseconds) / 1e9:g}, but a session's TTL must be from {lowest} to {highest}. "
            "The servers' setting session_ttl_min is the lower limit"
        )
    return ""


def with_notes(error: Exception) -> str:
    return ". ".join([str(error), *getattr(error, "__notes__", ())])
