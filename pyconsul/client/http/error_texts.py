"""The error texts that the client library and the commands recognise.

The HTTP API has no error codes, and the agent may be Consul or any release of pyconsul.
"""

lazy import re

lazy from pyconsul.client.http.client import Answer


class ErrorText:
    """A matcher that recognises one kind of error by its message.

    A message matches if it contains one of the phrases in ``words``, or with ``at_start`` if it begins with one.
    """

    __slots__ = ("_at_start", "words")

    def __init__(self, *words: str, at_start: bool = False) -> None:
        self.words = words
        self._at_start = at_start

    def matches(self, error: BaseException | bytes | str) -> bool:
        """Returns whether an exception, an error message or a response body is an error of this kind."""
        text = error.decode("utf-8", "replace") if isinstance(error, bytes) else str(error)
        return text.startswith(self.words) if self._at_start else any(each in text for each in self.words)


# Errors in an agent's responses

NO_LEADER = ErrorText("No cluster leader")
NO_SERVERS = ErrorText("No known Consul servers")
NO_PATH = ErrorText("No path to datacenter")
DATACENTER_UNREACHABLE = ErrorText(*NO_PATH.words, "Remote DC has no server currently reachable")
NOTHING_DONE = ErrorText(
    *NO_LEADER.words, *NO_SERVERS.words, *DATACENTER_UNREACHABLE.words, "rpc error getting client:",
    "node is not the leader", "leadership transfer in progress", "leadership is being transferred",
    "rate limit exceeded", "writes are waiting", "bytes wait to be committed", "too many requests of this client agent",
)  # fmt: skip
"""The errors which guarantee that no server has executed the request."""
NO_ROOM = ErrorText("the cluster has no room for more data", "no space left on device: writes are refused")
"""The leader has refused a write because of the quota or a full disk."""
DIVERGED = ErrorText("state differs")
NO_ENDPOINT = ErrorText("Invalid URL path", at_start=True)
NEEDS_HTTPS = ErrorText("Client sent an HTTP request to an HTTPS server")

ACLS_DISABLED = ErrorText("ACL support disabled")
UNKNOWN_TOKEN = ErrorText("ACL not found")
PERMISSION_DENIED = ErrorText("Permission denied")

CONNECT_DISABLED = ErrorText("Connect must be enabled")
NO_GOSSIP_KEY = ErrorText("Keyring is empty")
NO_NODE = ErrorText("Missing node registration")
NODE_NOT_READY = ErrorText(*NO_NODE.words, "Missing check 'serfHealth'", "Check 'serfHealth' is in critical state")
"""No session was created, because the servers do not list the agent as alive."""
INVALID_SESSION = ErrorText("invalid session")
CALLERS_FAULT = ErrorText("Session TTL", *PERMISSION_DENIED.words, *UNKNOWN_TOKEN.words)
"""Errors that the request itself causes. They can come with status 500, and must not be mistaken for an outage."""
UNKNOWN_CHECK = ErrorText("Unknown check", "does not have associated TTL")
UNKNOWN_SERVICE = ErrorText("Unknown service ID")
UNKNOWN_CONFIG_KEY = ErrorText("invalid config key")
INVALID_GOSSIP_KEY = ErrorText("encrypt has invalid key", "key size must be")
UNKNOWN_ENTRY_KIND = ErrorText("invalid config entry kind")

TOO_MANY_OPERATIONS = ErrorText("too many operations")
FAILED_CHECK = ErrorText("index is stale", "failed index check", "failed to check index")
"""An operation of a transaction has found another modify index than it expected."""

NOTHING_TO_UNDO = ErrorText("no change in the history")
LOST_TO_HISTORY = ErrorText("too large to be kept", "its history begins at", "a damaged page")
"""Why an undo has left a key that it should have restored. The other reasons are locks, heartbeats and settings."""
NOT_IN_HISTORY = ErrorText("the history of keys ", "there is no ", '"', at_start=True)
"""The key history lacks the requested data. The lone quote matches messages that begin with a quoted key."""


def is_missing_key(response: Answer) -> bool:
    """Returns whether a response says that there is no such key.

    Consul 1.10 answers an unknown path with an empty 404 too, but without an index.
    """
    return response.status == 404 and not response.body and "x-consul-index" in response.headers


def history_begin(body: bytes) -> int | None:
    """Parses the key history's earliest index from an error response that rejects an earlier one, or returns None."""
    found = re.match(rb"the history of keys begins at index (\d+)", body)
    return int(found[1]) if found else None


# Connection errors, as Go or OpenSSL words them

NOT_CONNECTED = ErrorText("dial tcp")
NO_HTTP_RESPONSE = ErrorText(": EOF", "connection reset by peer", "malformed HTTP")
UNKNOWN_CA = ErrorText("signed by unknown authority", "CERTIFICATE_VERIFY_FAILED")
NEEDS_HTTP = ErrorText("server gave HTTP response to HTTPS client")
TLS_REFUSED = ErrorText("remote error: tls:")
TLS_MISMATCH = ErrorText(
    *UNKNOWN_CA.words, *NEEDS_HTTP.words, *TLS_REFUSED.words, "x509:", "WRONG_VERSION_NUMBER", "[SSL: TLSV1"
)
