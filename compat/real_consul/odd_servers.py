"""Servers and proxies on loopback that respond as a case says, and note what they receive."""

import re
import selectors
import socket
import ssl
import threading
import warnings
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from functools import partial
from ipaddress import ip_address
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import DataReceived, RequestReceived, StreamEnded

from pyconsul.system.pem import use_pem

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi"
SERVING = b"\x00\x00\x00\x00\x02\x08\x01"
LOCAL_NAMES = ("127.0.0.1", "localhost", "web.test")

Reply = bytes | Callable[[socket.socket], object]


@dataclass(frozen=True)
class Case:
    """``check``: its fields. There and in replies, ``PORT`` and ``OTHER`` stand for the two ports of the case's server.

    ``replies``: by a part of the request line; the first that matches counts. ``tls``: the arguments of ``Authority.
    server``, for ``PORT``. ``differs``: why the agents send different requests, or show different output.
    """

    check: Mapping[str, Any]
    status: str = "passing"
    replies: Mapping[str, Reply] = field(default_factory=dict)
    tls: Mapping[str, Any] | None = None
    host: str = "127.0.0.1"
    speaks_h2: bool = False
    reads: bool = True
    cause: str = ""
    """A part of our output."""
    differs: str = ""
    needs_old_go: bool = False
    """Consul's releases pass this case, but a Consul that is built with Go 1.27 cannot. Only our status is judged."""


