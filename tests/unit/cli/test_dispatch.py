"""Which command a line means, help, and exit codes."""

import re
import shlex

import pytest

from pyconsul_cli.main import UNKNOWN_COMMAND, split_command
from pyconsul_cli.registry import COMMANDS, GROUPS, load
from pyconsul_cli.suggest import suggestion
from tests.unit.cli.canned_agent import Run

CONSULS_COMMANDS = """
    acl agent catalog config connect debug event exec force-leave info intention join keygen keyring kv leave lock
    login logout maint members monitor operator reload rtt services snapshot tls validate version watch
"""


@pytest.mark.parametrize(
    ("line", "command", "rest"),
    [
        (["kv", "get", "x"], "kv get", ["x"]),
        (["kv", "nosuch"], "kv", ["nosuch"]),
        (["operator", "raft", "list-peers"], "operator raft list-peers", []),
        (["operator", "raft"], "operator raft", []),
        (["members", "kv", "get"], "members", ["kv", "get"]),
        (["debug", "foo"], "debug", ["foo"]),
        (["debug", "wal", "d"], "debug wal", ["d"]),
        (["kv get", "x"], None, ["kv get", "x"]),
        (["KV", "get"], None, ["KV", "get"]),
        ([], None, []),
    ],
)
def test_longest_known_sequence_of_words_is_the_command(line: list[str], command: str | None, rest: list[str]) -> None:
    assert split_command(line) == (command, rest)


def test_the_commands_are_listed_by_task_if_none_is_given(run: Run) -> None:
    code, stdout, stderr = run()
    assert (code, stdout) == (UNKNOWN_COMMAND, "")
    usage, *tasks, first_step, further_help = stderr.rstrip().split("\n\n")
    assert usage == "Usage: pyconsul [--version] [--help] <command> [<args>]"
    assert "pyconsul agent -dev" in first_step and "docs/README.md" in further_help
    names = []
    for heading, *rows in map(str.splitlines, tasks):
        assert heading.endswith(":") and rows
        for row in rows:
            found = re.fullmatch(r" {4}(\S+) +(?=\S)(.*)", row)
            assert found is not None and row.index(found[2]) == 4 + len("docker-network") + 4, row
            names.append(found[1])
    assert set(names) == {name.split()[0] for name in COMMANDS}, "give each command a task in TASKS of registry.py"
    ours = {"cluster", "docker", "docker-network", "doctor", "health", "migrate", "ready", "secure", "systemd", "top"}
    assert sorted(names) == sorted({*CONSULS_COMMANDS.split(), *ours})
    for line, expected in ((["-h"], 0), (["--help"], 0), (["nosuch"], 127), (["nosuch", "-h"], 127), (["-foo"], 127)):
        code, stdout, stderr_again = run(*line)
        assert (code, stdout or stderr_again) == (expected, stderr), line


@pytest.mark.parametrize("name", COMMANDS)
def test_every_command_has_help_that_fits_a_screen(run: Run, name: str) -> None:
    code, stdout, stderr = run(*name.split(), "-h")
    assert (code, stderr) == (0, "")
    assert stdout.startswith(f"Usage: pyconsul {name}")
    if name not in ("agent", "acl token update"):  # They have more flags than a screen has lines
        assert len(stdout.splitlines()) <= 48
    assert max(len(line) for line in stdout.splitlines()) <= 110
    for flag in load(name).flags:
        assert f"  -{flag.name}" in stdout


@pytest.mark.parametrize("name", COMMANDS)
def test_every_command_has_its_registered_name_and_examples_that_parse(name: str) -> None:
    command = load(name)
    assert command.name == name
    for example in command.examples:
        line = shlex.split(example.partition(" > ")[0].partition(" | ")[0])
        found, rest = split_command(line)
        assert found in COMMANDS
        if not load(found).raw:
            load(found).flags.parse(rest)


@pytest.mark.parametrize("name", [group for group in GROUPS if group not in COMMANDS])
def test_groups_list_their_subcommands(run: Run, name: str) -> None:
    code, stdout, stderr = run(*name.split(), "-h")
    assert (code, stderr) == (0, "")
    assert "\nSubcommands:\n    " in stdout
    assert run(*name.split()) == (1, "", stdout)
    assert run(*name.split(), "nosuch") == (1, "", stdout)


def test_help_flag_works_in_place_of_a_flag_value_but_not_after_double_dash(run: Run) -> None:
    assert run("kv", "put", "-session", "-h", "x")[0] == 0
    code, stdout, stderr = run("kv", "get", "--", "-h", environ={"CONSUL_HTTP_ADDR": "ftp://x"})
    assert (code, stdout, stderr) == (1, "", "Error connecting to Consul agent: Unknown protocol scheme: ftp\n")


def test_flags_before_the_command_are_refused_with_its_help(run: Run) -> None:
    code, stdout, stderr = run("-http-addr=127.0.0.1:1", "members")
    assert (code, stdout) == (1, "")
    assert stderr.startswith("Invalid flags before the subcommand.")
    assert "\n\nUsage: pyconsul members" in stderr


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("member", "members"),
        ("kv gett", "kv get"),
        ("operator raft list-peer", "operator raft list-peers"),
        ("get", "kv get"),
        ("put", "kv put"),
        ("set", "kv put"),
        ("delete", "kv delete"),
        ("ls", "kv get -keys"),
        ("kv list", "kv get -keys"),
        ("kv ls", "kv get -keys"),
        ("kv rm", "kv delete"),
        ("acl token remove", "acl token delete"),
        ("services ls", "catalog services"),
        ("start", "agent"),
    ],
)
def test_mistyped_command_gets_a_did_you_mean_suggestion(typed: str, meant: str) -> None:
    group, _, word = typed.rpartition(" ")
    assert suggestion(word, group) == f"There is no command {typed}. Did you mean: pyconsul {meant}?"
    command, _ = split_command(meant.partition(" -")[0].split())
    assert command in COMMANDS


def test_nothing_is_suggested_for_a_word_that_resembles_no_command() -> None:
    assert suggestion("xyzzy", "") == "There is no command xyzzy."
