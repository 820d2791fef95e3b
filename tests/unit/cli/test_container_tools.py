"""The image's ``apk``, ``adduser`` and their relatives.

compat/platforms/docker_engine/test_image.py builds images with them.
"""

from pathlib import Path

import pytest

from pyconsul_cli.container import accounts, apk

USERS = "# a comment\nconsul:x:100:1000::/home/consul:/bin/false\n"
GROUPS = "consul:x:1000:\nnogroup:x:65534:\n"


@pytest.fixture
def root(tmp_path: Path) -> Path:
    files = {"bin/bash": "", f"{apk.STATUS}/bash": "Version: 1:5.2.15-2+b8\n", "etc/passwd": USERS, "etc/group": GROUPS}
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    return tmp_path


@pytest.mark.parametrize(
    ("command", "told"),
    [
        ("add bash", "nothing was installed for bash: the image has Debian's bash 5.2.15"),
        ("--no-cache add --update --virtual .deps bash", "nothing was installed"),
        ("-Uq add -t deps -X URL bash@edge --repository=URL", "nothing was installed"),
        ("add bash=5.2.15-r5 bash~5.2 bash=~5 bash>=5.2.15 bash>5.2.9 bash<10", "nothing was installed"),
        ("update --no-cache --purge", "nothing was updated"),
        ("upgrade -a", "nothing was upgraded"),
        ("del --purge .deps bash", "nothing was removed"),
        ("cache clean", "no package cache"),
    ],
)
def test_the_apk_stand_in_exits_with_0_and_prints_a_notice_for_supported_commands(
    root: Path, capsys: pytest.CaptureFixture[str], command: str, told: str
) -> None:
    assert apk.main(command.split(), root) == 0
    assert told in capsys.readouterr().err


@pytest.mark.parametrize(
    ("command", "told"),
    [
        ("add git bash python3", "git: it is not in the image\n  python3: it is not"),
        ("add curl", "curl: it is not in the image"),
        ("add coreutils", "only some of its programs"),
        ("add bash=", "bash=: it is not"),
        *((f"add bash{pin}", "ask for bash without a version") for pin in ("=5.1.16-r0", "=5.2", "~5.2.1", ">5.2.15")),
        ("add --root /other bash", "--root not recognized"),
        ("search bash", "the commands here are only"),
        ("", "the commands here are only"),
    ],
)
def test_apk_fails_with_advice_for_an_unavailable_package_or_unsupported_command(
    root: Path, capsys: pytest.CaptureFixture[str], command: str, told: str
) -> None:
    assert apk.main(command.split(), root) == 1
    said = capsys.readouterr().err
    assert told in said and apk.REMEDY in said


@pytest.mark.parametrize(("command", "code"), [("info", 0), ("info -e bash", 0), ("info -e bash git", 1)])
def test_apk_info_lists_installed_packages_and_exits_with_1_for_a_missing_one(
    root: Path, capsys: pytest.CaptureFixture[str], command: str, code: int
) -> None:
    assert (apk.main(command.split(), root), capsys.readouterr().out) == (code, "bash\n")


def run(root: Path, script: str) -> tuple[int, str, str]:
    """The highest exit code of the commands, and the two files after them."""
    codes = [accounts.run(name, words, root / "etc") for name, *words in map(str.split, script.split(";"))]
    return max(codes), (root / "etc/passwd").read_text(), (root / "etc/group").read_text()


@pytest.mark.parametrize(
    ("script", "new_users", "new_groups"),
    [
        ("adduser -DH a", "a:x:1001:1001::/home/a:/bin/sh\n", "a:x:1001:\n"),
        ("addgroup -S g; adduser -SH a -G g", "a:x:101:100::/home/a:/sbin/nologin\n", "g:x:100:a\n"),
        ("adduser -H --uid 7 -g Al -h /a -s /bin/bash a", "a:x:7:7:Al:/a:/bin/bash\n", "a:x:7:\n"),
        ("addgroup -g 9 g; adduser consul g; addgroup consul g", "", "g:x:9:consul\n"),
        ("addgroup -g 9 g; adduser consul g; delgroup consul g", "", "g:x:9:\n"),
        ("adduser -H a; adduser a consul; deluser a; addgroup g; delgroup g", "", ""),
    ],
)
def test_accounts_are_changed_with_the_options_of_busybox(
    root: Path, script: str, new_users: str, new_groups: str
) -> None:
    assert run(root, script) == (0, USERS + new_users, GROUPS + new_groups)


@pytest.mark.parametrize(
    ("command", "told"),
    [
        ("adduser -H -u 100 a", "the user 'consul' exists with ID 100"),
        ("adduser -H -G none a", "there is no group 'none'"),
        ("adduser -H -g a:b a", "must not have a colon"),
        ("addgroup a,b", "no valid name"),
        ("addgroup -g -1 a", "is not between"),
        ("addgroup none consul", "there is no user 'none'"),
        ("delgroup consul", "delete that user first"),
    ],
)
def test_an_invalid_user_or_group_command_exits_with_1_and_changes_no_user_or_group(
    root: Path, capsys: pytest.CaptureFixture[str], command: str, told: str
) -> None:
    assert run(root, command) == (1, USERS, GROUPS)
    assert told in capsys.readouterr().err
