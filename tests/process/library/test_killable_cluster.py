"""The cluster that other projects use in their tests."""

import subprocess
import sys
from pathlib import Path

import pytest

import pyconsul
from pyconsul.client.http.errors import StatusError
from pyconsul.testing import TestCluster
from tests.kit.processes import wait_for

pytestmark = pytest.mark.consensus

TESTS_THAT_STAND_STILL = """
import pathlib, sys, time, pyconsul.testing
with pyconsul.testing.cluster(1, pathlib.Path(sys.argv[1])) as consul:
    print(consul.url, flush=True)
    time.sleep(600)
"""


@pytest.mark.slow
def test_servers_exit_when_the_test_process_is_killed(tmp_path: Path) -> None:
    def refused() -> bool:
        try:
            with pyconsul.Client(url, retry_s=0) as client:
                client.leader()
        except pyconsul.RequestError as error:
            return error.refused
        return False  # it has yet to notice

    command = [sys.executable, "-c", TESTS_THAT_STAND_STILL, str(tmp_path)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as tests:
        assert tests.stdout is not None
        url = tests.stdout.readline().strip()
        tests.terminate()
    assert url.startswith("http://")
    wait_for("the server is gone", refused)


@pytest.mark.slow
def test_servers_can_be_killed_partitioned_and_restarted(consul_cluster: TestCluster) -> None:
    consul = consul_cluster
    with pyconsul.Client(retry_s=60) as client:
        client.kv["a"] = "1"
        killed = consul.leader
        killed.kill()
        assert client.kv["a"] == b"1"  # it waits for the next leader; a write that is under way could be lost
        client.kv["a"] = "2"
        killed.start()
        consul.wait_until_whole()

        alone = consul.leader
        with consul.partition(alone):
            assert consul.leader is not alone
            consul.leader.client.kv["a"] = "3"
            with (
                pyconsul.Client(alone.url, retry_s=0) as cut_off,
                pytest.raises(StatusError, match=r"No cluster leader|leadership lost"),  # it may still notice
            ):
                cut_off.kv["a"] = "lost"
        assert pyconsul.Client(alone.url, retry_s=60).kv["a"] == b"3"

        frozen = consul.leader
        frozen.freeze()
        assert consul.leader is not frozen
        frozen.resume()

        changes = client.kv.watch("a")
        next(changes)
        consul.restart()
        assert client.kv["a"] == b"3"
        client.kv["a"] = "4"
        change = next(changes)
        assert change.entry is not None and change.entry.value == b"4"
        client.kv["a"] = "3"
        assert client.kv["a"] == b"3"
