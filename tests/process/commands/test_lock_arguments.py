"""``pyconsul lock`` at a server in memory: its keys, and the shell that runs its command or a watch's handler."""

import logging
import shutil
import sys

import pytest

from pyconsul.agent.watches.handlers import handle
from pyconsul.agent.watches.plans import ScriptHandler
from pyconsul.client.blocking import Client, Lock
from pyconsul_cli.command import Context
from pyconsul_cli.commands import lock as lock_command
from tests.kit.processes import wait_for
from tests.unit.cli.canned_agent import Run

FALSE = shutil.which("false") or ""
LIST_KEYS_AND_SESSIONS = """
import http.client, os
agent = http.client.HTTPConnection(os.environ["CONSUL_HTTP_ADDR"])
for path in ("/v1/kv/?keys", "/v1/session/list"):
    agent.request("GET", path)
    print(agent.getresponse().read().decode())
"""


@pytest.mark.parametrize(
    ("limit", "prefix", "key"),
    [(1, "a//b", "a/b/.lock"), (2, "a//b", "a/b/.lock"), (2, "./a/../b/", "b/.lock"), (2, ".", ".lock")],
)
def test_a_lock_prefix_is_normalized_to_the_same_key_as_in_consul(
    run: Run, environ: dict[str, str], limit: int, prefix: str, key: str
) -> None:
    """The keys are those of Consul 1.16.1."""
    child = (sys.executable, "-S", "-c", LIST_KEYS_AND_SESSIONS)
    code, stdout, stderr = run("lock", f"-n={limit}", "-shell=false", prefix, *child, environ=environ)
    assert (code, stderr) == (0, "") and f'"{key}"' in stdout
    assert f" at '{prefix}'" in stdout


def test_a_semaphore_without_a_prefix_is_refused_in_the_words_of_consul(run: Run, environ: dict[str, str]) -> None:
    assert run("lock", "-n=2", "/", "true", environ=environ) == (1, "", "Lock setup failed: missing prefix\n")


def test_lock_warns_but_exits_0_if_the_shell_variable_is_bin_false(run: Run, environ: dict[str, str]) -> None:
    code, stdout, stderr = run("lock", "job", "echo ran", environ={**environ, "SHELL": FALSE})
    assert (code, stdout) == (0, "")
    assert stderr.startswith(f"Warning: SHELL is {FALSE}, which runs no commands. Set SHELL=/bin/sh\n")


@pytest.mark.parametrize(("shell", "flag"), [("/bin/sh", "-shell"), ("", "-shell"), (FALSE, "-shell=false")])
def test_a_command_that_runs_gets_no_warning_about_the_shell(
    run: Run, environ: dict[str, str], shell: str, flag: str
) -> None:
    assert run("lock", flag, "job", "echo", "ran", environ={**environ, "SHELL": shell}) == (0, "ran\n", "")


def test_watch_warns_if_the_shell_variable_is_bin_false(run: Run, environ: dict[str, str]) -> None:
    code, _, stderr = run("watch", "-type=key", "-key=a", "cat", environ={**environ, "SHELL": FALSE})
    assert code == 1 and stderr.startswith(f"Warning: SHELL is {FALSE}, which runs no commands.")


async def test_an_agent_watch_handler_logs_a_warning_if_the_shell_variable_is_bin_false(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SHELL", FALSE)
    await handle(ScriptHandler(("cat",), by_shell=True), b"null", 7, "/v1/kv/a", logging.getLogger("watch"))
    assert caplog.messages[0] == f"SHELL is {FALSE}, which runs no commands. Set SHELL=/bin/sh"


def test_a_lock_that_is_lost_only_after_the_command_has_exited_is_no_failure(
    run: Run, environ: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    release = lock_command._release

    def lose_and_release(context: Context, lock: Lock, error_code: int) -> None:
        with Client(environ["CONSUL_HTTP_ADDR"]) as client:
            client.request("PUT", f"/v1/session/destroy/{lock.session}")
        wait_for("the loss is noticed", lambda: not lock.held)
        release(context, lock, error_code)

    monkeypatch.setattr(lock_command, "_release", lose_and_release)
    assert run("lock", "job", "echo done", environ=environ) == (0, "done\n", "")
