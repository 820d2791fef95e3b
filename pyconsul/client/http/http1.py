"""HTTP/1.1 on a blocking socket: one request at a time, no timeout by default, Go's error messages.

Unlike ``http.client``, it tells whether a failed request may have been sent, notices a refusal during an upload, and
can be aborted from another thread (docs/decisions/0008-command-line-client.md). A header block, chunk size line or
trailer line has at most 128 KiB.
"""

import socket
from itertools import chain
from os import SEEK_END, getpid
lazy import select
lazy import ssl
lazy from collections.abc import Callable, Iterator
lazy from typing import BinaryIO

from pyconsul.client.http.dial import connect_tcp
from pyconsul.client.http.errors import Failure, RequestError
from pyconsul.codec.host_port import join_host_port
from pyconsul.system.oserrors import errno_text
from pyconsul.system.windows import IS_WINDOWS, partial_timeouts
lazy from pyconsul.client.http.settings import Settings
lazy from pyconsul.client.http.tls import describe, wrap

type Body = bytes | FileBody | ChunkedBody

HEAD_SIZE_MAX = CHUNK_LINE_SIZE_MAX = 131072
READ_SIZE = 65536
WRITE_SIZE = 16384
STATUS_END = len("HTTP/1.1 200")
RESET = (ConnectionResetError, ConnectionAbortedError)
"""The exceptions for a reset connection. Windows raises ConnectionAbortedError after a send to a closed one."""

BROKEN = "net/http: HTTP/1.x transport connection broken"
HEAD_TOO_LARGE = f"net/http: server response headers exceeded {HEAD_SIZE_MAX} bytes; aborted"


def is_readable(connection: socket.socket | int) -> bool:
    """Returns whether the socket has data or EOF to read, without waiting."""
    if not hasattr(select, "poll"):  # Windows
        return bool(select.select([connection], [], [], 0)[0])
    poller = select.poll()  # unlike select.select, it supports descriptors above 1,023
    poller.register(connection, select.POLLIN)
    return bool(poller.poll(0))


class FileBody:
    """A request body that is streamed from a file. The progress callback ``told`` gets the bytes sent so far."""

    def __init__(self, file: BinaryIO, told: Callable[[int], None]) -> None:
        self._file = file
        self._on_progress = told
        self._size = file.seek(0, SEEK_END)

    def __len__(self) -> int:
        return self._size

    def __iter__(self) -> Iterator[bytes]:
        self._file.seek(0)
        sent = 0
        while piece := self._file.read(READ_SIZE):
            yield piece
            sent += len(piece)
            self._on_progress(sent)


class ChunkedBody:
    """A request body of unknown length, in chunked encoding. It can be sent only once.

    The progress callback ``told`` gets the number of bytes sent so far. The first chunk is read before connecting,
    because its source may wait for a passphrase for longer than an agent waits for a body. If ``chunks`` raises an
    exception, the body is left incomplete.
    """

    def __init__(self, chunks: Iterator[bytes], told: Callable[[int], None]) -> None:
        self._chunks = chain([next(chunks, b"")], chunks)
        self._on_progress = told

    def __iter__(self) -> Iterator[bytes]:
        sent = 0
        for chunk in filter(None, self._chunks):  # An empty chunk would end the body.
            yield b"%x\r\n%b\r\n" % (len(chunk), chunk)
            sent += len(chunk)
            self._on_progress(sent)
        yield b"0\r\n\r\n"


def _pieces(head: bytes, body: Body) -> Iterator[bytes]:
    """Yields a request's headers and body in small pieces for sending.

    The socket timeout limits a whole ``sendall``, so a large write could time out even though the peer reads steadily.
    """
    if not isinstance(body, bytes):
        yield head
    for data in (head + body,) if isinstance(body, bytes) else body:
        for begin in range(0, len(data), WRITE_SIZE):
            yield data[begin : begin + WRITE_SIZE]


def _recv_in_steps(connection: socket.socket) -> bytes:
    """Receives data in several short waits, up to the socket's timeout, so that signal handlers can run between."""
    timeout_s = connection.gettimeout()
    try:
        for step_s in partial_timeouts(timeout_s):
            connection.settimeout(step_s)
            try:
                return connection.recv(READ_SIZE)
            except TimeoutError as error:
                if error.errno is not None:  # A timeout with an errno comes from TCP keepalive, not from this wait.
                    raise
        raise TimeoutError
    finally:
        connection.settimeout(timeout_s)


