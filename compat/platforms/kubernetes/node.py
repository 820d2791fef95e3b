"""A real Kubernetes cluster of one node, in namespaces of its own. node.sh starts its programs."""

import hashlib
import io
import json
import os
import subprocess
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from compat import downloads
from compat.platforms.docker_engine import package
from compat.platforms.docker_engine.machine import Machine

COMMAND_S = 300.0


class Node:
    def __init__(self, machine: Machine, path: str) -> None:
        self._machine = machine
        self._environment = {"PATH": path, "HOME": "/run"}

    def attempt(self, *command: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [*self._machine.prefix, *command], env=self._environment, input=stdin, capture_output=True, text=True,
            timeout=COMMAND_S, check=False,
        )  # fmt: skip

    def run(self, *command: str, stdin: str = "") -> str:
        """What the command printed; it must succeed."""
        done = self.attempt(*command, stdin=stdin)
        assert done.returncode == 0, f"{' '.join(command)}: {done.stdout}{done.stderr}"
        return done.stdout.strip()

    def get(self, *what: str) -> Any:
        return json.loads(self.run("kubectl", "get", *what, "--output=json"))


@contextmanager
def one_node(folder: Path, image: Path) -> Iterator[Node]:
    """With ``image`` loaded. The programs' logs are in ``folder/disk/log``. Skips the test where it cannot run."""
    if reason := package.reason_against():
        pytest.skip(f"no Kubernetes node here: {reason}")
    programs = [str(each.parent) for each in (downloads.kube_apiserver(), downloads.kubectl(), downloads.etcd())]
    plugins = downloads.cni_plugins()
    _write_pause_image(folder / "pause.tar")
    cgroup = f"pyconsul-node-{os.getpid()}"
    machine = Machine("node", ("unshare", "--net"), folder / "disk")
    try:
        node = Node(machine, os.pathsep.join([*programs, package.SYSTEM_PATH]))
        script = Path(__file__).with_suffix(".sh")
        node.run("sh", str(script), str(plugins), cgroup, str(folder / "pause.tar"), str(image))
        yield node
    finally:
        machine.kill()
        root = Path("/sys/fs/cgroup")
        for top in {found.resolve() for found in [*root.glob(cgroup), *root.glob(f"*/{cgroup}")]}:
            for each, _, _ in os.walk(top, topdown=False):
                Path(each).rmdir()


def _write_pause_image(path: Path) -> None:
    """The image of the process that holds a pod's namespaces."""
    package.write_image(path)
    layer = path.read_bytes()
    config = {
        "architecture": "amd64",
        "os": "linux",
        "config": {"Entrypoint": ["/bin/sleep", "inf"]},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]},
    }
    manifest = [{"Config": "config.json", "RepoTags": ["pause:latest"], "Layers": ["layer.tar"]}]
    files = {
        "layer.tar": layer,
        "config.json": json.dumps(config).encode(),
        "manifest.json": json.dumps(manifest).encode(),
    }
    with tarfile.open(path, "w") as archive:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
