"""The HTTP client that commands use to reach an agent. It keeps its last response so that errors can be explained."""

from pyconsul.client.http.client import Answer, Client, Query, Sink
lazy from pyconsul.client.http.http1 import Body


class AgentClient(Client):
    """An HTTP client that remembers the last response of ``request``. Responses of ``stream`` are not remembered.

    ``latest`` is that response, or None before the first one. The module ``hints`` derives advice for the user from it.
    """

    latest: Answer | None = None

    def request(
        self, method: str, path: str, query: Query = (), body: Body | None = None, *, sink: Sink | None = None
    ) -> Answer:
        self.latest = super().request(method, path, query, body, sink=sink)
        return self.latest
