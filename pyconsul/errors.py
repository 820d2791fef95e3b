"""The exception tree, by who is wrong. Imports nothing of ours.

The class of an error is its kind. For errors that arrive as text alone, there are peer_errors.py and
client/http/error_texts.py.

PyconsulError
├── CallerError            the caller is wrong; carries an HTTP status
│   ├── InvalidError       a part of a definition
│   ├── NotFoundError, AclNotFoundError, PermissionDeniedError, ConnectDisabledError, UnsupportedError
│   ├── NoPathError, NoServersError, RemoteNoLeaderError, RateLimitError, LeaderRateLimitError
│   └── ConfigError        a flag, a configuration key, the environment
├── PeerError              bytes or claims of a peer are wrong
│   └── DecodeError
│       └── OverBudgetError
├── RetryError             temporary; retry, on this server or another
│   ├── NoLeaderError
│   ├── NotLeaderError
│   ├── NotAppliedError
│   ├── LeadershipLostError
│   ├── OverloadedError
│   ├── NotYetError        a server is too old for it
│   └── RpcError           the leader could not be reached or went away
├── ApplyError             a command was rejected by the state machine, or by the quota
├── StorageError           the disk
│   ├── CorruptionError
│   ├── DiskFullError
│   └── LockedError
├── SupersededError        a recovery by hand has left this server's cluster out
└── InvariantError         a bug: an invariant was violated
    └── LogConflictError   no bug, as a rule: a recovery by hand has left servers with different committed entries
"""

from __future__ import annotations

TYPE_CHECKING = False  # every command imports this module, and typing is slow to import
if TYPE_CHECKING:
    from typing import TypeVar

    E = TypeVar("E", bound=Exception)


class PyconsulError(Exception):
    """Root of all errors that pyconsul raises on purpose.

    ``forwarded``: the error came from another server; the HTTP layer then adds Consul's ``rpc error`` prefix.
    """

    forwarded: bool = False


class CallerError(PyconsulError):
    """The request cannot be served as it is. ``status`` is the HTTP status, ``str()`` the text for the caller."""

    def __init__(self, text: str, status: int = 400) -> None:
        super().__init__(text)
        self.status = status


class InvalidError(CallerError):
    """A part of a definition is invalid. Consul words the ``heading`` differently for files and for sidecars."""

    heading = ""

    def __init__(self, reason: str) -> None:
        super().__init__(f"{self.heading}: {reason}")
        self.reason = reason


class NotFoundError(CallerError):
    """The prepared query, intention, service or check does not exist."""


class AclNotFoundError(CallerError):
    """The token is unknown, or an ACL record that was named at a remote server."""


class PermissionDeniedError(CallerError):
    """A denial that does not name the missing permission. For DNS, such a name does not exist."""

    def __init__(self, text: str = "Permission denied", status: int = 403) -> None:
        super().__init__(text, status)


class ConnectDisabledError(CallerError):
    """A remote server runs without ``connect.enabled``."""


class UnsupportedError(CallerError):
    """A remote server does not have the RPC method."""


class NoPathError(CallerError):
    """The datacenter is unknown."""

    def __init__(self, text: str = "No path to datacenter", status: int = 500) -> None:
        super().__init__(text, status)


class NoServersError(CallerError):
    """This client agent knows no server."""

    def __init__(self, text: str = "No known Consul servers", status: int = 500) -> None:
        super().__init__(text, status)


class RemoteNoLeaderError(CallerError):
    """A remote server has done nothing, for want of a leader or of a current state. This server is fine."""


class RateLimitError(CallerError):
    """A server has done nothing, because of ``limits.request_limits``. Another one may take the request."""

    def __init__(
        self, text: str = "rate limit exceeded, try again later or against a different server", status: int = 429
    ) -> None:
        super().__init__(text, status)


class LeaderRateLimitError(CallerError):
    """The leader has refused a write, because of ``limits.request_limits``."""

    def __init__(
        self,
        text: str = "rate limit exceeded for operation that can only be performed by the leader, try again later",
        status: int = 503,
    ) -> None:
        super().__init__(text, status)


class ConfigError(CallerError):
    """A flag, a configuration file or the environment is wrong; the text names it and the remedy.

    ``remedy``: is appended to the text, and exempt from redaction. Pass each value in it through ``redact`` first.
    """

    def __init__(self, text: str, status: int = 400, *, remedy: str = "") -> None:
        super().__init__(text + remedy, status)
        self.remedy = remedy

    @property
    def problem(self) -> str:
        """The text before the remedy. It may repeat input."""
        return str(self).removesuffix(self.remedy)


class PeerError(PyconsulError):
    """A peer sent what the protocol does not allow."""


class DecodeError(PeerError):
    """Bytes that are not what they should be. Every decoder raises this and nothing else."""


class OverBudgetError(DecodeError):
    """Input that would cost more work or memory than one message may: rejected, and never forwarded."""


class RetryError(PyconsulError):
    """The request is fine and was not, or may not have been, carried out: try again."""


class NoLeaderError(RetryError):
    """No leader became known within ``rpc_hold_timeout``."""

    def __init__(self, text: str = "No cluster leader") -> None:
        super().__init__(text)


class NotLeaderError(RetryError):
    """This server is not the leader. Nothing was appended to the log."""

    def __init__(self, text: str = "node is not the leader") -> None:
        super().__init__(text)


class NotAppliedError(RetryError):
    """An optimistic write was not applied and never will be: its precondition has failed, or it has reached no leader.

    The follower catches up, authorizes it again and repeats it. After no other error may it do so.
    """

    def __init__(self, text: str = "the write was authorized by an outdated state") -> None:
        super().__init__(text)


class LeadershipLostError(RetryError):
    """Leadership was lost while the entry was in the log and not yet committed: its outcome is unknown."""

    def __init__(self, text: str = "leadership lost while committing log") -> None:
        super().__init__(text)


class OverloadedError(RetryError):
    """A bounded queue is full."""


class NotYetError(RetryError):
    """Some server is too old to read this write. The text names it and its version. Nothing was done."""


class RpcError(RetryError):
    """The server could not be reached, or the connection broke before it replied.

    ``sent``: the request may have reached it (then a write must not be retried blindly).
    """

    def __init__(self, text: str, sent: bool) -> None:
        super().__init__(text)
        self.sent = sent


class ApplyError(PyconsulError):
    """The state machine or the quota rejected a command. The text lacks the prefixes of the HTTP layer."""


class StorageError(PyconsulError):
    """A disk operation failed. The text names the file and the remedy."""


class CorruptionError(StorageError):
    """Stored data is corrupt in a way that no crash can explain."""


class DiskFullError(StorageError):
    """No space left, or no more files may be open; nothing was lost, writing can be tried again."""


class LockedError(StorageError):
    """Another process uses the data directory."""


class SupersededError(PyconsulError):
    """This server has given way to a cluster that was recovered without it. The text names cause and remedies."""


class InvariantError(PyconsulError):
    """An invariant was violated. Going on would be worse than stopping."""


class LogConflictError(InvariantError):
    """The leader's log contradicts an entry that is committed on this server. The text names cause and remedy."""


def detached(error: E) -> E:
    """A copy without traceback and cause. Use it to keep a caught error, and to raise a kept one.

    An error that the frames of its own traceback refer to is a reference cycle (agent/process/gc_tuning.py).
    """
    if isinstance(error, OSError | UnicodeError):  # their fields are not in ``vars``
        new: E = type(error)(*error.__reduce__()[1])
    else:
        new = type(error).__new__(type(error), *error.args)  # its ``__init__`` may take other arguments
    vars(new).update(vars(error))
    return new
