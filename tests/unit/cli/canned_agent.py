"""An agent that gives canned answers, and the shape of a command line run in this process."""

import json
import ssl
import threading
from collections.abc import Mapping
from http.server import BaseHTTPRequestHandler
from typing import Any, Protocol

from tests.support.web_server import WebServer


class Run(Protocol):
    """``run("kv", "get", "x", stdin=b"", environ={})``: exit code, stdout, stderr."""

    def __call__(
        self, *argv: str, stdin: bytes = b"", environ: Mapping[str, str] | None = None
    ) -> tuple[int, str, str]: ...


class AtTerminal(Protocol):
    """``at_terminal("kv", "get", "x", typed=b"y\\n", columns=80, environ={})``: exit code and what the screen shows."""

    def __call__(
        self, *argv: str, typed: bytes = b"", columns: int = 80, environ: Mapping[str, str] | None = None
    ) -> tuple[int, str]: ...


class CannedAgent:
    """Answers by method and path, which may be followed by ``?`` and the name of one parameter; else ``otherwise``.
    ``requests``: what was asked, as ``METHOD target``. ``more_headers``: in every answer.
    """

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        self.answers: dict[str, tuple[int, bytes]] = {}
        self.otherwise = 404, b""
        self.requests: list[str] = []
        self.headers: list[dict[str, str]] = []
        self.bodies: list[bytes] = []
        self.sends_index = True
        self.more_headers: dict[str, str] = {}
        agent = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True  # the body would wait 40 ms for the ACK of the head

            def answer(self) -> None:
                agent.requests.append(f"{self.command} {self.path}")
                agent.headers.append({name.lower(): value for name, value in self.headers.items()})
                agent.bodies.append(self.rfile.read(int(self.headers.get("Content-Length", 0))))
                path, _, query = self.path.partition("?")
                keys = [f"{self.command} {path}?{pair.partition('=')[0]}" for pair in query.split("&")]
                keys.append(f"{self.command} {path}")
                status, body = next((agent.answers[key] for key in keys if key in agent.answers), agent.otherwise)
                self.send_response(status)
                self.send_header("Content-Length", str(len(body)))
                if agent.sends_index:
                    self.send_header("X-Consul-Index", "7")
                for name, value in agent.more_headers.items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(body)

            do_GET = do_PUT = do_POST = do_DELETE = answer

            def log_message(self, format: str, *args: object) -> None:  # noqa: A002 - the name of the base class
                pass

        self.server = WebServer(("127.0.0.1", 0), Handler)
        if tls is not None:
            self.server.socket = tls.wrap_socket(self.server.socket, server_side=True)
        self.address = f"127.0.0.1:{self.server.server_port}"
        self._thread = threading.Thread(target=lambda: self.server.serve_forever(0.01), daemon=True)
        self._thread.start()

    def says(self, request: str, value: Any, status: int = 200) -> None:
        """``says("GET /v1/agent/self", {...})``; bytes are sent as they are."""
        self.answers[request] = status, value if isinstance(value, bytes) else json.dumps(value).encode()

    @property
    def environ(self) -> dict[str, str]:
        return {"CONSUL_HTTP_ADDR": self.address}

    def close(self) -> None:
        self.server.shutdown()
        self.server.server_close()
        self._thread.join(5)


def one_line(text: str) -> str:
    """Without the line breaks that the terminal's width makes."""
    return " ".join(text.split())
