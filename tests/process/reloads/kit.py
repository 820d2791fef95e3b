"""Agents whose settings a test replaces, certificates for them, and connections that stay open meanwhile."""

import asyncio
import json
import logging
import re
import ssl
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from unittest.mock import Mock
from uuid import NAMESPACE_DNS, uuid5

from pyconsul.agent.context import Environment
from pyconsul.agent.open_client import open_client
from pyconsul.agent.open_server import open_server
from pyconsul.agent.supervisor import Supervisor
from pyconsul.api.blocking import buffered, response_of
from pyconsul.config.build import load
from pyconsul.config.schema import put
from pyconsul.net.http.request import Request
from pyconsul_cli import certificates
from tests.kit.virtual_time import poll

ROOT, READER, DENIED = (f"{number}1111111-2222-3333-4444-555555555555" for number in (1, 2, 3))
"""The secrets of tokens. Only ``DENIED`` may not read keys; a request without a token may."""
ALWAYS = {
    "acl.enabled": True,
    "acl.default_policy": "allow",
    "connect.enabled": True,
    "ports.https": 8501,
    "ports.dns": -1,
    "retry_interval": "100ms",
}
CA_BUNDLES = {"ca": ["ca"], "ca+old": ["ca", "old"], "ca+new": ["ca", "new"]}
ISSUERS = {"first": "ca", "second": "ca", "of-old": "old"}


def write_certificates(folder):
    """Writes each of ``CA_BUNDLES`` as a directory with ``ca.pem``, and each of ``ISSUERS`` as a file with its key."""
    cas = {name: certificates.create_ca(9, "consul", name, "", []) for name in ("ca", "old", "new")}
    for bundle, names in CA_BUNDLES.items():
        (folder / bundle).mkdir()
        (folder / bundle / "ca.pem").write_bytes(b"".join(cas[name].certificate_pem for name in names))
    for name, issuer in ISSUERS.items():
        ca = cas[issuer]
        made = certificates.create_certificate(ca.certificate_pem, ca.key_pem, 9, [name, "server.dc1.consul"], [], True)
        (folder / f"{name}.pem").write_bytes(made.certificate_pem + made.key_pem)
        (folder / f"{name}.pem").chmod(0o600)


def with_certificate(name, ca="ca", block="tls.defaults"):
    """The settings for one of the certificates. Their paths are relative to the folder of ``write_certificates``."""
    return {f"{block}.ca_file": f"{ca}/ca.pem", f"{block}.cert_file": f"{name}.pem", f"{block}.key_file": f"{name}.pem"}


class Host:
    """Runs a server, or with ``join`` a client agent. Settings are dicts by dotted path."""

    def __init__(self, folder: Path, address: str, join: Host | None = None) -> None:
        self.address, self.is_server = address, join is None
        self.agent = self.logs = None
        self._folder, self._settings = folder / address, {}
        self._folder.mkdir()
        role = ["-server", "-bootstrap"] if join is None else [f"-retry-join={join.address}"]
        self._flags = [*role, f"-node=n{address.replace('.', '-')}", f"-bind={address}", f"-client={address}"]

    def _configuration(self):
        tree = {}
        for path, value in {**ALWAYS, "acl.tokens.initial_management": ROOT, **self._settings}.items():
            put(tree, path, value)
        return load([*self._flags, f"-data-dir={self._folder}", f"-hcl={json.dumps(tree)}"])

    @asynccontextmanager
    async def running(self, settings):
        self._settings, self.logs = settings, Mock()
        supervisor, node_id = Supervisor(logging.getLogger("agent")), str(uuid5(NAMESPACE_DNS, self.address))
        environment = Environment(node_id, self._folder, supervisor, self._configuration, logs=self.logs)
        try:
            self.agent = await (open_server if self.is_server else open_client)(self._configuration(), environment)
            await self.agent.start()
            await poll(lambda: self.request("GET", "/v1/connect/ca/roots"), lambda got: b"RootCert" in got.body)
            await poll(self.agent.local.sync.sync_full, bool)
            yield self
            assert supervisor.failure is None
        finally:
            await supervisor.stop()

    async def reload(self, settings):
        self._settings = settings
        return await self.agent.reload()

    async def request(self, method, target, body=b"", token=ROOT):
        request = Request(method.encode(), target.encode(), {b"x-consul-token": token.encode()}, body, len(body))
        return await buffered(await response_of(self.agent.http.app.handle(request)))

    async def ask(self, method, target, body=None):
        response = await self.request(method, target, b"" if body is None else json.dumps(body).encode())
        assert response.status == 200, response.body
        return json.loads(response.body or "null")

    async def create_tokens(self):
        await self.ask("PUT", "/v1/acl/policy", {"Name": "denied", "Rules": 'key_prefix "" { policy = "deny" }'})
        await self.ask("PUT", "/v1/acl/token", {"SecretID": DENIED, "Policies": [{"Name": "denied"}]})
        await self.ask("PUT", "/v1/acl/token", {"SecretID": READER})

    async def connect(self, stack, certificate=None):
        """Connects to the HTTP port, or with the name of a certificate to the HTTPS port. None if that is refused."""
        context = None if certificate is None else client_context(certificate)
        with suppress(OSError):
            reader, writer = await asyncio.open_connection(self.address, 8501 if context else 8500, ssl=context)
            stack.callback(lambda: writer.transport.abort())  # A writer that nothing refers to closes its connection.
            return Connection(reader, writer)


def client_context(certificate=""):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if certificate:
        context.load_cert_chain(f"{certificate}.pem")
    return context


class Connection:
    """An HTTP connection whose responses are read when the test asks for them."""

    def __init__(self, reader, writer):
        self._reader, self._writer = reader, writer

    def send(self, target, token=""):
        self._writer.write(f"GET {target} HTTP/1.1\r\nHost: localhost\r\nX-Consul-Token: {token}\r\n\r\n".encode())

    def _until(self, data):
        return asyncio.wait_for(self._reader.readuntil(data), 60)

    async def gets(self, data):
        """Reads until these bytes have come. Returns False if the connection is closed first."""
        try:
            await self._until(data)
        except ConnectionError, ssl.SSLError, asyncio.IncompleteReadError:
            return False
        return True

    async def response(self):
        """Returns the status and the body."""
        head = (await self._until(b"\r\n\r\n")).decode()
        size = int(re.search(r"Content-Length: (\d+)", head)[1])
        return int(head.split()[1]), await self._reader.readexactly(size)

    async def is_served(self):
        self.send("/v1/status/leader")
        return await self.gets(b':8300"')
