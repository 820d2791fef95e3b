"""``packaging/kubernetes.yaml``: an API server accepts it, it runs on a real node, and its page's steps work."""

import json
import re
import threading
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from compat.platforms.docker_engine.conftest import image
from compat.platforms.kubernetes.api_server import ApiServer
from compat.platforms.kubernetes.node import Node, one_node
from tests.kit.processes import wait_for, wait_for_log
from tests.support.paths import ROOT
from tests.support.procedure import Procedure

yaml = pytest.importorskip("yaml", reason="PyYAML is not installed (extra compat-test)")

__all__ = ["image"]

MANIFEST = ROOT / "packaging/kubernetes.yaml"
RESTRICTED = {"pod-security.kubernetes.io/enforce": "restricted"}
ROLLOUT_S = 280
PAGE = "use-with/kubernetes.md"
CURL = ("curl", "--silent", "--show-error", "--fail-with-body", "--max-time", "20")
WITHOUT_QUOTA = re.sub(r".*limits \{ quota_bytes.*\n", "", MANIFEST.read_text())


@pytest.mark.slow
def test_api_server_accepts_the_manifest_under_the_restricted_pod_security_standard(kubernetes: ApiServer) -> None:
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
    """Waits until this many servers are available. A failure shows the pods, the events and the servers' logs."""
    condition = f"--for=jsonpath={{.status.availableReplicas}}={count}"
    done = node.attempt("kubectl", "wait", "statefulset/pyconsul", condition, f"--timeout={ROLLOUT_S}s")
    if done.returncode != 0:
        commands = [("get", "nodes,pods,events"), *(("logs", "--tail=40", name) for name in pods(node))]
        shown = [node.attempt("kubectl", *command) for command in commands]
        pytest.fail("\n".join(each.stdout + each.stderr for each in (done, *shown)))


def evict(node: Node, pod: str) -> str:
    """Why it is refused; empty if it is not."""
    eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
    path = f"/api/v1/namespaces/default/pods/{pod}/eviction"
    return node.attempt("kubectl", "create", f"--raw={path}", "--filename=-", stdin=eviction).stderr


def keys_url(node: Node) -> str:
    return f"http://{node.get('service', 'pyconsul')['spec']['clusterIP']}:8500/v1/kv"


def stored_keys(node: Node) -> set[str]:
    url = keys_url(node)
    wait_for("the Service leads to a server", lambda: node.run(*CURL, "-XPUT", f"{url}/first"))
    return set(json.loads(wait_for("the keys are listed", lambda: node.run(*CURL, f"{url}/?keys"))))


@dataclass
class Writes:
    stored: set[str] = field(default_factory=set)
    failed: list[str] = field(default_factory=list)


@contextmanager
def writing(node: Node) -> Iterator[Writes]:
    """Writes through the Service during the block. No acknowledged write may be lost."""
    writes, ended, url = Writes(), threading.Event(), keys_url(node)
    stored_keys(node)

    def keep_writing() -> None:
        while not ended.wait(0.2):
            key = uuid.uuid4().hex
            done = node.attempt(*CURL, "-XPUT", f"{url}/{key}")
            if done.stdout == "true":
                writes.stored.add(key)
            else:
                writes.failed.append(done.stdout + done.stderr)

    with ThreadPoolExecutor() as threads:
        writer = threads.submit(keep_writing)
        try:
            yield writes
        finally:
            ended.set()
        writer.result()
    print(f"{len(writes.stored)} writes succeeded, {len(writes.failed)} failed", *set(writes.failed))
    assert stored_keys(node) >= writes.stored


@pytest.mark.soak
@pytest.mark.timeout(1800)
def test_cluster_from_the_manifest_keeps_its_data_through_rollout_eviction_and_pod_deletion(node: Node) -> None:
    node.run("kubectl", "label", "namespace", "default", *map("=".join, RESTRICTED.items()))
    node.run("kubectl", "apply", f"--filename={MANIFEST}")
    wait_until_ready(node, 3)
    service = node.get("service", "pyconsul")["spec"]["clusterIP"]
    stored_keys(node)
    found = node.run("busybox", "nslookup", "-type=a", "consul.service.consul", service)
    assert all(address in found for address in addresses(node))

    before = addresses(node)
    with writing(node) as writes:
        node.run("kubectl", "rollout", "restart", "statefulset/pyconsul")
        node.run("kubectl", "rollout", "status", "statefulset/pyconsul")
    assert len(writes.failed) <= 3, "only a write that is on its way when a leader stops may fail"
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
    assert node.run(*CURL, probe) == '""', "the liveness probe passes without a quorum"

    before = addresses(node)
    node.run("kubectl", "delete", "pods", "--all")
    node.run("kubectl", "scale", "statefulset/pyconsul", "--replicas=3")
    wait_until_ready(node, 3)
    assert before.isdisjoint(addresses(node))
    assert stored_keys(node) >= writes.stored
    assert [each["status"]["containerStatuses"][0]["restartCount"] for each in pods(node).values()] == [0, 0, 0]


