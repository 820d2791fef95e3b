"""The memory limit, from the files of cgroups."""

import mmap
import os
from pathlib import Path

import pytest

from pyconsul.system.memory import memory_limit

HOST = os.sysconf("SC_PHYS_PAGES") * mmap.PAGESIZE
V1 = "memory.limit_in_bytes"


@pytest.mark.parametrize(
    ("groups", "files", "expected"),
    [
        pytest.param("0::/a/b", {"a/b/memory.max": 5, "a/memory.max": "max"}, 5, id="v2"),
        pytest.param("0::/a/b", {"a/b/memory.max": 9, "a/memory.max": 5}, 5, id="v2, of the parent"),
        pytest.param("0::/", {"memory.max": 5}, 5, id="v2, in a container"),
        pytest.param("0::/a", {"a/memory.max": "max"}, HOST, id="v2, without a limit"),
        pytest.param("4:memory:/a:b\n1:cpu:/c\n0::/", {f"memory/a:b/{V1}": 5, f"memory/c/{V1}": 1}, 5, id="v1"),
        pytest.param("4:memory:/docker/1f", {f"memory/{V1}": 5}, 5, id="v1, in a container"),
        pytest.param("4:memory:/", {f"memory/{V1}": 2**63 - 4096}, HOST, id="v1, without a limit"),
        pytest.param("0::/a", {}, HOST, id="not mounted"),
    ],
)
def test_memory_limit_is_the_smallest_of_the_cgroup_limits_and_host_memory(
    tmp_path: Path, groups: str, files: dict[str, object], expected: int
) -> None:
    contents = {"proc/self/cgroup": groups, **{f"sys/fs/cgroup/{name}": value for name, value in files.items()}}
    for name, value in contents.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{value}\n")
    assert memory_limit(tmp_path) == expected
