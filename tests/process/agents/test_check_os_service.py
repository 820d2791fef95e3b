"""Checks of the system's services, with a systemctl that knows four units."""

from pathlib import Path

import pytest

from pyconsul.errors import CallerError
from pyconsul.local.check_os_service import run_os_service
from pyconsul.local.check_runner import must_be_runnable
from pyconsul.local.definitions import CheckDefinition
from pyconsul.model.catalog import CRITICAL, PASSING, WARNING

SYSTEMCTL = """#!/bin/sh
[ "$1 $2" = "is-active --" ] || exit 9
case "$3" in
  web) echo active ;;
  slow) echo activating; exit 3 ;;
  broken) echo failed; exit 3 ;;
  *) echo "Failed to connect to bus: Host is down" >&2; exit 1 ;;
esac
"""


@pytest.mark.parametrize(
    ("unit", "status", "output"),
    [
        ("web", PASSING, 'Service "web" is healthy'),
        ("slow", WARNING, 'Service "slow" is activating'),
        ("broken", CRITICAL, 'Service "broken" is failed'),
        ("none", CRITICAL, "Failed to connect to bus: Host is down\n"),
    ],
)
async def test_the_state_of_a_systemd_unit_decides_the_status_of_its_check(
    unit: str, status: str, output: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:  # fmt: skip
    program = tmp_path / "systemctl"
    program.write_text(SYSTEMCTL)
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    must_be_runnable(CheckDefinition(os_service=unit), scripts_enabled=False)
    assert await run_os_service(CheckDefinition(os_service=unit), 60.0) == (status, output)


def test_an_os_service_check_is_refused_on_a_host_without_systemctl(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(CallerError, match="This agent cannot run os_service checks: there is no systemctl"):
        must_be_runnable(CheckDefinition(os_service="web"), scripts_enabled=True)