def _is_tls_eof(error: OSError) -> bool:
    return isinstance(error, ssl.SSLEOFError)


def _lacks_data(error: OSError) -> bool:
    """Returns whether the error means that a non-blocking read found no application data.

    The read may have found TLS's own records, such as session tickets.
    """
    # Under eventlet, a read that would block raises a TimeoutError without an errno.
    if isinstance(error, BlockingIOError) or (isinstance(error, TimeoutError) and error.errno is None):
        return True
    return isinstance(error, ssl.SSLWantReadError)


class Connection:
    """A keep-alive connection to an agent."""

    def __init__(self, settings: Settings, timeout_s: float | None = None) -> None:
        """Connects to the agent, with ``timeout_s`` as the socket timeout. Raises Failure if connecting fails."""
        self._socket = _connect(settings, timeout_s)
        self._rest = b""
        self._process = getpid()
        self._is_sent = False
        """Whether all of the latest request was written."""
        self.reusable = False
        self.hung_up = False
        """Whether the peer closed the connection before any byte of the response to the latest request."""

    def set_timeout(self, timeout_s: float | None) -> None:
        self._socket.settimeout(timeout_s)

    def close(self) -> None:
        self.reusable = False
        self._socket.close()

    def abort(self) -> None:
        """Shuts the socket down, to interrupt a read that another thread has in progress.

        In a forked child it does nothing, because the shutdown would also cut off the parent.
        """
        try:
            if self._process == getpid():
                self._socket.shutdown(socket.SHUT_RDWR)
        except OSError:
            return  # The socket was already closed, by this process or by the peer.

    def idle(self) -> bool:
        """Returns whether the connection can be reused for another request.

        The last response must have been read completely, and the agent must not have closed the connection. A forked
        child never reuses it, because parent and child would read each other's responses.
        """
        if not self.reusable or self._rest or self._process != getpid():
            return False
        return not is_readable(self._socket)

    def send(self, head: bytes, body: Body) -> None:
        """Sends a request, stopping early if the agent rejects it or hangs up. Raises Failure on other write errors."""
        self.reusable = self.hung_up = self._is_sent = False
        try:
            # An agent that rejects a large body responds, and may close, before it has read it all. That response is
            # still read.
            for number, piece in enumerate(_pieces(head, body)):
                if number and self._is_refused():
                    return
                self._socket.sendall(piece)
            self._is_sent = True
        except (BrokenPipeError, *RESET):
            return
        except OSError as error:
            if _is_tls_eof(error):  # Reading the response may find a TLS alert that gives the reason.
                return
            raise Failure(self._describe("write", error), sent=True) from error

    def _is_refused(self) -> bool:
        """Returns whether a response with status 400 or above has begun to arrive.

        It never waits. Raises OSError if the read fails.
        """
        if len(self._rest) < STATUS_END:
            timeout_s = self._socket.gettimeout()
            self._socket.settimeout(0)
            try:
                self._rest += self._socket.recv(READ_SIZE)
            except OSError as error:
                if not _lacks_data(error):
                    raise
            finally:
                self._socket.settimeout(timeout_s)
        return self._rest[STATUS_END - 3 : STATUS_END] >= b"400"

    def head(self) -> tuple[int, dict[str, str]]:
        """Reads the status and headers of the next response, skipping interim (1xx) responses.

        Header names are returned in lower case. Raises Failure if the read fails or the response is malformed.
        """
        while True:
            if not self._rest and not self._fill():
                raise Failure("EOF", sent=True)
            status, headers = _parse_head(self._until(b"\r\n\r\n", HEAD_SIZE_MAX, HEAD_TOO_LARGE))
            if status >= 200:
                return status, headers

    def body(self, method: str, status: int, headers: dict[str, str]) -> Iterator[bytes]:
        """Yields the body as it arrives; read it to its end before the next request. Raises Failure."""
        keep = self._is_sent and headers.get("connection", "").lower() != "close"
        if method == "HEAD" or status in (204, 304):
            pass
        elif headers.get("transfer-encoding", "").lower() == "chunked":
            yield from self._chunks()
        elif "content-length" in headers:
            length = headers["content-length"]
            if not (length.isascii() and length.isdigit()):
                raise Failure(f'{BROKEN}: bad Content-Length "{length}"', sent=True)
            yield from self._exactly(int(length))
        else:
            keep = False
            yield self._rest
            self._rest = b""
            while self._fill():
                yield self._rest
                self._rest = b""
        self.reusable = keep

    def _chunks(self) -> Iterator[bytes]:
        while True:
            size_text = self._line().partition(b";")[0].strip()
            try:
                size = int(size_text, 16)
            except ValueError:
                raise Failure("invalid byte in chunk length", sent=True) from None
            if size < 0:
                raise Failure("invalid byte in chunk length", sent=True)
            if size == 0:
                while self._line():
                    pass  # trailers are ignored
                return
            yield from self._exactly(size)
            if self._line():
                raise Failure("malformed chunked encoding", sent=True)

    def _line(self) -> bytes:
        return self._until(b"\n", CHUNK_LINE_SIZE_MAX, "http chunk length too large").rstrip(b"\r")

    def _until(self, separator: bytes, size_max: int, too_large: str) -> bytes:
        """Reads through the next separator, and returns the bytes before it.

        Raises Failure with the message ``too_large`` unless the separator ends within ``size_max`` bytes.
        """
        searched = 0
        while (end := self._rest.find(separator, searched, size_max)) < 0:
            if len(self._rest) >= size_max:
                raise Failure(too_large, sent=True)
            searched = max(0, len(self._rest) - len(separator))
            if not self._fill():
                raise Failure("unexpected EOF", sent=True)
        taken, self._rest = self._rest[:end], self._rest[end + len(separator) :]
        return taken

    def _exactly(self, size: int) -> Iterator[bytes]:
        while size:
            if not self._rest and not self._fill():
                raise Failure("unexpected EOF", sent=True)
            piece, self._rest = self._rest[:size], self._rest[size:]
            size -= len(piece)
            yield piece

    def _fill(self) -> bool:
        try:
            data = _recv_in_steps(self._socket) if IS_WINDOWS else self._socket.recv(READ_SIZE)
        except OSError as error:
            self.hung_up = not self._rest and isinstance(error, RESET)
            raise Failure(self._describe("read", error), sent=True) from error
        self._rest += data
        self.hung_up = not self._rest
        return bool(data)

    def _describe(self, operation: str, error: OSError) -> str:
        if isinstance(error, TimeoutError) and error.errno is None:
            return f"{operation}: i/o timeout"
        alert = _tls_alert(error)
        if alert:
            return alert
        try:
            local, remote = self._socket.getsockname(), self._socket.getpeername()
        except OSError:
            local = remote = ""
        if isinstance(local, tuple) and isinstance(remote, tuple):
            ends = f"tcp {join_host_port(local[0], local[1])}->{join_host_port(remote[0], remote[1])}"
        else:
            ends = f"unix @->{remote}"
        return f"{operation} {ends}: {operation}: {errno_text(error)}"


