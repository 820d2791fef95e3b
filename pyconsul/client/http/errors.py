"""The client's exceptions. The messages of RequestError and StatusError have the form of Consul's own client."""

from pyconsul.errors import PyconsulError


class ClientError(PyconsulError):
    """The base class of the client's own exceptions. Misuse raises ValueError, TypeError or RuntimeError instead."""


class SettingsError(ClientError):
    """The client's address, token file or TLS certificate is invalid or unreadable. No request was sent."""


class RequestError(ClientError):
    """A request got no response, because of a connection error or a timeout.

    The message names the method, the URL and the reason, as in ``Get "URL": REASON``.

    The attribute ``refused`` is true if nothing listens at the address, and with ``AsyncClient`` also if a DNS lookup
    or a TLS handshake failed. The attribute ``sent`` is true if the request may have reached the agent, so that a write
    may have been applied.
    """

    def __init__(self, text: str, refused: bool = False, sent: bool = False) -> None:
        super().__init__(text)
        self.refused = refused
        self.sent = sent


class StatusError(ClientError):
    """The agent responded with an HTTP error. ``code`` is the status and ``body`` the body; the message has both."""

    def __init__(self, code: int, body: bytes) -> None:
        text = body.decode("utf-8", "replace")
        super().__init__(f"Unexpected response code: {code} ({text.strip()})")
        self.code = code
        self.body = body

    def __reduce__(self) -> tuple[type[StatusError], tuple[int, bytes]]:
        return type(self), (self.code, self.body)


class AnswerError(ClientError):
    """The response has a success status but a malformed body, for example because the address is not an agent's."""


class Failure(Exception):
    """An internal transport error. The client turns it into a RequestError, adding the method and URL to its text."""

    def __init__(self, reason: str, refused: bool = False, sent: bool = False) -> None:
        super().__init__(reason)
        self.refused = refused
        self.sent = sent
