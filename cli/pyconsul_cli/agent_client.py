"""How a command reaches an agent: the choice among ``PYCONSUL_ADDRESSES``, and the HTTP client."""

lazy from collections.abc import Sequence

from pyconsul.client.http.client import Answer, Client, Query, Sink
from pyconsul.client.http.errors import ClientError
from pyconsul.client.http.settings import Settings
lazy from pyconsul.client.http.http1 import Body

CLUSTER_COMMANDS = (
    "acl auth-method", "acl binding-rule", "acl bootstrap", "acl policy", "acl role", "acl templated-policy",
    "acl token", "catalog", "config", "connect", "doctor", "event", "force-leave", "health", "intention", "keyring",
    "kv", "lock", "login", "logout", "members", "operator", "snapshot restore", "snapshot save", "top",
)  # fmt: skip
"""The commands and groups that any agent can serve. Others, such as ``leave``, must reach only the named one."""
PROBE_SECONDS = 2.0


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


def concerns_cluster(command: str) -> bool:
    return any(f"{command} ".startswith(f"{each} ") for each in CLUSTER_COMMANDS)


def working_agent(agents: Sequence[Settings]) -> int:
    """Returns the position of the first agent that knows a leader, or else of the first that answers, or else 0.

    A command chooses once, before its first request, so that no write is ever repeated at a second agent.
    """
    answering = []
    for position, settings in enumerate(agents):
        with Client(settings) as client:
            client.timeout_s = PROBE_SECONDS
            try:
                response = client.request("GET", "/v1/status/leader")
            except ClientError:
                continue
        if response.status == 200 and response.body.strip() != b'""':
            return position
        answering.append(position)
    return answering[0] if answering else 0
