"""The lock that keeps a second process out of a data directory."""

import subprocess
import sys
from pathlib import Path

import pytest

from pyconsul.errors import LockedError
from pyconsul.storage.raft_storage import RaftStorage

pytestmark = pytest.mark.storage

HOLDER = """
import sys
from pyconsul.storage.raft_storage import RaftStorage
storage = RaftStorage.open(sys.argv[1])
print("open", flush=True)
sys.stdin.read()
"""


def test_two_processes_cannot_share_a_directory(tmp_path: Path) -> None:
    path = tmp_path / "raft"
    holder = subprocess.Popen(
        [sys.executable, "-c", HOLDER, str(path)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    )
    assert holder.stdin is not None and holder.stdout is not None
    try:
        assert holder.stdout.readline() == "open\n"
        with pytest.raises(LockedError) as caught:
            RaftStorage.open(path)
        assert str(caught.value) == (
            f"{path} is in use by another pyconsul process (pid {holder.pid}): "
            "stop that one or choose another data directory"
        )
    finally:
        holder.kill()
        holder.communicate()
    RaftStorage.open(path).close()
