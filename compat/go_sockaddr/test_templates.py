"""Address templates give what the real go-sockaddr gives, on generated hosts."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from compat.fetching import QUICK_BUILD, cache_folder, fetch, go

HERE = Path(__file__).parent


@pytest.fixture(scope="module")
def program() -> str:
    has_tools = shutil.which("ip") and shutil.which("unshare")
    if not has_tools or subprocess.run(["unshare", "--net", "true"], capture_output=True, check=False).returncode:
        pytest.skip("it needs network namespaces")
    folder = cache_folder("go-sockaddr", HERE / "go.sum", HERE / "main.go")
    fetch(folder, [go(), "build", "-C", str(HERE), *QUICK_BUILD, "-o", str(folder / "evaluate"), "."])
    return str(folder / "evaluate")


@pytest.mark.parametrize(
    "seed", [pytest.param(seed, marks=pytest.mark.slow if seed < 3 else pytest.mark.soak) for seed in range(60)]
)
def test_generated_templates_agree(program: str, seed: int) -> None:
    command = ["unshare", "--net", sys.executable, "-m", "compat.go_sockaddr.compare", program, str(seed), "250"]
    found = json.loads(subprocess.check_output(command, cwd=HERE.parents[1]))
    results = found["results"]
    assert [each for each in results if each[1] != each[2]] == [], found["host"]
    assert sum(bool(theirs) for _, theirs, _ in results) > len(results) / 4
