"""The client's exceptions. Their messages are those of Consul's own client."""

from __future__ import annotations

from pyconsul.errors import PyconsulError


class ClientError(PyconsulError):
    """The base class of the client's errors."""


class SettingsError(ClientError):
    """An address, a token file or a certificate cannot be used. Raised before any request."""


class RequestError(ClientError):
    """There was no response. The message is ``Get "URL": REASON``.

    ``refused``: nothing listens at the address. ``sent``: the request may have reached the agent.
    """

    def __init__(self, text: str, refused: bool = False, sent: bool = False) -> None:
        super().__init__(text)
        self.refused = refused
        self.sent = sent


class StatusError(ClientError):
    """The agent responded with an error status. ``str()`` holds the code and the body, trimmed."""

    def __init__(self, code: int, body: bytes) -> None:
        text = body.decode("utf-8", "replace")
        super().__init__(f"Unexpected response code: {code} ({text.strip()})")
        self.code = code
        self.body = body

    def __reduce__(self) -> tuple[type[StatusError], tuple[int, bytes]]:
        return type(self), (self.code, self.body)


class AnswerError(ClientError):
    """The response has a success status, but not the body that an agent would send."""


class Failure(Exception):
    """A transport error, with only its reason; the caller prefixes method and URL."""

    def __init__(self, reason: str, refused: bool = False, sent: bool = False) -> None:
        super().__init__(reason)
        self.refused = refused
        self.sent = sent
