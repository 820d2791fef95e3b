"""``provider=k8s`` finds pods at a real API server, with the kinds of credentials that kubeconfig files have."""

import base64
import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from compat.platforms.kubernetes.api_server import ADMIN_TOKEN, PORT, ApiServer
from compat.real_consul.auto_join import both_agents
from compat.real_consul.conftest import consul
from pyconsul.agent.auto_join import k8s, kubeconfig
from pyconsul.agent.auto_join.errors import DiscoveryError
from tests.support.clouds import cloud

__all__ = ["cloud", "consul"]

pytestmark = pytest.mark.slow
yaml = pytest.importorskip("yaml")

NAMESPACE = "auto-join"
PODS = f"/api/v1/namespaces/{NAMESPACE}/pods"
PLUGIN = """#!/bin/sh
case $KUBERNETES_EXEC_INFO in *ExecCredential*) cat "$FOLDER/$1";; esac
"""


@pytest.fixture(scope="module")
def net(kubernetes: ApiServer) -> str:
    """The first three numbers of the pods' addresses. The account ``agent`` and the user ``client`` may list them."""
    prefix = kubernetes.host.rpartition(".")[0]
    kubernetes.create("/api/v1/namespaces", {"metadata": {"name": NAMESPACE}})
    kubernetes.create(f"/api/v1/namespaces/{NAMESPACE}/serviceaccounts", {"metadata": {"name": "agent"}})
    rbac, named = f"/apis/rbac.authorization.k8s.io/v1/namespaces/{NAMESPACE}", {"metadata": {"name": "pods"}}
    kubernetes.create(
        f"{rbac}/roles", named | {"rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["list"]}]}
    )
    subjects = [{"kind": "ServiceAccount", "name": "agent"}, {"kind": "User", "name": "client"}]
    kubernetes.create(
        f"{rbac}/rolebindings", named | {"roleRef": {"kind": "Role", "name": "pods"}, "subjects": subjects}
    )
    pods = [
        ("consul", "Running", "True", ""), ("consul", "Running", None, "9301"), ("consul", "Running", "True", "serf"),
        ("consul", "Running", "False", ""), ("consul", "Pending", None, ""), ("consul", "Running", "True", "none"),
        ("web", "Running", "True", ""),
    ]  # fmt: skip
    for number, (app, phase, ready, port) in enumerate(pods, 11):
        metadata = {"name": f"p{number}", "labels": {"app": app}, "annotations": {k8s.PORT_ANNOTATION: port}}
        container = {"name": "a", "image": "a", "ports": [{"name": "serf", "containerPort": 7301, "hostPort": 6301}]}
        kubernetes.create(PODS, {"metadata": metadata, "spec": {"containers": [container]}})
        status = {"phase": phase, "podIP": f"{prefix}.{number}", "hostIP": f"{prefix}.1{number}"}
        conditions = [{"type": "Ready", "status": ready}] if ready else []
        kubernetes.set_status(f"{PODS}/p{number}", status | {"conditions": conditions})
    return prefix


@pytest.fixture
def files(kubernetes: ApiServer, net: str, tmp_path: Path) -> dict[str, str]:
    """Paths of kubeconfig files, by their kind of credentials."""
    for name in ("ca.pem", "client.pem", "client-key.pem"):
        shutil.copy(kubernetes.folder / name, tmp_path)
    token = kubernetes.token_of(NAMESPACE, "agent")
    (tmp_path / "token").write_text(f"{token}\n")
    (tmp_path / "plugin").write_text(PLUGIN)
    (tmp_path / "plugin").chmod(0o755)

    def text(name: str) -> str:
        return (tmp_path / name).read_text()

    def data(name: str) -> str:
        return base64.b64encode(text(name).encode()).decode()

    def plugin(name: str, **status: str) -> dict[str, Any]:
        version = {"apiVersion": "client.authentication.k8s.io/v1beta1"}
        (tmp_path / name).write_text(json.dumps(version | {"kind": "ExecCredential", "status": status}))
        env = [{"name": "FOLDER", "value": str(tmp_path)}]
        return {"exec": version | {"command": "./plugin", "args": [name], "env": env, "provideClusterInfo": True}}

    embedded, by_path = {"certificate-authority-data": data("ca.pem")}, {"certificate-authority": "ca.pem"}
    certificate, key = "client.pem", "client-key.pem"
    kinds = {
        "embedded": (embedded, {"client-certificate-data": data(certificate), "client-key-data": data(key)}),
        "paths": (by_path, {"client-certificate": certificate, "client-key": key}),
        "token.json": ({"insecure-skip-tls-verify": True}, {"token": ADMIN_TOKEN}),
        "token-file": (by_path | {"tls-server-name": kubernetes.host}, {"tokenFile": "token"}),
        "plugin-token": (embedded, plugin("a", token=token)),
        "plugin-key": (embedded, plugin("b", clientCertificateData=text(certificate), clientKeyData=text(key))),
    }  # fmt: skip
    for name, (cluster, user) in kinds.items():
        config = {
            "apiVersion": "v1", "kind": "Config", "current-context": "c", "users": [{"name": "u", "user": user}],
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u", "namespace": "ignored"}}],
            "clusters": [{"name": "c", "cluster": {"server": kubernetes.url, **cluster}}],
        }  # fmt: skip
        (tmp_path / name).write_text(json.dumps(config) if name.endswith(".json") else yaml.safe_dump(config))
    return {name: str(tmp_path / name) for name in kinds}


def find(path: str = "", **pairs: str) -> list[str]:
    return k8s.addresses({"kubeconfig": path, "namespace": NAMESPACE, "label_selector": "app=consul", **pairs})


def test_pod_discovery_finds_pods_across_result_pages_with_each_kind_of_kubeconfig_credentials(
    files: dict[str, str], net: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(k8s, "PAGE_PODS", 2)
    for path in files.values():
        assert find(path) == [f"{net}.11", f"{net}.12:9301", f"{net}.13:7301"], path


def test_auto_join_uses_the_in_cluster_configuration(
    kubernetes: ApiServer, files: dict[str, str], net: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    shutil.copy(tmp_path / "ca.pem", tmp_path / "ca.crt")
    monkeypatch.setattr(kubeconfig, "SERVICE_ACCOUNT", tmp_path)
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", kubernetes.host)
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(PORT))
    assert find(label_selector="app=web") == [f"{net}.17"]
    with pytest.raises(DiscoveryError, match=r"status 403: pods is forbidden: .* cannot list"):
        find(namespace="default")


@pytest.mark.parametrize(
    ("old", "new", "error"),
    [
        ("tls-server-name: ", "tls-server-name: a", "Hostname mismatch"),
        ("certificate-authority: ca.pem", "a: b", "certificate verify failed"),
    ],
)
def test_pod_discovery_rejects_an_api_server_with_a_wrong_hostname_or_untrusted_ca(
    files: dict[str, str], old: str, new: str, error: str
) -> None:
    path = Path(files["token-file"])
    path.write_text(path.read_text().replace(old, new))
    with pytest.raises(DiscoveryError, match=error):
        find(str(path))


def test_auto_join_discovers_the_same_pods_as_consul(consul: str, files: dict[str, str], tmp_path: Path) -> None:
    entries = [
        f"provider=k8s namespace={NAMESPACE} kubeconfig={files[kind]} {more}"
        for kind, more in (
            ("embedded", ""),
            ("paths", 'label_selector = "app in (consul, db)" host_network=T'),
            ("embedded", 'field_selector="metadata.name=p12"'),
        )
    ]
    theirs, ours = both_agents(consul, tmp_path, entries)
    assert ours == theirs and all(each.startswith("servers=") for each in ours)
