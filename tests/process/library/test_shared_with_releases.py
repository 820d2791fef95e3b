"""A service instance that a process of this version shares with one of the last release, as during a deployment."""

import subprocess
import sys
from contextlib import ExitStack

import pytest

from pyconsul import testing
from tests.kit.processes import wait_for
from tests.releases.released import RELEASES
from tests.support.paths import ROOT

WORKER = """
import sys
sys.path.insert(0, sys.argv[1])
import pyconsul
assert pyconsul.__file__.startswith(sys.argv[1])
with pyconsul.Client(sys.argv[2]).services.registered("shop", id="shop", port=int(sys.argv[3]), ttl_s=3600):
    print(flush=True)
    sys.stdin.read()
"""
OLD, NEW = 80, 81


@pytest.mark.slow
@pytest.mark.parametrize("ends", [(OLD, NEW), (NEW, OLD)], ids=str)
@pytest.mark.parametrize("starts", [(OLD, NEW), (NEW, OLD)], ids=str)
def test_a_service_shared_with_the_last_release_stays_registered_until_the_last_process_exits(tmp_path, starts, ends):
    release = RELEASES[-1]
    sources, workers = {OLD: release.program(tmp_path / "release")[-1], NEW: ROOT}, {}
    with testing.server() as server, ExitStack() as stack:

        def ports():
            return [each.port for each in server.client.services.find("shop")]

        for port in starts:
            command = ["env", f"TMPDIR={tmp_path}", sys.executable, "-c", WORKER, sources[port], server.address]
            worker = subprocess.Popen([*command, str(port)], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            workers[port] = stack.enter_context(worker)
            assert worker.stdout.readline() and ports() == [port]
        for port, left in zip(ends, ([ends[1]], []), strict=True):
            assert ports()
            workers[port].communicate(timeout=60)
            assert workers[port].returncode == 0
            wait_for("the instance is that of who is left", lambda left=left: ports() == left)
