"""Decides which HTTP redirects a request may follow.

Agents redirect a path with ``//``, ``.`` or ``..`` to its normalized form. A write must not follow such a redirect.
Repeated as a GET, it would appear to have succeeded. Repeated as a write, it would hit another target: deleting
``app/$EMPTY/`` would delete all of ``app/``.
"""

from pyconsul.client.http.errors import ClientError
from pyconsul.client.http.urls import clean_path

REDIRECTS = (301, 302, 303, 307, 308)
SAFE_METHODS = ("GET", "HEAD", "OPTIONS")
_KEEPING_METHOD = (307, 308)
_OF_KEYS = ("/v1/kv/", "/v1/erase/", "/v1/history/", "/v1/undo/")
_OTHER_WAYS = ". A key with such a name is reached by a transaction (PUT /v1/txn), or with all keys of a shorter prefix"


def require_clean(path: str) -> None:
    """Rejects a path that agents would redirect because it has ``//``, ``.`` or ``..``, by raising ClientError."""
    cleaned = clean_path(path)
    if cleaned == path:
        return
    key = path.split("/", 3)[3] if path.startswith(_OF_KEYS) else ""
    why = "a key does not begin with a slash: " if key.startswith("/") else ""
    meant = f"write {cleaned.split('/', 3)[3]!r}" if why and cleaned.startswith(_OF_KEYS) else "write it so"
    raise ClientError(
        f"{why}agents take {path} for {cleaned}, so nothing was sent. If you mean that, {meant}"
        f"{_OTHER_WAYS if key else ''}"
    )


def require_followable(method: str, path: str, status: int, location: str) -> None:
    """Rejects the redirect of a write by raising ClientError, unless its status (307, 308) preserves the method."""
    if method not in SAFE_METHODS and status not in _KEEPING_METHOD:
        raise ClientError(
            f"{method} {path} is redirected to {location}, which a write does not follow. If you mean that, write it so"
        )
