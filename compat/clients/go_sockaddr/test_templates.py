"""Address templates give what the real go-sockaddr gives, on generated hosts."""

import json
import shutil
import subprocess
import sys

import pytest

from compat import downloads
from tests.support.paths import ROOT
from tests.support.soak import scaled


@pytest.fixture(scope="module")
def program() -> str:
    has_tools = shutil.which("ip") and shutil.which("unshare")
    if not has_tools or subprocess.run(["unshare", "--net", "true"], capture_output=True, check=False).returncode:
        pytest.skip("it needs network namespaces")
    return str(downloads.go_sockaddr())


@pytest.mark.parametrize(
    "seed",
    [pytest.param(seed, marks=pytest.mark.slow if seed < 3 else pytest.mark.soak) for seed in range(3 + scaled(57))],
)
def test_generated_address_templates_give_the_same_results_as_go_sockaddr(program: str, seed: int) -> None:
    command = [
        "unshare",
        "--net",
        sys.executable,
        "-m",
        "compat.clients.go_sockaddr.compare",
        program,
        str(seed),
        "250",
    ]
    found = json.loads(subprocess.check_output(command, cwd=ROOT))
    results = found["results"]
    assert [each for each in results if each[1] != each[2]] == [], found["host"]
    assert sum(bool(theirs) for _, theirs, _ in results) > len(results) / 4
