"""pyconsul: a coordination server that speaks Consul's protocols, and a client for it.

with pyconsul.Server("data") as server, pyconsul.Client(server.address) as client:
    client.kv["greeting"] = "hello"
"""

from __future__ import annotations

import sys

from pyconsul.released_modules import ReleasedModules
from pyconsul.system.lazy_exports import lazy_exports
from pyconsul.version import VERSION as __version__

sys.meta_path.append(ReleasedModules())

TYPE_CHECKING = False
if TYPE_CHECKING:
    from pyconsul.agent.embedded import Server
    from pyconsul.client.blocking import Client
    from pyconsul.client.client import AsyncClient
    from pyconsul.client.http.errors import AnswerError, ClientError, RequestError, SettingsError, StatusError
    from pyconsul.client.locks import ConflictError, InUseError, NotAcquired
    from pyconsul.client.requests import PermissionDenied
    from pyconsul.client.txn import TransactionError

__all__ = [
    "AnswerError",
    "AsyncClient",
    "Client",
    "ClientError",
    "ConflictError",
    "InUseError",
    "NotAcquired",
    "PermissionDenied",
    "RequestError",
    "Server",
    "SettingsError",
    "StatusError",
    "TransactionError",
    "__version__",
]

__getattr__ = lazy_exports(
    __name__,
    "pyconsul.agent.embedded.Server",
    "pyconsul.client.blocking.Client",
    "pyconsul.client.client.AsyncClient",
    "pyconsul.client.locks.ConflictError",
    "pyconsul.client.locks.InUseError",
    "pyconsul.client.locks.NotAcquired",
    "pyconsul.client.requests.PermissionDenied",
    "pyconsul.client.txn.TransactionError",
    "pyconsul.client.http.errors.AnswerError",
    "pyconsul.client.http.errors.ClientError",
    "pyconsul.client.http.errors.RequestError",
    "pyconsul.client.http.errors.SettingsError",
    "pyconsul.client.http.errors.StatusError",
    "pyconsul.testing",
)


def __dir__() -> list[str]:
    """The public names, also those that are not imported yet."""
    return sorted({*__all__, "testing", *(name for name in globals() if name.startswith("__"))})
