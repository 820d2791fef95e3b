"""The public Python API in Markdown, for docs/reference/python.md (packaging/reference.py)."""

import inspect
from annotationlib import Format
from collections.abc import Callable, Iterator
from functools import cached_property
from typing import Any

import pyconsul
from pyconsul.client import acl, kv, locks, requests, services, streams, txn
from pyconsul.client.client import AsyncClient
from pyconsul.client.http import errors
from pyconsul.client.sessions import AsyncSession
from pyconsul.testing.killable_cluster import TestCluster, TestedServer
from pyconsul.testing.memory_server import Asked, TestServer

WIDTH = 100

SECTIONS: tuple[tuple[str, type[Any], str], ...] = (
    ("pyconsul.Client", pyconsul.Client, ""),
    ("client", AsyncClient, "client."),
    ("client.kv", kv.AsyncKv, "client.kv."),
    ("client.services", services.AsyncServices, "client.services."),
    ("client.acl", acl.AsyncAcl, "client.acl."),
    ("client.lock(…), client.semaphore(…)", locks.AsyncLock, "lock."),
    ("client.session(…)", AsyncSession, "session."),
    ("pyconsul.Server", pyconsul.Server, "server."),
    ("consul_server, pyconsul.testing.server()", TestServer, "consul_server."),
    ("consul_cluster, pyconsul.testing.cluster()", TestCluster, "consul_cluster."),
    ("consul_cluster.leader, .followers, .servers", TestedServer, "cluster_server."),
)
RECORDS = (
    kv.Entry,
    kv.Change,
    kv.FormerChange,
    kv.UndoPlan,
    services.Instance,
    streams.StreamEvent,
    streams.InstanceChange,
    acl.Token,
    Asked,
)
OPERATIONS = (txn.put, txn.cas, txn.delete, txn.check)
ERRORS = (
    errors.ClientError,
    errors.SettingsError,
    errors.RequestError,
    errors.StatusError,
    requests.PermissionDenied,
    errors.AnswerError,
    locks.NotAcquired,
    locks.ConflictError,
    locks.InUseError,
    txn.TransactionError,
)
ALIASES = """\
The methods return their results as the named tuples below. The signatures on this page also use these aliases of types:

| alias | type |
| --- | --- |
| `Value` | `bytes` or `str` |
| `FileName` | `str` or a path object, such as `pathlib.Path` |
| `Moment` | a point in the history of keys: an index as `int`, or a duration or a time as `str` |
| `Strings` | a sequence of strings, but not a single string |
| `Query` | a sequence of `(name, value)` pairs of strings |
| `Names` | `list[str]` |
| `Entries`, `FormerChanges`, `Tokens` | lists of `Entry`, of `FormerChange` and of `Token` |

The members of `Election`, `Registration`, `EphemeralKey` and `View` are listed under [Recipes](#recipes)."""


def text(thing: object) -> str:
    """The docstring; its own, not that of a base class."""
    return inspect.cleandoc(getattr(thing, "__doc__", None) or "")


def signature(name: str, function: Callable[..., Any]) -> str:
    """As a block of code, with a line for each parameter when one line would be long."""
    found = inspect.signature(function, annotation_format=Format.STRING)
    words, named_only = [], False
    for each in found.parameters.values():
        if each.name == "self":
            continue
        if each.kind is each.KEYWORD_ONLY and not named_only:
            named_only = True
            words.append("*")
        star = "*" if each.kind is each.VAR_POSITIONAL else ""
        named_only = named_only or bool(star)
        default = "" if each.default is each.empty else f" = {each.default!r}"
        words.append(f"{star}{each.name}: {each.annotation}{default}")
    result = str(found.return_annotation).replace("AsyncIterator", "Iterator").replace("Async", "")
    arrow = "" if result in ("None", str(found.empty)) else f" -> {result}"
    line = f"{name}({', '.join(words)}){arrow}"
    if len(line) > WIDTH:
        line = f"{name}(\n    " + ",\n    ".join(words) + f",\n){arrow}"
    return f"```python\n{line}\n```"


def members(kind: type[Any], prefix: str) -> Iterator[str]:
    for name, member in vars(kind).items():
        if name.startswith("_"):
            continue
        if inspect.isfunction(member):
            yield f"{signature(prefix + name, member)}\n\n{text(member)}"
        elif isinstance(member, property | cached_property):
            yield f"```python\n{prefix}{name}\n```\n\n{text(member)}"


def page() -> str:
    parts = []
    for title, kind, prefix in SECTIONS:
        parts.append(f"## `{title}`")
        if kind is pyconsul.Client:
            parts += [signature("pyconsul.Client", kind), text(AsyncClient)]
            continue
        if kind is pyconsul.Server:
            parts.append(signature("pyconsul.Server", kind))
        if kind is not AsyncClient:
            parts.append(text(kind))
        parts += members(kind, prefix)
    parts += ["## Transactions", "`pyconsul.client.txn` builds the operations for `client.transaction([…])`."]
    parts += [f"{signature(step.__name__, step)}\n\n{text(step)}" for step in OPERATIONS]
    parts.append("## Records\n\n" + ALIASES)
    parts += [f"**`{kind.__name__}({', '.join(kind._fields)})`**\n\n{text(kind)}" for kind in RECORDS]
    parts += [
        "## Errors",
        (
            "The exceptions in this table are attributes of `pyconsul`, as in `except pyconsul.NotAcquired:`. The "
            "embedded server raises two others, which are in `pyconsul.errors`: `ConfigError` if a setting is "
            "wrong, and `StorageError` if a disk operation or another request to the operating system fails."
        ),
        "| exception | meaning |\n| --- | --- |",
    ]
    rows = [f"| `{kind.__name__}` | {' '.join(text(kind).split())} |" for kind in ERRORS]
    parts[-1] += "\n" + "\n".join(rows)
    return "\n\n".join(part.strip() for part in parts if part.strip()) + "\n"
