"""pyconsul's exception hierarchy, grouped by who is at fault. This module imports nothing else from pyconsul.

Errors are told apart by their class. Errors that arrive only as text are classified by peer_errors.py and
client/http/error_texts.py.

PyconsulError
├── CallerError            the caller is wrong; carries an HTTP status
│   ├── InvalidError       a part of a service, check or config entry is invalid
│   ├── NotFoundError, AclNotFoundError, PermissionDeniedError, ConnectDisabledError, UnsupportedError
│   ├── NoPathError, NoServersError, RemoteNoLeaderError, RateLimitError, LeaderRateLimitError
│   └── ConfigError        a flag, a configuration key, the environment
├── PeerError              a peer has violated the protocol
│   └── DecodeError
│       └── OverBudgetError
├── RetryError             temporary; retry, on this server or another
│   ├── NoLeaderError
│   ├── NotLeaderError
│   ├── NotAppliedError
│   ├── LeadershipLostError
│   ├── OverloadedError
│   ├── NotYetError        a server is too old to read the write
│   └── RpcError           the leader could not be reached or went away
├── ApplyError             a command was rejected by the state machine, or by the quota
├── StorageError           a disk operation failed
│   ├── CorruptionError
│   ├── DiskFullError
│   └── LockedError
├── SupersededError        an operator has recovered the cluster without this server
└── InvariantError         a bug: an invariant was violated
    └── LogConflictError   usually not a bug: a manual recovery has left servers with different committed entries
"""


class PyconsulError(Exception):
    """The base class of pyconsul's own errors, apart from a few internal ones such as ``StartError``.

    ``forwarded`` is True if the error came from another server. The HTTP layer then adds Consul's ``rpc error`` prefix.
    """

    forwarded: bool = False


class CallerError(PyconsulError):
    """The request cannot be served as it is. ``status`` is the HTTP status, ``str()`` the text for the caller."""

    def __init__(self, text: str, status: int = 400) -> None:
        super().__init__(text)
        self.status = status


class InvalidError(CallerError):
    """A part of a service definition, a check definition or a config entry is invalid.

    The message is ``heading: reason``. The parts are kept separate, because Consul uses different headings for
    configuration files and for sidecars.
    """

    heading = ""

    def __init__(self, reason: str) -> None:
        super().__init__(f"{self.heading}: {reason}")
        self.reason = reason


class NotFoundError(CallerError):
    """The prepared query, intention, service or check does not exist."""


class AclNotFoundError(CallerError):
    """The request's ACL token is unknown, or a remote server did not find the requested ACL record."""


class PermissionDeniedError(CallerError):
    """An ACL denial that does not name the missing permission. DNS treats the denied name as nonexistent."""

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
    """A remote server did not execute a request, because it has no leader or its state is not current.

    This says nothing about the health of the local server.
    """


class RateLimitError(CallerError):
    """A server rejected a request without executing it, due to ``limits.request_limits``. Another may accept it."""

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
    """A flag, a configuration file or the environment is wrong. The message names the problem and how to fix it.

    ``remedy`` is appended to the message, and is exempt from the redaction of secrets. So pass any value that it
    includes through ``redact`` first.
    """

    def __init__(self, text: str, status: int = 400, *, remedy: str = "") -> None:
        super().__init__(text + remedy, status)
        self.remedy = remedy

    @property
    def problem(self) -> str:
        """The part of the message that precedes the remedy. It may quote the user's input, including secrets."""
        return str(self).removesuffix(self.remedy)


class PeerError(PyconsulError):
    """A peer sent what the protocol does not allow."""


class DecodeError(PeerError):
    """Input is malformed and cannot be decoded.

    Decoders of network input raise this error. The parsers of configuration text raise ConfigError instead.
    """


class OverBudgetError(DecodeError):
    """Decoding a message, or evaluating a filter or regular expression, would take more work or memory than allowed.

    The input is rejected. A gossip message that cannot be decoded within its budget is never rebroadcast.
    """


class RetryError(PyconsulError):
    """A temporary failure: a valid request was not carried out, or its outcome is unknown.

    A retry may succeed, but may apply a write twice if the first outcome is unknown.
    """


class NoLeaderError(RetryError):
    """No leader is available to serve the request. Most requests first wait ``rpc_hold_timeout`` for one."""

    def __init__(self, text: str = "No cluster leader") -> None:
        super().__init__(text)


class NotLeaderError(RetryError):
    """This server is not the leader. Nothing was appended to the log."""

    def __init__(self, text: str = "node is not the leader") -> None:
        super().__init__(text)


class NotAppliedError(RetryError):
    """A write that a follower authorized optimistically, from its own state, was not applied and never will be.

    Either the write's precondition failed, or the write reached no leader. The follower then catches up, authorizes the
    write again and resubmits it. This is the only error after which it may do so.
    """

    def __init__(self, text: str = "the write was authorized by an outdated state") -> None:
        super().__init__(text)


class LeadershipLostError(RetryError):
    """Leadership was lost while the entry was in the log and not yet committed: its outcome is unknown."""

    def __init__(self, text: str = "leadership lost while committing log") -> None:
        super().__init__(text)


class OverloadedError(RetryError):
    """A server cannot accept a request for now.

    A queue or a limit on concurrent requests is full, the disk is full, or the leader is about to step down.
    """


class NotYetError(RetryError):
    """A request was rejected, with no effect, because a server must be upgraded first.

    For a write that a server is too old to read, the message names that server and its version.
    """


class RpcError(RetryError):
    """The server could not be reached, or the connection broke before it replied.

    ``sent`` is True if the request may have reached the server, in which case a write must not be retried blindly.
    """

    def __init__(self, text: str, sent: bool) -> None:
        super().__init__(text)
        self.sent = sent


class ApplyError(PyconsulError):
    """The state machine or the quota rejected a command. The text lacks the prefixes of the HTTP layer."""


class StorageError(PyconsulError):
    """A disk operation, or another request to the operating system, failed. Most texts name the file and a remedy."""


class CorruptionError(StorageError):
    """Stored data is corrupt in a way that no crash can explain."""


class DiskFullError(StorageError):
    """The disk is full, or the limit on open files is reached. Nothing was lost, and the write can be retried."""


class NoRoomForCopyError(DiskFullError):
    """A server has no room for the copy of its data that it must make before it joins a recovered cluster."""


class LockedError(StorageError):
    """Another process uses the data directory."""


class SupersededError(PyconsulError):
    """This server may not start: version 0.7.0 has stopped it, because the cluster was recovered without it.

    The message names the cause and the remedies.
    """


class InvariantError(PyconsulError):
    """An invariant was violated. Going on would be worse than stopping."""


class LogConflictError(InvariantError):
    """The leader's log contradicts an entry that is committed on this server. The text names cause and remedy."""


def detached[E: Exception](error: E) -> E:
    """Returns a copy of an exception without its traceback and cause.

    Use it to store a caught exception, and to raise a stored one. An exception that the frames of its own traceback
    refer to forms a reference cycle (see agent/process/gc_tuning.py).
    """
    if isinstance(error, OSError | UnicodeError):  # These types keep their fields outside of `vars`.
        new: E = type(error)(*error.__reduce__()[1])
    else:
        new = type(error).__new__(type(error), *error.args)  # Skip `__init__`, whose parameters may differ from `args`.
    vars(new).update(vars(error))
    return new
