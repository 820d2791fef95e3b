"""The standard library's HTTP server, for mocks and for services that agents check."""

from __future__ import annotations

import http.server
import socketserver


class WebServer(http.server.ThreadingHTTPServer):
    """Unlike its base class, it does not ask the machine's resolver for the name of its address."""

    def server_bind(self) -> None:
        socketserver.TCPServer.server_bind(self)
        self.server_name, self.server_port = self.server_address[:2]