class Authority:
    """A root CA, or with ``parent`` an intermediate one."""

    def __init__(self, name: str, parent: Authority | None = None) -> None:
        self._key = ec.generate_private_key(ec.SECP256R1())
        self._name = x509.Name.from_rfc4514_string(f"CN={name}")
        self.pem = (parent or self)._sign(self._name, self._key, [x509.BasicConstraints(True, None)])
        self._intermediate = None if parent else Authority(f"{name} intermediate", self)

    def _sign(self, subject: x509.Name, key: Any, extensions: Iterable[x509.ExtensionType], day: int = 0) -> str:
        now = datetime.now(UTC) + timedelta(day)
        builder = x509.CertificateBuilder(
            self._name, subject, key.public_key(), x509.random_serial_number(), now - timedelta(1), now + timedelta(1)
        )
        for each in extensions:
            builder = builder.add_extension(each, critical=False)
        return builder.sign(self._key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM).decode()

    def issue(
        self, names: Sequence[str] = LOCAL_NAMES, common_name: str = "leaf", rsa_bits: int = 0, day: int = 0,
        chain: str = "", for_clients: bool = False,
    ) -> str:  # fmt: skip
        """Certificate and key. ``chain``: "sent" or "missing" for one of the intermediate CA."""
        key = rsa.generate_private_key(65537, rsa_bits) if rsa_bits else ec.generate_private_key(ec.SECP256R1())
        general = [x509.IPAddress(ip_address(each)) if each[-1].isdigit() else x509.DNSName(each) for each in names]
        extensions: list[x509.ExtensionType] = [x509.SubjectAlternativeName(general)] if names else []
        if for_clients:
            extensions.append(x509.ExtendedKeyUsage([x509.ExtendedKeyUsageOID.CLIENT_AUTH]))
        signer = (chain and self._intermediate) or self
        leaf = signer._sign(x509.Name.from_rfc4514_string(f"CN={common_name}"), key, extensions, day)
        private = key.private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )
        return leaf + (signer.pem if chain == "sent" else "") + private.decode()

    def server(
        self, version: str = "", ciphers: str = "ALL", alpn: Sequence[str] = (), clients: Authority | None = None,
        **certificate: Any,
    ) -> ssl.SSLContext:  # fmt: skip
        """``clients``: it demands a certificate of this authority."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.set_ciphers(f"{ciphers}:@SECLEVEL=0")
        if version:
            with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
                context.minimum_version = context.maximum_version = ssl.TLSVersion[version]
        if alpn:
            context.set_alpn_protocols(alpn)
        if clients is not None:
            context.load_verify_locations(cadata=clients.pem)
            context.verify_mode = ssl.CERT_REQUIRED
        context.sni_callback = lambda connection, name, _: setattr(connection, "sni", name)
        use_pem(context, self.issue(**certificate))
        return context


class CaseServer:
    """The server of one case for one agent."""

    def __init__(self, case: Case, context: ssl.SSLContext | None, ports: Sequence[int]) -> None:
        self.case = case
        self.received: set[str] = set()
        self._context = context
        self._ports = dict(zip(("PORT", "OTHER"), map(str, ports), strict=True))

    def filled(self, text: str) -> str:
        return re.sub("PORT|OTHER", lambda found: self._ports[found[0]], text)

    def general(self, text: str) -> str:
        """The reverse of ``filled``."""
        for name, port in self._ports.items():
            text = text.replace(f":{port}", f":{name}")
        return text

    def note(self, lines: Sequence[str], body: bytes = b"") -> None:
        """Notes a request. The order of its headers means nothing."""
        self.received.add(self.general(repr([lines[0], *sorted(map(self.general, lines[1:])), len(body), body[:100]])))

    def serve(self, port: int, connection: socket.socket) -> None:
        if self._context is None or str(port) != self._ports["PORT"]:
            self._serve_plain(connection)
            return
        with self._context.wrap_socket(connection.dup(), server_side=True) as secured:
            self.note([f"SNI {getattr(secured, 'sni', None)}, client {(secured.getpeercert() or {}).get('subject')}"])
            (self._serve_h2 if secured.selected_alpn_protocol() == "h2" else self._serve_plain)(secured)

    def _serve_plain(self, connection: socket.socket) -> None:
        if self.case.speaks_h2:
            self._serve_h2(connection)
        else:
            self.respond(connection, read_head(connection) if self.case.reads else [""])

    def respond(self, connection: socket.socket, lines: Sequence[str]) -> None:
        length = next((int(each[15:]) for each in lines if each.lower().startswith("content-length:")), 0)
        self.note(lines, read_exactly(connection, length))
        reply = self._reply(lines[0])
        if isinstance(reply, bytes):
            connection.sendall(self.filled(reply.decode("latin-1")).encode("latin-1"))
        else:
            reply(connection)

    def _reply(self, line: str) -> Reply:
        return next((reply for part, reply in self.case.replies.items() if part in line), OK)

    def _serve_h2(self, connection: socket.socket) -> None:
        h2 = H2Connection(H2Configuration(client_side=False, header_encoding="utf-8"))
        h2.initiate_connection()
        connection.sendall(h2.data_to_send())
        fields: dict[Any, Any] = {}
        body = b""
        while data := connection.recv(65_536):
            for event in h2.receive_data(data):
                if isinstance(event, RequestReceived):
                    fields = dict(event.headers)
                elif isinstance(event, DataReceived):
                    body += event.data
                    h2.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
                elif isinstance(event, StreamEnded):
                    self._respond_h2(h2, event.stream_id, fields, body)
            connection.sendall(h2.data_to_send())

    def _respond_h2(self, h2: H2Connection, stream: int, fields: dict[str, str], body: bytes) -> None:
        """Responds to a gRPC health check."""
        own = ("user-agent", "grpc-timeout", "grpc-accept-encoding")
        self.note(["HTTP/2", *(f"{name}: {value}" for name, value in fields.items() if name not in own)], body)
        h2.send_headers(stream, [(":status", "200"), ("content-type", "application/grpc")])
        h2.send_data(stream, SERVING)
        h2.send_headers(stream, [("grpc-status", "0")], end_stream=True)


def read_exactly(connection: socket.socket, count: int) -> bytes:
    data = b""
    while len(data) < count:
        piece = connection.recv(count - len(data))
        if not piece:
            raise ConnectionError("closed early")
        data += piece
    return data


def read_head(connection: socket.socket) -> list[str]:
    head = read_exactly(connection, 1)
    if not head.isalpha():  # a TLS handshake
        connection.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        raise ConnectionError("no HTTP")
    while not head.endswith(b"\r\n\r\n"):
        head += read_exactly(connection, 1)
    return head.decode("latin-1").split("\r\n")[:-2]


class Servers(ExitStack):
    """The sites of all cases for one agent, and three proxies. Those serve a site themselves, chosen by its port."""

    def __init__(self, cases: Mapping[str, Case], contexts: Mapping[str, ssl.SSLContext]) -> None:
        super().__init__()
        self.sites: dict[str, CaseServer] = {}
        self._by_port: dict[int, CaseServer] = {}
        self._selector = self.enter_context(selectors.DefaultSelector())
        self._threads: list[threading.Thread] = []
        for name, case in cases.items():
            ports = [self._listen(case.host, self._serve_site) for _ in range(2)]
            self.sites[name] = CaseServer(case, contexts.get(name), ports)
            self._by_port |= dict.fromkeys(ports, self.sites[name])
        self.http_proxy = self._listen("127.0.0.1", self._serve_http_proxy)
        self.https_proxy = self._listen("127.0.0.1", partial(self._serve_https_proxy, contexts["proxy"]))
        self.socks_proxy = self._listen("127.0.0.1", self._serve_socks_proxy)
        self._is_closed = False
        self._accepting = threading.Thread(target=self._accept, daemon=True)
        self._accepting.start()
        self.callback(self._stop)

    def _listen(self, host: str, serve: Callable[[socket.socket], None]) -> int:
        while True:
            family = socket.AF_INET6 if ":" in host else socket.AF_INET
            listener = self.enter_context(socket.create_server((host, 0), family=family))
            port: int = listener.getsockname()[1]
            if port not in self._by_port:  # IPv4 and IPv6 have the same numbers
                self._selector.register(listener, selectors.EVENT_READ, (listener, serve))
                return port

    def _accept(self) -> None:
        while not self._is_closed:
            for key, _ in self._selector.select(0.1):
                listener, serve = key.data
                self._threads.append(threading.Thread(target=_quietly, args=(serve, listener.accept()[0]), daemon=True))
                self._threads[-1].start()

    def _stop(self) -> None:
        """The agent has ended, and with it all connections."""
        self._is_closed = True
        self._accepting.join()
        for thread in self._threads:
            thread.join()

    def _serve_site(self, connection: socket.socket) -> None:
        port = connection.getsockname()[1]
        self._by_port[port].serve(port, connection)

    def _serve_http_proxy(self, connection: socket.socket) -> None:
        lines = read_head(connection)
        port = int(re.findall(r":(\d+)", lines[0])[0])
        site = self._by_port[port]
        if not lines[0].startswith("CONNECT"):
            site.respond(connection, lines)
            return
        site.note([each for each in lines if not each.startswith("User-Agent")])
        is_refused = "forbidden" in lines[0]
        connection.sendall(b"HTTP/1.1 403 Forbidden\r\n\r\n" if is_refused else b"HTTP/1.0 200 Established\r\n\r\n")
        if not is_refused:
            site.serve(port, connection)

    def _serve_https_proxy(self, context: ssl.SSLContext, connection: socket.socket) -> None:
        with context.wrap_socket(connection.dup(), server_side=True) as secured:
            self._serve_http_proxy(secured)

    def _serve_socks_proxy(self, connection: socket.socket) -> None:
        def counted() -> bytes:
            return read_exactly(connection, read_exactly(connection, 1)[0])

        greeting = read_exactly(connection, 1) + counted()
        connection.sendall(b"\x05\x02")
        login = read_exactly(connection, 1) + counted() + b":" + counted()
        connection.sendall(b"\x01\x00")
        command = read_exactly(connection, 4)
        host = counted() if command[3] == 3 else read_exactly(connection, 4 * command[3])
        port = int.from_bytes(read_exactly(connection, 2))
        self._by_port[port].note([repr([greeting, login, command, host])])
        connection.sendall(b"\x05\x00\x00\x01" + bytes(6))
        self._by_port[port].serve(port, connection)


def _quietly(serve: Callable[[socket.socket], None], connection: socket.socket) -> None:
    with connection, suppress(OSError):  # the agent hangs up on much of this
        serve(connection)
