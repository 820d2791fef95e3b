"""SIGTERM or SIGHUP while a command writes a snapshot to a file or a bucket."""

import os
import signal
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler
from pathlib import Path

import pytest

from pyconsul.testing.local_thread import running_in_thread
from pyconsul.testing.memory_server import server
from tests.kit.processes import PYCONSUL
from tests.support.web_server import WebServer

TERMINATED_BEFORE_RENAME = """
import signal, sys
from pyconsul_cli import atomic_file, main

number = signal.Signals[sys.argv.pop(1)]
signal.signal(number, signal.Handlers[sys.argv.pop(1)])
atomic_file.sync_to_disk = lambda descriptor: signal.raise_signal(number)
sys.exit(main.main())
"""


@pytest.mark.parametrize("command", ["save a.snap", "agent -interval=0"])
@pytest.mark.parametrize("name", ["SIGTERM", "SIGHUP"])
@pytest.mark.parametrize(("handler", "suffixes"), [("SIG_DFL", []), ("SIG_IGN", [".snap"])])
def test_terminating_signal_leaves_no_temporary_file_and_stays_ignored_if_the_caller_ignores_it(
    tmp_path: Path, command: str, name: str, handler: str, suffixes: list[str]
) -> None:
    with running_in_thread() as site:
        line = [sys.executable, "-c", TERMINATED_BEFORE_RENAME, name, handler, "snapshot", *command.split()]
        environ = {**os.environ, "CONSUL_HTTP_ADDR": site.address}
        done = subprocess.run(line, cwd=tmp_path, env=environ, capture_output=True, timeout=60, check=False)
    assert [file.suffix for file in tmp_path.iterdir()] == suffixes
    code = 0 if handler == "SIG_IGN" else 128 + signal.Signals[name]
    assert done.returncode == code and b"Traceback" not in done.stderr


@pytest.mark.slow
@pytest.mark.parametrize(("interval", "code"), [("0", 128 + signal.SIGTERM), ("1h", 0)])
def test_snapshot_agent_ends_soon_after_sigterm_although_its_bucket_does_not_answer(interval: str, code: int) -> None:
    """boto3 waits for a minute on each attempt of an upload, and Python does not exit before boto3's threads."""
    pytest.importorskip("boto3")
    uploading, finished = threading.Event(), threading.Event()

    class SilentBucket(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b"<ListBucketResult/>")

        def do_PUT(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))  # While it still sends, boto3 can be interrupted.
            uploading.set()
            finished.wait()

    with server() as consul, WebServer(("127.0.0.1", 0), SilentBucket) as bucket:
        threading.Thread(target=bucket.serve_forever, daemon=True).start()
        line = [*PYCONSUL, "snapshot", "agent", f"-http-addr={consul.url}", f"-interval={interval}"]
        line += ["-aws-s3-bucket=b", "-aws-s3-region=r", f"-aws-s3-endpoint=http://127.0.0.1:{bucket.server_port}"]
        credentials = {"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b", "AWS_EC2_METADATA_DISABLED": "true"}
        with subprocess.Popen(line, env={**os.environ, **credentials}, stderr=subprocess.PIPE) as process:
            try:
                assert uploading.wait(60)
                process.terminate()
                _, log = process.communicate(timeout=20)
            finally:
                process.kill()
                finished.set()
                bucket.shutdown()
        assert process.returncode == code and b"Traceback" not in log
        assert not consul.client.services.find("consul-snapshot", passing=False)
        assert not any(entry.session for entry in consul.client.kv.list())
