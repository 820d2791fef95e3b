"""Testcontainers' own Consul module for Go, with pyconsul's image. The Go tests are in ``testcontainers/``."""

import pytest

from compat import downloads
from compat.platforms.docker_engine.engine import Engine

pytestmark = pytest.mark.slow


@pytest.mark.timeout(900)
def test_the_go_module_of_testcontainers_runs_the_image(engine: Engine) -> None:
    # Ryuk, which removes leftover containers, is an image from a registry.
    settings = "IMAGE=pyconsul", "TESTCONTAINERS_RYUK_DISABLED=true", "DOCKER_HOST=unix:///run/docker.sock"
    done = engine.run("env", *settings, str(downloads.testcontainers_tests()), "-test.v")
    print(done.stderr + done.stdout)
    assert done.returncode == 0 and done.stdout.count("--- PASS") == 2
