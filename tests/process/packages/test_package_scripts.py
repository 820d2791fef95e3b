"""What the packages for Debian and Red Hat ask of systemd, on hosts that have an old one or none."""

import os
import runpy
import shutil
from pathlib import Path
from subprocess import CompletedProcess

import pytest

from tests.process.packages import bare_host
from tests.process.packages.bare_host import BareHost
from tests.support.packages import PACKAGING

pytestmark = pytest.mark.slow

SCRIPTS = runpy.run_path(str(PACKAGING / "package_scripts.py"))
SYSTEMCTL = """
case $1 in show) echo MainPID=0; exit ;; esac
echo "$*"
case $* in *--now*) exit 1 ;; esac
"""
"""Prints what it is asked to do. As in version 215, there is no ``--now``."""
RELOAD, RESTART = "daemon-reload", "try-restart pyconsul.service"
STOP, DISABLE = "stop pyconsul.service", "--no-reload disable pyconsul.service"


@pytest.fixture(scope="module")
def host(tmp_path_factory: pytest.TempPathFactory) -> BareHost:
    if reason := bare_host.reason_against():
        pytest.skip(reason)
    return BareHost(tmp_path_factory.mktemp("host"))


@pytest.mark.parametrize(
    ("booted", "programs", "asked"),
    [
        (True, {"systemctl": SYSTEMCTL}, [RELOAD, RESTART, STOP, DISABLE]),
        (True, {"systemctl": 'echo "$*"; exit 1'}, [RELOAD, RESTART, STOP, DISABLE]),
        (True, {"systemctl": SYSTEMCTL, "policy-rc.d": "exit 101"}, [RELOAD, DISABLE]),
        (True, {"systemctl": SYSTEMCTL, "policy-rc.d": "exit 104"}, [RELOAD, RESTART, STOP, DISABLE]),
        (
            True,
            {"systemctl": SYSTEMCTL, "deb-systemd-invoke": 'echo "helper $*"; exit 1'},
            [RELOAD, f"helper {RESTART}", f"helper {STOP}", DISABLE],
        ),
        (False, {"systemctl": SYSTEMCTL}, [DISABLE]),
        (False, {}, []),
    ],
    ids=["version 215", "masked or absent", "forbidden", "allowed", "Debian's helper", "chroot", "no systemd"],
)
def test_install_restarts_and_removal_stops_the_service_where_systemd_and_policy_allow(
    host: BareHost, booted: bool, programs: dict[str, str], asked: list[str]
) -> None:
    done = install_and_remove(host, booted, {"getent": "true", **programs})
    assert (done.returncode, done.stderr, done.stdout.splitlines()) == (0, "", asked)


@pytest.mark.parametrize(
    ("known", "owner", "options"),
    [
        ("", None, "--user-group"),
        ("group pyconsul", None, "--gid pyconsul"),
        ("", 62000, "--user-group --uid 62000 -K SYS_UID_MAX=62000 -K SYS_GID_MAX=62000"),
        ("", 65534, "--user-group --uid 64032 -K SYS_UID_MAX=64032 -K SYS_GID_MAX=64032"),
        ("passwd 62000", 62000, "--user-group"),
    ],
    ids=["new host", "only the group", "a dynamic user's data", "mapped data", "number taken"],
)
def test_install_adds_the_system_user_reusing_an_existing_group_or_the_data_owners_uid(
    host: BareHost, known: str, owner: int | None, options: str
) -> None:
    data = host.root / "var/lib/private/pyconsul"
    shutil.rmtree(data, ignore_errors=True)
    if owner is not None:
        data.mkdir(parents=True)
        os.chown(data, owner, owner)
    done = install_and_remove(host, False, {"getent": f'[ "$*" = "{known}" ]', "useradd": 'echo "$*"'})
    assert (done.returncode, done.stderr, done.stdout) == (0, "", f"{options} --system --shell /bin/false pyconsul\n")


def test_an_update_restarts_the_service_although_the_user_cannot_be_added(host: BareHost) -> None:
    done = install_and_remove(host, True, {"systemctl": SYSTEMCTL, "getent": "false", "useradd": "false"})
    assert (done.returncode, done.stdout.splitlines()) == (0, [RELOAD, RESTART, STOP, DISABLE])
    assert "The user pyconsul was not created" in done.stderr


def install_and_remove(host: BareHost, booted: bool, programs: dict[str, str]) -> CompletedProcess[str]:
    """``programs``: shell scripts by name."""
    for folder in ("run", "usr/sbin"):
        shutil.rmtree(host.root / folder, ignore_errors=True)
    (host.root / "usr/sbin").mkdir()
    if booted:
        (host.root / "run/systemd/system").mkdir(parents=True)
    for name, text in programs.items():
        program = Path(host.root, "usr/sbin", name)
        program.write_text(f"#!/bin/sh\n{text}")
        program.chmod(0o755)
    script = SCRIPTS["FUNCTIONS"] + "".join(SCRIPTS["PYCONSUL"])
    return host.run("env", "PATH=/usr/sbin:/bin", "sh", "-ec", script)
