"""When a server warns that it runs out of room."""

from typing import Any

import pytest
from msgspec.structs import replace

from pyconsul.model.capacity import Capacity
from pyconsul.server.capacity.capacity_warnings import warnings_of

MIB = 1 << 20
ROOMY = Capacity(40 * MIB, 0, 100 * MIB, 50 * MIB, "", "", "")


@pytest.mark.parametrize(
    ("changes", "at_leader", "at_follower"),
    [
        ({}, "", ""),
        ({"free_bytes": None}, "", ""),
        ({"free_bytes": 99 * MIB}, "disk", "disk"),
        ({"free_bytes": 0, "state_bytes": MIB}, "", ""),
        ({"free_bytes": 0, "state_bytes": int(1.9 * MIB)}, "disk", "disk"),
        ({"quota_bytes": 51 * MIB}, "", ""),
        ({"quota_bytes": 49 * MIB}, "quota", ""),
        ({"quota_bytes": 40 * MIB, "refusal": "no room"}, "refusal quota", ""),
        ({"snapshot_error": "no space"}, "snapshot", "snapshot"),
        ({"free_bytes": None, "measurement_error": "no such file"}, "data-dir", "data-dir"),
    ],
)
def test_leader_and_follower_warn_of_disk_and_quota_only_when_room_is_short(
    changes: dict[str, Any], at_leader: str, at_follower: str
) -> None:
    found = [" ".join(warnings_of(replace(ROOMY, **changes), is_leader, 0, 0)) for is_leader in (True, False)]
    assert found == [at_leader, at_follower]


def test_the_disk_warning_names_the_copy_from_before_a_recovery() -> None:
    short = replace(ROOMY, free_bytes=60 * MIB, left_out_copies="a copy is kept")
    assert warnings_of(short, False, 0, 0)["disk"].endswith("for the next snapshot; a copy is kept")


def test_a_server_warns_above_four_fifths_of_a_known_memory_limit() -> None:
    assert not warnings_of(ROOMY, False, 79 * MIB, 100 * MIB) and not warnings_of(ROOMY, False, 79 * MIB, 0)
    assert warnings_of(ROOMY, False, 81 * MIB, 100 * MIB) == {"memory": "it uses 81.0 MiB of its 100.0 MiB of memory"}
