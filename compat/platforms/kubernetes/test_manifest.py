"""``packaging/kubernetes.yaml``: an API server accepts it, and it runs on a real node."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from compat.platforms.docker_engine.conftest import image
from compat.platforms.kubernetes.api_server import ApiServer
from compat.platforms.kubernetes.node import Node, one_node
from tests.kit.processes import wait_for, wait_for_log
from tests.support.paths import ROOT

yaml = pytest.importorskip("yaml", reason="PyYAML is not installed (extra compat-test)")

__all__ = ["image"]

MANIFEST = ROOT / "packaging/kubernetes.yaml"
RESTRICTED = {"pod-security.kubernetes.io/enforce": "restricted"}
ROLLOUT_S = 280


@pytest.mark.slow
def test_the_manifest_is_valid_and_its_pods_are_restricted(kubernetes: ApiServer) -> None:
    kubernetes.create("/api/v1/namespaces", {"metadata": {"name": "manifest", "labels": RESTRICTED}})
    for each in yaml.safe_load_all(MANIFEST.read_text()):
        api = "api" if each["apiVersion"] == "v1" else "apis"
        path = f"/{api}/{each['apiVersion']}/namespaces/manifest/{each['kind'].lower()}s"
        made = kubernetes.create(f"{path}?fieldValidation=Strict", each)
    pod = made["spec"]["template"]
    pod["metadata"]["name"] = "pyconsul-0"
    pod["spec"]["volumes"].append({"name": "data", "persistentVolumeClaim": {"claimName": "data-pyconsul-0"}})
    kubernetes.create("/api/v1/namespaces/manifest/pods?fieldValidation=Strict", pod)


@pytest.fixture
def node(tmp_path: Path, image: Path) -> Iterator[Node]:
    with one_node(tmp_path, image) as made:
        yield made


def pods(node: Node) -> dict[str, Any]:
    return {each["metadata"]["name"]: each for each in node.get("pods")["items"]}


def addresses(node: Node) -> set[str]:
    return {each["status"]["podIP"] for each in pods(node).values()}


def wait_until_ready(node: Node, count: int) -> None:
    condition = f"--for=jsonpath={{.status.availableReplicas}}={count}"
    node.run("kubectl", "wait", "statefulset/pyconsul", condition, f"--timeout={ROLLOUT_S}s")


def evict(node: Node, pod: str) -> str:
    """Why it is refused; empty if it is not."""
    eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
    path = f"/api/v1/namespaces/default/pods/{pod}/eviction"
    return node.attempt("kubectl", "create", f"--raw={path}", "--filename=-", stdin=eviction).stderr


@pytest.mark.soak
@pytest.mark.timeout(1800)
def test_the_manifest_runs_on_a_real_node(node: Node) -> None:
    node.run("kubectl", "label", "namespace", "default", *map("=".join, RESTRICTED.items()))
    node.run("kubectl", "apply", f"--filename={MANIFEST}")
    wait_until_ready(node, 3)
    service = node.get("service", "pyconsul")["spec"]["clusterIP"]
    curl = ("curl", "--silent", "--show-error", "--fail", "--max-time", "20")
    keys_url = f"http://{service}:8500/v1/kv"
    wait_for("the Service leads to a server", lambda: node.attempt(*curl, "-XPUT", f"{keys_url}/first").stdout)
    found = node.run("busybox", "nslookup", "-type=a", "consul.service.consul", service)
    assert all(address in found for address in addresses(node))

    stored, failed, updated = {"first"}, [], threading.Event()

    def keep_writing() -> None:
        while not updated.wait(0.2):
            key = f"key{len(stored) + len(failed)}"
            done = node.attempt(*curl, "-XPUT", f"{keys_url}/{key}")
            if done.stdout == "true":
                stored.add(key)
            else:
                failed.append(done.stderr)

    before = addresses(node)
    with ThreadPoolExecutor() as threads:
        writing = threads.submit(keep_writing)
        try:
            node.run("kubectl", "rollout", "restart", "statefulset/pyconsul")
            node.run("kubectl", "rollout", "status", "statefulset/pyconsul")
        finally:
            updated.set()
        writing.result()
    print(f"rolling update: {len(stored)} writes succeeded, {len(failed)} failed", *failed)
    assert len(failed) <= 3, "only a write that is on its way when a leader stops may fail"
    assert before.isdisjoint(addresses(node))
    wait_for_log(lambda: node.run("kubectl", "logs", "pyconsul-2"), "pyconsul-0 has moved")

    wait_for("the budget allows an eviction", lambda: not evict(node, "pyconsul-1"))
    assert "disruption budget" in evict(node, "pyconsul-2")
    wait_until_ready(node, 2)
    wait_until_ready(node, 3)

    node.run("kubectl", "scale", "statefulset/pyconsul", "--replicas=1")
    wait_until_ready(node, 0)
    (container,) = pods(node)["pyconsul-0"]["spec"]["containers"]
    probe = f"http://{pods(node)['pyconsul-0']['status']['podIP']}:8500{container['livenessProbe']['httpGet']['path']}"
    assert node.run(*curl, probe) == '""', "the liveness probe passes without a quorum"

    before = addresses(node)
    node.run("kubectl", "delete", "pods", "--all")
    node.run("kubectl", "scale", "statefulset/pyconsul", "--replicas=3")
    wait_until_ready(node, 3)
    assert before.isdisjoint(addresses(node))
    keys = wait_for("the Service leads to a server", lambda: node.attempt(*curl, f"{keys_url}/?keys").stdout)
    assert set(json.loads(keys)) >= stored
    assert [each["status"]["containerStatuses"][0]["restartCount"] for each in pods(node).values()] == [0, 0, 0]
