"""How to reach the API server of Kubernetes: by a kubeconfig file, or by the service account of this pod."""

from __future__ import annotations

import base64
import json
import os
import ssl
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from pyconsul.agent.auto_join.errors import DiscoveryError, missing_extra, reading
from pyconsul.agent.auto_join.exec import output_of
from pyconsul.codec.host_port import join_host_port
from pyconsul.codec.join_entry import is_file_content
from pyconsul.system.pem import use_pem

SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")


@dataclass(frozen=True)
class Access:
    url: str
    context: ssl.SSLContext | None = None
    token: str = field(default="", repr=False)
    proxy: str | None = None


class _Context(ssl.SSLContext):
    """Not Python's default one, which refuses the CA certificates of older clusters since 3.13."""

    server_name: str | None = None

    def wrap_socket(self, *arguments: Any, **options: Any) -> ssl.SSLSocket:
        options["server_hostname"] = self.server_name or options["server_hostname"]
        return super().wrap_socket(*arguments, **options)


def find_access(kubeconfig: str | None) -> Access:
    """As in Consul, the service account is for when the file cannot be loaded, and ``KUBECONFIG`` is not read."""
    if is_file_content(kubeconfig or ""):
        raise DiscoveryError("kubeconfig must be the path of a file, not its content")
    path = Path(kubeconfig or os.path.expanduser("~/.kube/config")).absolute()  # noqa: PTH111 - never raises
    try:
        with reading("error loading kubeconfig"):
            cluster, user = _current(_parse(path.read_bytes()))
    except DiscoveryError as error:
        host, port = os.environ.get("KUBERNETES_SERVICE_HOST"), os.environ.get("KUBERNETES_SERVICE_PORT")
        if not host or not port:
            raise DiscoveryError(f"{error}; and this is no pod: KUBERNETES_SERVICE_HOST is not set") from None
        with reading(f"{error}; error loading in-cluster config"):
            cluster = {"server": f"https://{join_host_port(host, int(port))}", "certificate-authority": "ca.crt"}
            return _access(cluster, {"tokenFile": "token"}, SERVICE_ACCOUNT)
    with reading(f"error loading kubeconfig {path}"):
        return _access(cluster, user, path.parent)


def _parse(content: bytes) -> Any:
    if content.lstrip().startswith(b"{"):
        with suppress(ValueError):  # YAML has braces, too
            return json.loads(content)
    try:
        import yaml
    except ModuleNotFoundError:
        raise missing_extra("PyYAML", "k8s") from None
    try:
        return yaml.safe_load(content)
    except yaml.YAMLError as error:
        mark = getattr(error, "problem_mark", None)
        raise DiscoveryError(f"error loading kubeconfig: invalid YAML in line {mark.line + 1 if mark else 1}") from None


def _current(config: Any) -> tuple[Any, Any]:
    """The cluster and the user of the current context."""

    def named(kind: str, name: str) -> Any:
        for each in config.get(f"{kind}s") or ():
            if each["name"] == name:
                return each.get(kind) or {}
        if kind == "user":  # anonymous
            return {}
        raise DiscoveryError(f'error loading kubeconfig: it has no {kind} "{name}"')

    context = named("context", config["current-context"])
    return named("cluster", context["cluster"]), named("user", context.get("user"))


def _access(cluster: Any, user: Any, folder: Path) -> Access:
    """``folder``: where relative paths start."""

    def content(section: Any, name: str) -> bytes:
        if section.get(f"{name}-data"):
            return base64.b64decode(section[f"{name}-data"])
        return bytes((folder / section[name]).read_bytes()) if section.get(name) else b""

    url, proxy = cluster["server"].rstrip("/"), cluster.get("proxy-url") or None
    if url.startswith("http://"):  # credentials are only sent by TLS
        return Access(url, proxy=proxy)
    for name in ("auth-provider", "username", "as"):
        if user.get(name):
            raise DiscoveryError(f'the user has "{name}", which is not supported: use a token, a certificate or exec')
    token = (folder / user["tokenFile"]).read_text() if user.get("tokenFile") else user.get("token") or ""
    ca = content(cluster, "certificate-authority")
    certificate, key = content(user, "client-certificate"), content(user, "client-key")
    if user.get("exec") and not token and not certificate:
        status = _run_plugin(user["exec"], cluster, ca, folder)
        token = status.get("token") or ""
        certificate, key = (status.get(name, "").encode() for name in ("clientCertificateData", "clientKeyData"))
    context = _tls_context(cluster, ca, certificate, key)
    return Access(url if "://" in url else f"https://{url}", context, token.strip(), proxy)


def _run_plugin(plugin: Any, cluster: Any, ca: bytes, folder: Path) -> Any:
    """The status of the ExecCredential that a credential plugin prints."""
    spec: dict[str, Any] = {"interactive": False}
    if plugin.get("provideClusterInfo"):
        spec["cluster"] = {"server": cluster["server"], "certificate-authority-data": base64.b64encode(ca).decode()}
    info = json.dumps({"apiVersion": plugin["apiVersion"], "kind": "ExecCredential", "spec": spec})
    environ = {**os.environ, **{each["name"]: each["value"] for each in plugin.get("env") or ()}}
    program = str(folder / plugin["command"]) if "/" in plugin["command"] else plugin["command"]
    printed = output_of([program, *(plugin.get("args") or ())], program, {**environ, "KUBERNETES_EXEC_INFO": info})
    with reading(f"the output of {program}"):
        return json.loads(printed)["status"]


def _tls_context(cluster: Any, ca: bytes, certificate: bytes, key: bytes) -> ssl.SSLContext:
    context = _Context(ssl.PROTOCOL_TLS_CLIENT)
    context.server_name = cluster.get("tls-server-name")
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    try:
        if cluster.get("insecure-skip-tls-verify") is True:
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        elif ca:
            context.load_verify_locations(cadata=ca.decode("ascii", "ignore"))
        else:
            context.load_default_certs()
        if certificate:
            use_pem(context, b"\n".join((certificate, key)).decode("ascii", "ignore"))
    except ssl.SSLError as error:
        raise DiscoveryError(f"invalid certificate or key: {error}") from None
    return context
