"""Mocks of clouds on loopback, and an environment in which no real one is asked."""

import json
import os
import shutil
import socket
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from email.message import Message
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl

import pytest

from tests.support import loopback_only
from tests.support.web_server import WebServer

AWS_ENTRY = "provider=aws region=us-east-1 access_key_id=AKIATEST secret_access_key=s3cr3t"


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    query: dict[str, str]
    headers: Message
    body: bytes


Respond = Callable[[Request], tuple[Any, ...]]
"""Returns the status, the body, which is sent as JSON unless it is text, and any headers as pairs."""


class Mock(WebServer):
    """``routes`` has a body or a ``Respond`` for each path; all others get 404."""

    def __init__(self, context: ssl.SSLContext | None) -> None:
        super().__init__(("127.0.0.1", 0), _Handler, bind_and_activate=False)
        self.socket.bind(self.server_address)  # server_bind would ask DNS for the host's name
        self.socket.listen(64)
        self.address = f"127.0.0.1:{self.socket.getsockname()[1]}"
        self.url = f"{'https' if context else 'http'}://{self.address}"
        if context:
            self.socket = context.wrap_socket(self.socket, server_side=True)
        self.routes: dict[str, Any] = {}
        self.requests: list[Request] = []


class _Handler(BaseHTTPRequestHandler):
    server: Mock

    def respond(self) -> None:
        path, _, query = self.path.partition("?")
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        request = Request(self.command, path, dict(parse_qsl(query)), self.headers, body)
        self.server.requests.append(request)
        route = self.server.routes.get(path, lambda request: (404, ""))
        status, content, *headers = route(request) if callable(route) else (200, route)
        content = content if isinstance(content, bytes | str) else json.dumps(content)
        content = content.encode() if isinstance(content, str) else content
        self.send_response(status)
        for name, value in {"Content-Length": len(content), **dict(headers)}.items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_PUT = do_POST = do_CONNECT = respond

    def log_message(self, *arguments: Any) -> None:
        """Tests read ``requests``."""


@contextmanager
def serving(context: ssl.SSLContext | None = None) -> Iterator[Mock]:
    with Mock(context) as mock:
        thread = threading.Thread(target=mock.serve_forever, args=(0.005,))
        thread.start()
        try:
            yield mock
        finally:
            mock.shutdown()
            thread.join()


@pytest.fixture(autouse=True)
def cloud(tmp_path: Path, tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Iterator[Mock]:
    """The mock at which all metadata services and APIs are. The home folder is ``tmp_path``, and there are no
    credentials or proxies. A test fails if it, or a Python that it starts, tries any host but loopback."""
    for name in list(os.environ):
        if name.startswith(("AWS_", "ECS_", "GOOGLE_", "GCE_", "CLOUDSDK_", "KUBE")) or name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)
    guard = tmp_path_factory.mktemp("guard")
    shutil.copy(loopback_only.__file__, guard / "sitecustomize.py")
    monkeypatch.setattr(socket, "getaddrinfo", loopback_only.getaddrinfo)
    monkeypatch.setattr(socket.socket, "connect", loopback_only.connect)
    with serving() as mock:
        for name, value in {
            "HOME": str(tmp_path),
            "PYTHONPATH": os.pathsep.join(filter(None, [str(guard), os.environ.get("PYTHONPATH")])),
            loopback_only.REFUSED: str(guard / "refused"),
            "AWS_EC2_METADATA_SERVICE_ENDPOINT": mock.url,
            "AWS_ENDPOINT_URL": mock.url,
            "GCE_METADATA_HOST": mock.address,
            "CLOUDSDK_API_ENDPOINT_OVERRIDES_COMPUTE": f"{mock.url}/compute/v1/",
        }.items():
            monkeypatch.setenv(name, value)
        yield mock
    assert not (guard / "refused").exists(), (guard / "refused").read_text()


@pytest.fixture
def aws(cloud: Mock) -> Iterator[Callable[[str], Any]]:
    """Lets ``cloud`` serve EC2 and ECS by moto. Gives a client of boto3 for a service."""
    pytest.importorskip("moto")
    import boto3
    from botocore.awsrequest import AWSRequest
    from moto.core.base_backend import BackendDict
    from moto.core.botocore_stubber import BotocoreStubber

    def respond(request: Request) -> tuple[int, Any]:
        _, _, region, service, *_ = request.headers["Authorization"].split("/")
        url = f"https://{service}.{region}.amazonaws.com/"  # moto chooses its backend by it; nothing is sent
        headers = {name: value for name, value in request.headers.items() if name != "Host"}
        status, _, body = BotocoreStubber().process_request(AWSRequest("POST", url, headers, request.body).prepare())
        return status, body

    cloud.routes["/"] = respond
    session = boto3.Session("AKIATEST", "test", region_name="us-east-1")
    clients: list[Any] = []

    def client(service: str) -> Any:
        clients.append(session.client(service, endpoint_url=cloud.url))
        return clients[-1]

    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("MOTO_EC2_LOAD_DEFAULT_AMIS", "false")  # that takes seconds
        yield client
    for each in clients:
        each.close()
    BackendDict.reset()


def run_instance(ec2: Any, address: str, tag: str, **more: Any) -> Any:
    """An instance with the tag ``role``."""
    tags = [{"ResourceType": "instance", "Tags": [{"Key": "role", "Value": tag}]}]
    given = {"ImageId": "ami-1", "MinCount": 1, "MaxCount": 1, "PrivateIpAddress": address, "TagSpecifications": tags}
    return ec2.run_instances(**given, **more)["Instances"][0]
