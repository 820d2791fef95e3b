"""The HTTP client of the commands."""

from __future__ import annotations

from pyconsul.client.http.client import Client

TYPE_CHECKING = False
if TYPE_CHECKING:
    from pyconsul.client.http.client import Answer, Query, Sink
    from pyconsul.client.http.http1 import Body


class AgentClient(Client):
    """``latest``: the last buffered response, from which ``hints`` are derived; None before the first."""

    latest: Answer | None = None

    def request(
        self, method: str, path: str, query: Query = (), body: Body | None = None, *, sink: Sink | None = None
    ) -> Answer:
        self.latest = super().request(method, path, query, body, sink=sink)
        return self.latest
