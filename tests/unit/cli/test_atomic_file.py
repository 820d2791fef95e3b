"""Files that commands replace atomically: snapshots, and the token of a login."""

import os
from pathlib import Path

import pytest

from pyconsul_cli.atomic_file import atomic_file
from tests.unit.cli.canned_agent import CannedAgent, Run


def mode(path: Path) -> int:
    return path.stat().st_mode & 0o777


def test_write_that_fails_does_not_disturb_an_overlapping_one(tmp_path: Path) -> None:
    target = tmp_path / "a.snap"
    with atomic_file(str(target)) as first:
        first.write(b"first, ")
        first.flush()
        with pytest.raises(ConnectionError), atomic_file(str(target)) as second:
            second.write(b"second")
            raise ConnectionError
        first.write(b"complete")
    assert target.read_bytes() == b"first, complete" and list(tmp_path.iterdir()) == [target]


def test_overlapping_writes_both_succeed_and_the_last_to_finish_wins(tmp_path: Path) -> None:
    target = tmp_path / "a.snap"
    with atomic_file(str(target)) as first:
        with atomic_file(str(target)) as second:
            second.write(b"second")
        first.write(b"first")
        first.flush()
        assert target.read_bytes() == b"second"
    assert target.read_bytes() == b"first"


@pytest.mark.parametrize("letter", ["a", "\N{FLOPPY DISK}"])
def test_file_name_may_be_as_long_as_the_file_system_allows(tmp_path: Path, letter: str) -> None:
    target = tmp_path / (letter * (os.pathconf(tmp_path, "PC_NAME_MAX") // len(letter.encode())))
    with atomic_file(str(target)) as file:
        file.write(b"a")
    assert list(tmp_path.iterdir()) == [target]


def log_in(run: Run, agent: CannedAgent, folder: Path, sink: str) -> tuple[int, str, str]:
    agent.says("POST /v1/acl/login", {"SecretID": "secret"})
    (folder / "jwt").write_text("bearer")
    files = f"-bearer-token-file={folder / 'jwt'}", f"-token-sink-file={folder / sink}"
    return run("login", "-method=m", *files, environ=agent.environ)


def test_login_creates_the_folder_of_its_token(run: Run, agent: CannedAgent, tmp_path: Path) -> None:
    assert log_in(run, agent, tmp_path, "run/app/token") == (0, "", "")
    token = tmp_path / "run/app/token"
    assert (token.read_text(), mode(token), mode(token.parent)) == ("secret", 0o600, 0o700)


def test_login_reports_a_file_in_place_of_the_folder(run: Run, agent: CannedAgent, tmp_path: Path) -> None:
    error = f"Error writing token to file sink: open {tmp_path}/jwt/token: not a directory\n"
    assert log_in(run, agent, tmp_path, "jwt/token") == (1, "", error)


def test_token_of_a_login_does_not_inherit_the_mode_of_a_leftover(run: Run, agent: CannedAgent, tmp_path: Path) -> None:
    (tmp_path / "token.tmp").touch()
    (tmp_path / "token.tmp").chmod(0o644)
    assert log_in(run, agent, tmp_path, "token") == (0, "", "")
    assert mode(tmp_path / "token") == 0o600


def test_login_replaces_a_symlink_and_spares_its_target(run: Run, agent: CannedAgent, tmp_path: Path) -> None:
    """Otherwise, whoever may write to the token's folder could make a login by root overwrite any file."""
    (tmp_path / "other").write_text("kept")
    (tmp_path / "token").symlink_to("other")
    assert log_in(run, agent, tmp_path, "token") == (0, "", "")
    assert [(tmp_path / name).read_text() for name in ("token", "other")] == ["secret", "kept"]
