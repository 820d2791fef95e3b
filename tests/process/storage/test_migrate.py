"""``pyconsul migrate`` while programs write to the source, and is killed in between."""

import signal
import subprocess
from base64 import b64encode
from contextlib import ExitStack
from functools import partial
from json import dumps
from pathlib import Path

import pytest

from pyconsul.client.blocking import Client
from pyconsul.testing.memory_server import server
from tests.kit.processes import (
    MANAGEMENT,
    PYCONSUL,
    AgentProcess,
    Cluster,
    acl_flags,
    create_certificates,
    new_token,
    run_command,
    wait_for,
    whole_cluster,
)
from tests.support.key_writer import Writer

pytestmark = pytest.mark.storage

FLAGS = ("-log-level=trace", *acl_flags())

KEYS = 20_000
WRITERS = 3


def fill(agent: AgentProcess, count: int) -> None:
    value = b64encode(b"v" * 100).decode()
    for first in range(0, count, 100):
        steps = [{"KV": {"Verb": "set", "Key": f"old/{n:06}", "Value": value}} for n in range(first, first + 100)]
        assert agent.request("PUT", "/v1/txn", dumps(steps).encode()).status == 200


@pytest.mark.slow
def test_nothing_is_lost_that_is_written_during_a_migration(tmp_path: Path) -> None:
    with ExitStack() as stack:
        old = stack.enter_context(whole_cluster(tmp_path / "old", 1)).agents[0]
        new = stack.enter_context(whole_cluster(tmp_path / "new", 3)).agents[0]
        fill(old, KEYS)
        writers = [Writer(old.http_url, number) for number in range(WRITERS)]
        for writer in writers:
            stack.callback(writer.stop)
        command = [*PYCONSUL, "migrate", f"-http-addr={new.http_url}", f"-from={old.http_url}"]

        def migrate() -> subprocess.Popen[bytes]:
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
            stack.callback(process.kill)
            return process

        interrupted = migrate()
        wait_for("half of the keys are there", lambda: new.kv_get(f"old/{KEYS // 2:06}") is not None)
        interrupted.kill()
        interrupted.communicate()
        process = migrate()
        assert process.stdin is not None
        for writer in writers:
            wait_for("more writes", partial(writer.has_written, writer.writes + 100))
        wait_for("all keys are there", lambda: new.kv_get(f"old/{KEYS - 1:06}") is not None)
        for writer in writers:
            writer.stop()
        output, _ = process.communicate(b"\n")
        assert process.returncode == 0, output
        assert b"Both sides have the same" in output and b"keys of its own" not in output
        with Client(new.http_url) as client:
            found = {entry.key: entry.value for entry in client.kv.list("live/")}
            assert found == {key: value for writer in writers for key, value in writer.last.items()}
            assert len(client.kv.keys("old/")) == KEYS


@pytest.mark.slow
def test_migrate_reads_a_cluster_with_https_and_access_control(tmp_path: Path) -> None:
    create_certificates(tmp_path, "-server")
    files = f'cert_file = "{tmp_path}/dc1-server-consul-0.pem" key_file = "{tmp_path}/dc1-server-consul-0-key.pem"'
    settings = [*FLAGS, "-https-port=8501", "-hcl", f"tls {{ https {{ {files} }} }}"]
    with Cluster(tmp_path, 1, settings, token=MANAGEMENT) as cluster, server() as new:
        cluster.start()
        old = cluster.agents[0]
        old.kv_put("a/1", b"1")
        old.kv_put("b/1", b"1")
        words = ["migrate", "-once", f"-http-addr={new.url}", f"-from=https://{old.address}:8501"]
        words += [f"-remote-ca-file={tmp_path}/consul-agent-ca.pem", "-remote-tls-server-name=localhost"]
        some = new_token(old, "some", 'key_prefix "a/" { policy = "read" } session_prefix "" { policy = "read" }')
        refused = run_command(*words, f"-remote-token={some}")
        assert refused.returncode == 1 and "lacks rights: key_prefix" in refused.stderr
        assert run_command(*words, f"-remote-token={some}", "-prefix=a/").returncode == 0
        assert new.client.kv.keys() == ["a/1"]
        assert run_command(*words, f"-remote-token={MANAGEMENT}").returncode == 0
        assert new.client.kv.keys() == ["a/1", "b/1"]


@pytest.mark.slow
def test_migrate_exits_and_keeps_copied_keys_on_sigint_or_when_the_source_is_emptied() -> None:
    with server() as old, server() as new:
        # Where tests run in the background of a script, SIGINT is ignored, and programs inherit that.
        heeding = ("env", "--default-signal=INT")
        command = [*heeding, *PYCONSUL, "migrate", f"-http-addr={new.url}", f"-from={old.url}"]
        for interrupt, code, said in ((True, 130, b"goes on from here"), (False, 1, b"has no keys any more")):
            old.client.kv["a"] = b"1"
            with subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
            ) as it:
                assert it.stdout is not None
                for line in it.stdout:
                    if line.startswith(b"Following"):
                        break
                if interrupt:
                    it.send_signal(signal.SIGINT)
                else:
                    del old.client.kv["a"]
                output = it.stdout.read()
                assert it.wait() == code and said in output and b"Fatal" not in output, output
            assert new.client.kv["a"] == b"1"
