"""Testcontainers' own Consul module for Go, with pyconsul's image. The Go tests are in ``testcontainers/``."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from compat import fetching
from compat.docker_engine.engine import Engine

pytestmark = pytest.mark.slow

MODULE = Path(__file__).with_name("testcontainers")
UNOPTIMIZED = [f"-gcflags={host}/...=-N -l" for host in ("github.com", "go.opentelemetry.io", "golang.org")]
"""It builds faster. The standard library is left as other builds have cached it."""


@pytest.mark.timeout(900)
def test_the_go_module_of_testcontainers_runs_the_image(engine: Engine) -> None:
    folder = fetching.cache_folder("testcontainers", *sorted(MODULE.iterdir()))
    build = [fetching.go(), "-C", str(MODULE), "test", "-c", "-vet=off", "-ldflags=-s -w", *UNOPTIMIZED]
    fetching.fetch(folder, [fetching.go(), "-C", str(MODULE), "mod", "download"])
    if not (folder / "test").exists():
        subprocess.run([*build, "-o", str(folder / "test")], check=True)
    # Ryuk, which removes leftover containers, is an image from a registry.
    settings = "IMAGE=pyconsul", "TESTCONTAINERS_RYUK_DISABLED=true", "DOCKER_HOST=unix:///run/docker.sock"
    done = engine.run("env", *settings, str(folder / "test"), "-test.v")
    print(done.stderr + done.stdout)
    assert done.returncode == 0 and done.stdout.count("--- PASS") == 2
