"""A real kube-apiserver with its etcd, on loopback. There are no nodes and no controllers: pods are only records."""

import http.client
import json
import ssl
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from compat import downloads
from pyconsul_cli.certificates import create_ca, create_certificate
from tests.kit.processes import AddressBlock, Response, running, wait_for

PORT = 6443
ADMIN_TOKEN = "token-of-the-administrator"
START_S = 180.0


@dataclass(frozen=True)
class ApiServer:
    """``folder`` has ``ca.pem``, and ``client.pem`` and ``client-key.pem`` of the user ``client``, without roles."""

    host: str
    folder: Path

    @property
    def url(self) -> str:
        return f"https://{self.host}:{PORT}"

    def request(self, method: str, path: str, body: Any = None, content_type: str = "application/json") -> Response:
        """As the administrator. A body other than bytes is sent as JSON."""
        context = ssl.create_default_context(cafile=self.folder / "ca.pem")
        connection = http.client.HTTPSConnection(self.host, PORT, timeout=60, context=context)
        try:
            sent = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
            headers = {"Authorization": f"Bearer {ADMIN_TOKEN}", "Content-Type": content_type}
            connection.request(method, path, sent, headers)
            response = connection.getresponse()
            return Response(response.status, {k.lower(): v for k, v in response.getheaders()}, response.read())
        finally:
            connection.close()

    def create(self, path: str, body: Any, content_type: str = "application/json") -> Any:
        response = self.request("POST", path, body, content_type)
        assert response.status == 201, response
        return response.json()

    def set_status(self, path: str, status: dict[str, Any]) -> None:
        """Reports about a pod as its node would."""
        response = self.request("PATCH", f"{path}/status", {"status": status}, "application/merge-patch+json")
        assert response.status == 200, response

    def token_of(self, namespace: str, account: str) -> str:
        """A token of an existing service account, like the one that its pods get."""
        made = self.create(f"/api/v1/namespaces/{namespace}/serviceaccounts/{account}/token", {"spec": {}})
        return str(made["status"]["token"])


@contextmanager
def api_server(folder: Path) -> Iterator[ApiServer]:
    """With RBAC. Skips the test if the programs cannot be fetched."""
    etcd, apiserver = downloads.etcd(), downloads.kube_apiserver()
    with ExitStack() as stack:
        block = stack.enter_context(AddressBlock())
        server = ApiServer(block.address(1), folder)
        _write_credentials(server)

        def start(command: Sequence[str]) -> subprocess.Popen[bytes]:
            process = stack.enter_context(running(command, folder / f"{Path(command[0]).name}.log"))
            stack.callback(process.kill)  # an orderly end takes seconds
            return process

        clients, peers = f"http://{server.host}:2379", f"http://{server.host}:2380"
        start([
            str(etcd), f"--data-dir={folder}/etcd", f"--listen-client-urls={clients}", f"--listen-peer-urls={peers}",
            f"--advertise-client-urls={clients}", f"--initial-advertise-peer-urls={peers}",
            f"--initial-cluster=default={peers}",
        ])  # fmt: skip
        process = start([
            str(apiserver), f"--etcd-servers={clients}", f"--bind-address={server.host}", f"--secure-port={PORT}",
            f"--advertise-address={server.host}", "--endpoint-reconciler-type=none", "--authorization-mode=RBAC",
            f"--tls-cert-file={folder}/server.pem", f"--tls-private-key-file={folder}/server-key.pem",
            f"--client-ca-file={folder}/ca.pem", f"--token-auth-file={folder}/tokens.csv",
            f"--service-account-issuer={server.url}", f"--service-account-key-file={folder}/server-key.pem",
            f"--service-account-signing-key-file={folder}/server-key.pem", "--service-cluster-ip-range=10.96.0.0/24",
            "--disable-admission-plugins=ServiceAccount",  # no controller makes the account "default"
        ])  # fmt: skip

        def is_ready() -> bool:
            if process.poll() is not None:
                raise RuntimeError(f"kube-apiserver ended with {process.returncode}")
            return all(server.request("GET", path).status == 200 for path in ("/readyz", "/api/v1/namespaces/default"))

        wait_for("kube-apiserver is ready", is_ready, START_S)
        yield server


def _write_credentials(server: ApiServer) -> None:
    ca = create_ca(10, "consul", "", "", [])
    (server.folder / "ca.pem").write_bytes(ca.certificate_pem)
    for name in ("server", "client"):
        made = create_certificate(ca.certificate_pem, ca.key_pem, 10, [name], [server.host], True)
        (server.folder / f"{name}.pem").write_bytes(made.certificate_pem)
        (server.folder / f"{name}-key.pem").write_bytes(made.key_pem)
    (server.folder / "tokens.csv").write_text(f"{ADMIN_TOKEN},admin,admin,system:masters\n")
