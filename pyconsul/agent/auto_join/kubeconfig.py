"""How to reach the API server of Kubernetes: by a kubeconfig file, or by the service account of this pod."""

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
from pyconsul.agent.auto_join.http import HOST_TLS
from pyconsul.codec.host_port import join_host_port
from pyconsul.codec.join_entry import is_file_content
from pyconsul.errors import ConfigError
from pyconsul.net.outbound.tls import Tls
from pyconsul.system.pem import blocks, use_pem, verifying_context
from pyconsul.system.text_files import read_text

SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")


@dataclass(frozen=True)
class Access:
    url: str
    tls: Tls = HOST_TLS
    token: str = field(default="", repr=False)
    proxy: str | None = None


def find_access(kubeconfig: str | None) -> Access:
    """Returns the URL and credentials of the Kubernetes API, from a kubeconfig file or the pod's service account.

    As in Consul, the service account is used only if the file cannot be loaded, and ``KUBECONFIG`` is not read.
    """
    if is_file_content(kubeconfig or ""):
        raise DiscoveryError("kubeconfig must be the path of a file, not its content")
    path = Path(kubeconfig or os.path.expanduser("~/.kube/config")).absolute()  # noqa: PTH111 - never raises
    try:
        with reading("error loading kubeconfig"):
            cluster, user = _current(_parse(read_text(path)))
    except DiscoveryError as error:
        host, port = os.environ.get("KUBERNETES_SERVICE_HOST"), os.environ.get("KUBERNETES_SERVICE_PORT")
        if not host or not port:
            raise DiscoveryError(f"{error}; and this is no pod: KUBERNETES_SERVICE_HOST is not set") from None
        with reading(f"{error}; error loading in-cluster config"):
            cluster = {"server": f"https://{join_host_port(host, int(port))}", "certificate-authority": "ca.crt"}
            return _access(cluster, {"tokenFile": "token"}, SERVICE_ACCOUNT)
    with reading(f"error loading kubeconfig {path}"):
        return _access(cluster, user, path.parent)


def _parse(content: str) -> Any:
    if content.lstrip().startswith("{"):
        with suppress(ValueError):  # A YAML file can begin with a brace, too.
            return json.loads(content)
    try:
        import yaml
    except ModuleNotFoundError:
        raise missing_extra("PyYAML", "k8s") from None
    try:
        # Only the first non-empty YAML document counts, as in Go.
        return next((each for each in yaml.safe_load_all(content) if each is not None), None)
    except yaml.YAMLError as error:
        mark = getattr(error, "problem_mark", None)
        raise DiscoveryError(f"error loading kubeconfig: invalid YAML in line {mark.line + 1 if mark else 1}") from None


def _current(config: Any) -> tuple[Any, Any]:
    """Returns the cluster and the user of a kubeconfig's current context."""

    def named(kind: str, name: str) -> Any:
        for each in config.get(f"{kind}s") or ():
            if each["name"] == name:
                return each.get(kind) or {}
        if kind == "user":  # A missing user means anonymous access.
            return {}
        raise DiscoveryError(f'error loading kubeconfig: it has no {kind} "{name}"')

    context = named("context", config["current-context"])
    return named("cluster", context["cluster"]), named("user", context.get("user"))


def _access(cluster: Any, user: Any, folder: Path) -> Access:
    """Builds the connection settings from a kubeconfig's cluster and user. Relative paths start in ``folder``."""

    def content(section: Any, name: str) -> bytes:
        if section.get(f"{name}-data"):
            return base64.b64decode(section[f"{name}-data"])
        return bytes((folder / section[name]).read_bytes()) if section.get(name) else b""

    url, proxy = cluster["server"].rstrip("/"), cluster.get("proxy-url") or None
    if proxy and "://" not in proxy:
        proxy = f"http://{proxy}"
    if url.startswith("http://"):  # Credentials are never sent without TLS.
        return Access(url, proxy=proxy)
    for name in ("auth-provider", "username", "as"):
        if user.get(name):
            raise DiscoveryError(f'the user has "{name}", which is not supported: use a token, a certificate or exec')
    token = read_text(folder / user["tokenFile"]) if user.get("tokenFile") else user.get("token") or ""
    ca = content(cluster, "certificate-authority")
    certificate, key = content(user, "client-certificate"), content(user, "client-key")
    if user.get("exec") and not token and not certificate:
        status = _run_plugin(user["exec"], cluster, ca, folder)
        token = status.get("token") or ""
        certificate, key = (status.get(name, "").encode() for name in ("clientCertificateData", "clientKeyData"))
    tls = Tls.of(_tls_context(cluster, ca, certificate, key), cluster.get("tls-server-name") or "")
    return Access(url if "://" in url else f"https://{url}", tls, token.strip(), proxy)


def _run_plugin(plugin: Any, cluster: Any, ca: bytes, folder: Path) -> Any:
    """Runs a kubeconfig's credential plugin, and returns the ``status`` of the ExecCredential that it prints."""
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
    def pem(data: bytes) -> str:
        return "".join(block.text for block in blocks(data))

    try:
        if cluster.get("insecure-skip-tls-verify") is True:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        elif ca and not pem(ca):  # An unreadable CA must not cause a fallback to the host's CAs.
            raise ConfigError("the certificate-authority is not in PEM")
        else:
            context = verifying_context(pem(ca))
        if certificate:
            use_pem(context, pem(certificate) + pem(key))
    except (ssl.SSLError, ConfigError) as error:
        raise DiscoveryError(f"invalid certificate or key: {error}") from None
    return context