def _parse_head(block: bytes) -> tuple[int, dict[str, str]]:
    first, *lines = block.decode("latin-1").split("\r\n")
    words = first.split(" ", 2)
    if len(words) < 2 or not words[0].startswith("HTTP/1.") or not (words[1].isdigit() and len(words[1]) == 3):
        shown = first[:60].encode("unicode_escape").decode("ascii")
        raise Failure(f'{BROKEN}: malformed HTTP response "{shown}"', sent=True)
    headers: dict[str, str] = {}
    for line in lines:
        name, _, value = line.partition(":")
        headers[name.strip().lower()] = value.strip()
    return int(words[1]), headers


def _connect(settings: Settings, timeout_s: float | None) -> socket.socket:
    if settings.socket_path:
        try:
            connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        except OSError as error:
            raise Failure(f"dial unix {settings.socket_path}: socket: {errno_text(error)}") from error
        connection.settimeout(timeout_s)
        try:
            connection.connect(settings.socket_path)
        except OSError as error:
            connection.close()
            raise Failure(f"dial unix {settings.socket_path}: connect: {errno_text(error)}", refused=True) from error
    else:
        connection = connect_tcp(settings.host, settings.connect_port, timeout_s)
    if settings.scheme == "https":
        return wrap(connection, settings)
    return connection


def _tls_alert(error: OSError) -> str:
    """Returns Go's message for a TLS alert from the peer, or "" if the error has nothing to do with TLS."""
    if not hasattr(error, "reason"):
        return ""
    return describe(error)


def request_error(method: str, url: str, failure: Failure) -> RequestError:
    return RequestError(f'{method.title()} "{url}": {failure}', refused=failure.refused, sent=failure.sent)
