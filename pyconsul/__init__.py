"""pyconsul: a coordination server that speaks Consul's protocols, and a client for it.

with pyconsul.Server("data") as server, pyconsul.Client(server.address) as client:
    client.kv["greeting"] = "hello"
"""

from __future__ import annotations

import sys

from pyconsul.released_modules import ReleasedModules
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

_MODULES = {
    "pyconsul.agent.embedded": ("Server",),
    "pyconsul.client.blocking": ("Client",),
    "pyconsul.client.client": ("AsyncClient",),
    "pyconsul.client.locks": ("ConflictError", "InUseError", "NotAcquired"),
    "pyconsul.client.requests": ("PermissionDenied",),
    "pyconsul.client.txn": ("TransactionError",),
    "pyconsul.client.http.errors": ("AnswerError", "ClientError", "RequestError", "SettingsError", "StatusError"),
}


def __dir__() -> list[str]:
    """What is offered, also if it is not imported yet; nothing else."""
    return sorted({*__all__, "testing", *(name for name in globals() if name.startswith("__"))})


def __getattr__(name: str) -> object:
    """Imports what is asked for when it is used: the command line starts without it."""
    from importlib import import_module

    if name == "testing":
        return import_module("pyconsul.testing")
    for module, names in _MODULES.items():
        if name in names:
            return getattr(import_module(module), name)
    raise AttributeError(f"module 'pyconsul' has no attribute '{name}'")
