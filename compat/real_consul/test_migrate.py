"""``pyconsul migrate`` between Consul and our servers, both ways, while programs write."""

from __future__ import annotations

import subprocess
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial

import pytest

from pyconsul.client import txn
from pyconsul.client.blocking import Client
from pyconsul.testing.processes import PYCONSUL, AgentProcess, wait_for
from tests.support.key_writer import Writer

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]  # Consul may have to be built

KEYS = 5_000
WRITERS = 3
ODD = ["a//b", "/a", "a/../b", "a/./b", "ü ?#%2F", "a/", "tab\t", "k" * 500]
"""Names that no path holds, or only escaped."""


@pytest.mark.parametrize("back", [False, True], ids=["to ours", "back to Consul"])
def test_nothing_is_lost_that_is_written_meanwhile(start: Callable[..., AgentProcess], back: bool) -> None:
    """The command is killed in between, and started again."""
    old, new = start(real=not back), start(real=back)
    with ExitStack() as stack:
        source = stack.enter_context(Client(old.http_url, token=old.token))
        for first in range(0, KEYS, 50):
            source.transaction(
                [txn.put(f"old/{n:06}", bytes([n % 256]) * (n % 300), n) for n in range(first, first + 50)]
            )
        for number, key in enumerate(ODD):
            source.transaction([txn.put(key, b"\0\xff" * 150_000, number)])
        writers = [Writer(old.http_url, number, old.token) for number in range(WRITERS)]
        for writer in writers:
            stack.callback(writer.stop)
        command = [*PYCONSUL, "migrate", f"-http-addr={new.http_url}", f"-from={old.http_url}"]
        command += [f"-token={old.token}", f"-remote-token={old.token}"]

        def migrate() -> subprocess.Popen[bytes]:
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
            stack.callback(process.kill)
            return process

        interrupted = migrate()
        wait_for("half of the keys are there", lambda: new.kv_get(f"old/{KEYS // 2:06}") is not None)
        interrupted.kill()
        interrupted.communicate()
        process = migrate()
        for writer in writers:
            wait_for("more writes", partial(writer.has_written, writer.writes + 100))
        wait_for("all keys are there", lambda: new.kv_get(f"old/{KEYS - 1:06}") is not None)
        for writer in writers:
            writer.stop()
        output, _ = process.communicate(b"\n")
        assert process.returncode == 0, output
        assert b"Both sides have the same" in output and b"of its own" not in output
        target = stack.enter_context(Client(new.http_url, token=old.token))
        found, wanted = ([entry._replace(modify_index=0) for entry in side.kv.list()] for side in (target, source))
        assert found == wanted
        lived = {entry.key: entry.value for entry in found if entry.key.startswith("live/")}
        assert lived == {key: value for writer in writers for key, value in writer.last.items()}
