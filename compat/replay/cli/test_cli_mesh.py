"""Recordings of ``config``, ``connect`` and ``intention``, played in their order against the HTTP API in memory."""

import re
from collections import Counter
from pathlib import Path

import msgspec
import pytest

from compat.replay.cli.exceptions import MESH_EXCEPTIONS
from compat.replay.cli.files import write_files
from compat.replay.cli.recordings import Recording, difference, load
from compat.replay.cli.runner import run_line
from compat.replay.cli.server import Direct
from pyconsul.testing.local_thread import running_in_thread

GROUPS = ("config", "connect", "intention")
RECORDED_ADDRESS = "127.0.0.47:8500"
RECORDED_ID = "aaaaaaaa-0004-4000-8000-000000000004"
"""Of the intention whose source is ``*``."""
CREATED = re.compile(r"(?<=Created At:).*")


def played() -> list[Recording]:
    return [
        recording
        for recording in load()
        if recording.group in GROUPS and recording.env.get("CONSUL_HTTP_ADDR") == RECORDED_ADDRESS
    ]


def test_config_connect_and_intention_commands_match_consuls_recorded_output(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    write_files(tmp_path)
    counts: Counter[str] = Counter()
    wrong = []
    with running_in_thread() as server:
        direct = Direct(server.address)
        for recording in played():
            argv = [direct.intention_id("*") if word == RECORDED_ID else word for word in recording.argv]
            code, stdout, stderr = run_line(argv, recording.stdin, {"CONSUL_HTTP_ADDR": server.address})
            expected = msgspec.structs.replace(recording, stdout=CREATED.sub("", recording.stdout))
            found = difference(expected, code, CREATED.sub("", stdout), stderr)
            if not found:
                counts["hold"] += 1
            elif recording.title in MESH_EXCEPTIONS:
                counts["excepted"] += 1
            else:
                wrong.append(f"{recording.title}: {recording.argv}: {found}")
        direct.close()
    print(f"\ncommand line recordings of a mesh: {dict(counts)}, {len(wrong)} wrong")
    assert not wrong, "\n".join(wrong)
