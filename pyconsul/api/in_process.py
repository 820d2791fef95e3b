"""In-process requests: the agent calls its own API without a connection."""

from pyconsul.api.app import App
from pyconsul.api.blocking import buffered, response_of
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Response


async def read(app: App, target: str, token: str) -> Response:
    """Sends a GET request to this agent's own API, and returns the response with its whole body."""
    headers = {b"x-consul-token": token.encode("utf-8", "surrogateescape")} if token else {}
    return await buffered(await response_of(app.handle(Request(b"GET", target.encode(), headers))))
