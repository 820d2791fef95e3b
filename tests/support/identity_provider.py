"""An identity provider for auth methods: it signs JWTs and serves its keys."""

import json
import ssl
import threading
import time
from http.server import BaseHTTPRequestHandler
from typing import Any

import jwt
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from pyconsul.server.connect.certificates import new_key, new_root
from tests.support.web_server import WebServer


class Issuer:
    """Signs tokens as a CI server or an identity provider does."""

    def __init__(self) -> None:
        self._key = rsa.generate_private_key(65537, 2048)
        public = self._key.public_key()
        self.public = public.public_bytes(
            serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
        ).decode()
        self.jwk = {**json.loads(jwt.algorithms.RSAAlgorithm.to_jwk(public)), "kid": "1", "use": "sig"}
        self.certificate = new_root("issuer.consul", new_key("ec", 256), time.time(), 3600).certificate

    def token(self, name: str | None = "1", **claims: Any) -> str:
        """``name``: of the key."""
        now = int(time.time())
        usual = {"iss": "ci", "aud": "consul", "iat": now, "exp": now + 600, "team": "red", "groups": ["dev", "ops"]}
        signed: str = jwt.encode(
            {**usual, **claims}, jwt.Key.load(self._key, "RS256"), headers={"kid": name} if name else {}
        )
        return signed


class Provider:
    """Serves the issuer's keys, OpenID's description of them, and Kubernetes' reviews of tokens."""

    def __init__(self, issuer: Issuer, tls: ssl.SSLContext | None = None) -> None:
        provider = self
        self.reviewed: list[Any] = []
        self.keys = [issuer.jwk]
        self.annotations: dict[str, str] = {}
        self.review_error = ""
        self.refusals: list[tuple[int, str]] = []
        """The status and the ``Retry-After`` header, if not empty, with which the next reviews are turned away."""

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                if self.path.startswith("/moved"):
                    self.send_response(302)
                    self.send_header("Location", self.path.partition("?")[2] or "/keys")
                    self.end_headers()
                elif self.path == "/page":
                    self.reply("Please log in")
                elif "serviceaccounts" in self.path:
                    self.reply({"metadata": {"annotations": provider.annotations}})
                else:
                    keys = {"keys": provider.keys}
                    self.reply({"jwks_uri": f"{provider.url}/keys"} if "openid" in self.path else keys)

            def do_POST(self) -> None:
                asked = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                provider.reviewed.append((self.path, self.headers["Authorization"]))
                if provider.refusals:
                    self.refuse(*provider.refusals.pop(0))
                    return
                known = asked["spec"]["token"] == "pod"
                user = {"username": "system:serviceaccount:shop:web", "uid": "1"}
                status = {"authenticated": known, "user": user if known else {}, "error": provider.review_error}
                self.reply({"status": status})

            def refuse(self, status: int, retry_after: str) -> None:
                self.send_response(status)
                if retry_after:
                    self.send_header("Retry-After", retry_after)
                self.send_header("Content-Length", "0")
                self.end_headers()

            def reply(self, value: object) -> None:
                body = json.dumps(value).encode()
                self.send_response(200)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_request(self, code: int | str = "-", size: int | str = "-") -> None:
                """Nobody reads it."""

        self._server = WebServer(("127.0.0.1", 0), Handler)
        if tls is not None:
            self._server.socket = tls.wrap_socket(self._server.socket, server_side=True)
        self.url = f"http://127.0.0.1:{self._server.server_port}"
        threading.Thread(target=self._server.serve_forever, daemon=True).start()

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()