class Operator:
    """Follows the page, with a copy of the manifest."""

    def __init__(self, node: Node, folder: Path) -> None:
        self.node, self.file = node, folder / "disk/kubernetes.yaml"
        self.file.write_text(MANIFEST.read_text())
        self.placeholders: dict[str, object] = {"packaging/kubernetes.yaml": "/var/lib/kubernetes.yaml"}

    def page(self, heading: str) -> Procedure:
        return Procedure(PAGE, heading, self.file.parent, self.placeholders)

    def run(self, page: Procedure, words: str) -> str:
        return self.node.run("sh", "-ec", page.command(words))

    def edit(self, pattern: str, new: str) -> None:
        text, count = re.subn(pattern, new, self.file.read_text())
        assert count
        self.file.write_text(text)

    def apply(self) -> None:
        self.run(self.page("Updates and restarts"), "apply")

    def update(self) -> None:
        with self.page("Updates and restarts") as page, writing(self.node) as writes:
            self.run(page, "metrics")
            self.run(page, "apply")
            self.run(page, "restart")
            self.run(page, "rollout status")
        assert len(writes.failed) <= 3

    def scale(self, count: int) -> None:
        self.placeholders["N"] = count
        with self.page("Change the number of servers") as page, writing(self.node) as writes:
            self.run(page, "set-config")
            self.run(page, "scale")

            def all_vote() -> bool:
                peers = self.run(page, "list-peers").splitlines()[1:]
                return len(peers) == count and all(" true " in each for each in peers)

            wait_for(f"{count} servers vote", all_vote, ROLLOUT_S)
        assert len(writes.failed) <= 3
        self.edit(r"(replicas:|bootstrap_expect =|min_quorum =) \d", rf"\1 {count}")
        self.update()

    def replace_volumes(self) -> None:
        self.edit("storage: 10Gi", "storage: 20Gi")
        with self.page("New volumes") as page, writing(self.node) as writes:
            for words in ("orphan", "apply", "rollout status"):
                self.run(page, words)
            for page.placeholders["POD"] in pods(self.node):
                wait_for("one may fail", lambda: re.search("Tolerance: +1", self.run(page, "autopilot")), ROLLOUT_S)
                self.run(page, "delete pvc")
                self.run(page, "rollout status")
        assert len(writes.failed) <= 3
        for pod in pods(self.node):
            assert self.node.get("pvc", f"data-{pod}")["status"]["capacity"]["storage"] == "20Gi"

    def is_encrypted(self) -> bool:
        infos = [self.node.run("kubectl", "exec", pod, "--", "pyconsul", "info") for pod in pods(self.node)]
        return all("encrypted = true" in each for each in infos)


@pytest.mark.soak
@pytest.mark.timeout(3600)
def test_documented_steps_scale_a_cluster_replace_volumes_and_update_it_without_quorum(
    node: Node, tmp_path: Path
) -> None:
    operator = Operator(node, tmp_path)
    with operator.page("Start a new cluster") as page:
        for words in ("create secret", "apply", "rollout status"):
            operator.run(page, words)
        page.leave_out("port-forward", because="it does not end")
    assert operator.is_encrypted()
    operator.scale(5)
    operator.scale(3)
    operator.replace_volumes()

    keys = stored_keys(node)
    operator.edit(r"memory: \w+", "memory: 24Mi")
    operator.apply()
    node.run("kubectl", "delete", "pods", "--all")
    wait_for("all are killed", lambda: node.run("kubectl", "get", "pods").count("CrashLoopBackOff") == 3, ROLLOUT_S)
    operator.edit("memory: 24Mi", "memory: 1Gi")
    with operator.page("An update without a quorum") as page:
        for words in ("apply", "delete pods", "rollout status"):
            operator.run(page, words)
    assert stored_keys(node) >= keys


@pytest.mark.soak
@pytest.mark.timeout(3600)
def test_rolling_updates_enable_a_storage_quota_and_gossip_encryption(node: Node, tmp_path: Path) -> None:
    operator = Operator(node, tmp_path)
    node.run("kubectl", "apply", "--filename=-", stdin=WITHOUT_QUOTA)
    wait_until_ready(node, 3)
    stored_keys(node)
    url = keys_url(node)

    def leak(first: int, count: int) -> list[str]:
        """Keys of half a MiB each. Returns the responses."""
        put = (*CURL, "-XPUT", "--data-binary", "@-")
        return [node.attempt(*put, f"{url}/leak/{first + n}", stdin="x" * (1 << 19)).stdout for n in range(count)]

    assert leak(0, 20) == ["true"] * 20
    page = operator.page("Updates and restarts")
    wait_for("the metrics show 10 MiB", lambda: 10 < float(operator.run(page, "metrics")) < 11)
    operator.update()

    key = node.run("openssl", "rand", "-base64", "32")
    for outgoing, incoming in (("false", "false"), ("true", "false"), ("true", "true")):
        text = f'encrypt = "{key}" encrypt_verify_outgoing = {outgoing} encrypt_verify_incoming = {incoming}'
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "pyconsul"}, "stringData": {"a.hcl": text}}
        node.run("kubectl", "apply", "--filename=-", stdin=json.dumps(secret))
        operator.update()
    assert operator.is_encrypted()

    assert "quota_bytes" in leak(20, 120)[-1]
    assert [each["status"]["containerStatuses"][0]["restartCount"] for each in pods(node).values()] == [0, 0, 0]
