"""``pyconsul debug``, whose output has the arguments of scripts and the debug log."""

import os
import stat
import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.unit.cli.canned_agent import CannedAgent, Run


@pytest.fixture(autouse=True)
def usual_umask() -> Iterator[None]:
    before = os.umask(0o022)
    yield
    os.umask(before)


@pytest.mark.parametrize(("archive", "name", "mode"), [("true", "case.tar.gz", 0o600), ("false", "case", 0o700)])
def test_only_its_owner_can_read_a_debug_capture(
    run: Run, agent: CannedAgent, tmp_path: Path, archive: str, name: str, mode: int
) -> None:
    agent.says("GET /v1/agent/self", b'{"Config": {"Version": "1.16.1"}}')
    flags = ("-capture=agent", f"-archive={archive}", f"-output={tmp_path / 'case'}")
    assert run("debug", *flags, environ=agent.environ)[0] == 0
    assert [(file.name, stat.S_IMODE(file.stat().st_mode)) for file in tmp_path.iterdir()] == [(name, mode)]
    if archive == "true":
        with tarfile.open(tmp_path / name) as files:
            assert files.getnames() == ["case", "case/agent.json", "case/index.json"]
