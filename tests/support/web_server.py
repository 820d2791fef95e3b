"""The standard library's HTTP server, for mocks and for services that agents check."""

import http.server
import socketserver
import sys
from typing import Any


class WebServer(http.server.ThreadingHTTPServer):
    """Unlike its base class, it does not ask the machine's resolver for the name of its address."""

    def server_bind(self) -> None:
        socketserver.TCPServer.server_bind(self)
        self.server_name, self.server_port = self.server_address[:2]

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Prints a handler's traceback, unless its client has just gone away, as tests let clients do."""
        if not isinstance(sys.exception(), ConnectionError):
            super().handle_error(request, client_address)
