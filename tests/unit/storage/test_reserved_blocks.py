"""Who may use the blocks that ext4 reserves."""

import os
from pathlib import Path

import pytest

from pyconsul.storage.reserved_blocks import withheld_bytes

pytestmark = pytest.mark.linux

HOST, NAMESPACE = "         0          0 4294967295\n", "         0     100000      65536\n"
ALL, DOCKERS = "000001ffffffffff", "00000000a80425fb"


@pytest.mark.parametrize(
    ("user", "uid_map", "capabilities", "options", "may_use"),
    [
        pytest.param(0, HOST, ALL, "resuid=0 resgid=0", True, id="root"),
        pytest.param(0, HOST, DOCKERS, "resuid=0 resgid=0", True, id="root-in-a-container"),
        pytest.param(0, NAMESPACE, ALL, "resuid=0 resgid=0", False, id="root-in-a-user-namespace"),
        pytest.param(0, HOST, DOCKERS, "resuid=7 resgid=0", False, id="reserved-for-another-user"),
        pytest.param(0, HOST, ALL, "resuid=7 resgid=0", True, id="capability"),
        pytest.param(7, HOST, "0", "resuid=0 resgid=0", False, id="user-in-the-group-of-root"),
        pytest.param(7, HOST, "0", "resuid=7 resgid=0", True, id="named-user"),
        pytest.param(7, HOST, "0", "resuid=0 resgid=9", True, id="named-group"),
    ],
)
def test_reserved_blocks_are_usable_only_on_ext4_and_by_privileged_users(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, user: int, uid_map: str, capabilities: str, options: str,
    may_use: bool,
) -> None:  # fmt: skip
    for name, value in (("geteuid", user), ("getegid", 0), ("getgroups", [9])):
        monkeypatch.setattr(os, name, lambda value=value: value)
    for name, text in {
        "sys/fs/ext4/sda1/reserved_clusters": "4096\n",
        "proc/fs/ext4/sda1/options": options.replace(" ", "\n"),
        "proc/self/uid_map": uid_map,
        "proc/self/status": f"Name:\tpyconsul\nCapEff:\t{capabilities}\n",
    }.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    device = tmp_path.stat().st_dev
    link = tmp_path / f"sys/dev/block/{os.major(device)}:{os.minor(device)}"
    link.parent.mkdir(parents=True)
    link.symlink_to("../../block/sda/sda1")
    assert bool(withheld_bytes(tmp_path, tmp_path)) == may_use
    (tmp_path / "sys/fs/ext4/sda1/reserved_clusters").unlink()
    assert withheld_bytes(tmp_path / "proc", tmp_path) is None
