"""Disks that are full, slow, read-only or broken, under real agents. What is promised: docs/design/storage.md."""

import itertools
import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from pyconsul.storage.files import Files
from tests.kit.processes import AgentProcess, Cluster, call_api, command_output, raft_stats, wait_for, wait_for_log

pytestmark = pytest.mark.storage

FAULTY = (sys.executable, str(Path(__file__).with_name("faulty_agent.py")))
SMALL_MIB = 24
LEAKED_BYTES = 50_000
LEAK_DISK_MIB = 64
"""The size of the disks that a leak fills. The leader first asks for the followers' limits when the state has 2 MiB,
and applies them two ticks later. By then, a fast machine has written 12 MB, which must be well below the limit."""
SLOW_SECONDS = 6.0
FULL = b"no space left on device"


def mount(folder: Path, options: str) -> None:
    """A small file system of its own; skips the test where that is not permitted."""
    folder.mkdir(parents=True, exist_ok=True)
    done = subprocess.run(
        ["mount", "-t", "tmpfs", "-o", options, "none", str(folder)], capture_output=True, text=True, check=False
    )
    if done.returncode:
        pytest.skip(f"no tmpfs here: {done.stderr.strip()}")


def unmount(folder: Path) -> None:
    subprocess.run(["umount", "-l", str(folder)], capture_output=True, check=False)


@pytest.fixture
def on_small_disk(tmp_path: Path) -> Iterator[Cluster]:
    """One server, not started, with SMALL_MIB for its data."""
    with Cluster(tmp_path, size=1) as cluster:
        folder = cluster.agents[0].data_dir
        mount(folder, f"size={SMALL_MIB}m")
        try:
            yield cluster
        finally:
            cluster.agents[0].close()
            unmount(folder)
    cluster.assert_no_tracebacks()


@pytest.fixture
def faulty(tmp_path: Path) -> Iterator[Cluster]:
    """Three servers; ``faults(agent)`` is where orders for an agent's disk are put."""
    # Elections after 2.8 to 5.6 s: below SLOW_SECONDS, and above what a busy machine may stand still.
    with Cluster(tmp_path, size=3, extra=["-hcl", "performance { raft_multiplier = 4 }"]) as cluster:
        for agent in cluster.agents:
            agent.command = ["env", f"FAULTS={faults(agent)}", *FAULTY, "agent"]
            faults(agent).mkdir()
        cluster.start()
        yield cluster
    cluster.assert_no_tracebacks()


def faults(agent: AgentProcess) -> Path:
    return agent.folder / f"{agent.name}-faults"


def fill(folder: Path) -> Path:
    """Takes all room that is left; removing the file that is returned gives it back."""
    ballast = folder / "ballast"
    handle = os.open(ballast, os.O_WRONLY | os.O_CREAT)
    size = 1 << 20
    while size:
        try:
            os.write(handle, b"x" * size)
        except OSError:
            size //= 2
    os.close(handle)
    return ballast


def term(agent: AgentProcess) -> str:
    return raft_stats(agent)["term"]


class TestFullDisk:
    def test_a_full_disk_refuses_writes_serves_reads_and_recovers_when_space_is_freed(
        self, on_small_disk: Cluster
    ) -> None:
        cluster = on_small_disk
        cluster.start()
        agent = cluster.agents[0]
        agent.kv_put("before", b"1")
        ballast = fill(agent.data_dir)
        first = wait_for("a write meets the full disk", lambda: refused(agent, "unknown"))
        assert FULL in first
        refusal = agent.request("PUT", "/v1/kv/refused", b"x" * 1000)
        assert refusal.status == 503
        assert FULL in refusal.body
        for consistency in ("", "consistent", "stale"):
            assert agent.kv_get("before", consistency) == b"1"
            assert agent.kv_get("refused", consistency) is None
        wait_for_log(agent, "no space left on device")
        assert agent.request("GET", "/v1/status/ready").body == b"This server's disk is full."
        ballast.unlink()
        wait_for("it is ready without a write", lambda: agent.request("GET", "/v1/status/ready").status == 200)
        wait_for("writes are accepted again", lambda: agent.request("PUT", "/v1/kv/after", b"1").status == 200)
        wait_for_log(agent, "there is space on the device again")
        agent.kill9()
        agent.start()
        agent.wait_for_leader()
        assert agent.kv_get("before") == b"1"
        assert agent.kv_get("after") == b"1"
        assert agent.kv_get("refused") is None

    def test_start_on_a_full_disk_serves_reads(self, on_small_disk: Cluster) -> None:
        cluster = on_small_disk
        cluster.start()
        agent = cluster.agents[0]
        agent.kv_put("before", b"1")
        agent.kill9()
        ballast = fill(agent.data_dir)
        agent.start(wait=False)
        agent.wait_until_serving()
        assert agent.kv_get("before", "stale") == b"1"
        ballast.unlink()
        wait_for("writes are accepted again", lambda: agent.request("PUT", "/v1/kv/after", b"1").status == 200)

    def test_leader_with_a_full_disk_hands_over(self, tmp_path: Path) -> None:
        with Cluster(tmp_path, size=3, failover=True) as cluster:
            for agent in cluster.agents:
                mount(agent.data_dir, f"size={SMALL_MIB}m")
            try:
                cluster.start()
                full = cluster.leader()
                fill(full.data_dir)
                other = cluster.followers()[0]
                # The log has room ahead, so the disk is not felt to be full at once.
                wait_for("another server leads", lambda: written(other) and cluster.leader() is not full, 60.0)
                wait_for("writing works again", lambda: written(other), 60.0)
                wait_for_log(full, "a server with free disk space")
                for number in range(20):
                    other.kv_put(f"after/{number}", b"1")
                assert full.kv_get("after/19", "consistent") == b"1"
            finally:
                for agent in cluster.agents:
                    agent.close()
                    unmount(agent.data_dir)
            cluster.assert_no_tracebacks()


@pytest.mark.linux
class TestReservedBlocks:
    def test_free_space_is_what_root_can_write_on_ext4(self, tmp_path: Path) -> None:
        script = "truncate -s 200M image && mkfs.ext4 -q -m 20 image && mkdir disk && mount -o loop image disk"
        done = subprocess.run(["sh", "-c", script], cwd=tmp_path, capture_output=True, text=True, check=False)
        if done.returncode:
            pytest.skip(f"no ext4 on a loop device here: {done.stderr.strip()}")
        try:
            if not Path("/sys/fs/ext4").is_dir():
                pytest.skip("/sys is not mounted, so an agent cannot learn which reserved blocks it may use")
            free = Files().space(tmp_path / "disk").free
            assert fill(tmp_path / "disk").stat().st_size == pytest.approx(free, abs=1 << 20)
        finally:
            unmount(tmp_path / "disk")


class TestLeak:
    @pytest.mark.slow
    def test_the_runbook_brings_back_a_cluster_whose_disks_a_leak_has_filled(self, tmp_path: Path) -> None:
        """The steps of docs/operate/recovery.md, "The cluster has no room"."""
        with Cluster(tmp_path, size=3, extra=["-hcl", "performance { raft_multiplier = 2 }"]) as cluster:
            for agent in cluster.agents:
                mount(agent.data_dir, f"size={LEAK_DISK_MIB}m")
            try:
                cluster.start()
                self.drill(cluster)
            finally:
                for agent in cluster.agents:
                    agent.close()
                    unmount(agent.data_dir)
            cluster.assert_no_tracebacks()

    def drill(self, cluster: Cluster) -> None:
        agent = cluster.followers()[0]
        agent.kv_put("kept", b"1")
        call_api(agent, "PUT", "/v1/agent/service/register", {"Name": "web", "Check": {"TTL": "1h"}})
        wait_for("web is in the catalog", lambda: call_api(agent, "GET", "/v1/health/service/web"))
        written = leak(agent, "leak")
        assert written * LEAKED_BYTES > LEAK_DISK_MIB * 2**20 / 4

        call_api(agent, "PUT", "/v1/agent/service/register", {"Name": "new"})
        wait_for("a new instance is in the catalog", lambda: call_api(agent, "GET", "/v1/catalog/service/new"))
        leak_instances(agent)
        call_api(agent, "PUT", "/v1/agent/check/pass/service:web")
        wait_for("a check changes", lambda: call_api(agent, "GET", "/v1/health/service/web?passing"))
        session = call_api(agent, "PUT", "/v1/session/create")["ID"]
        assert call_api(agent, "PUT", f"/v1/kv/lock?acquire={session}", b"holder")
        for _ in range(2 * written):
            wait_for("an overwrite", lambda: not refused(agent, "leak/0", os.urandom(LEAKED_BYTES)))

        command_output(agent, "snapshot", "save", "-stale", str(cluster.agents[0].folder / "before.snap"))
        assert "leak/" in command_output(agent, "snapshot", "inspect", "-kvdetails", str(agent.folder / "before.snap"))
        command_output(agent, "kv", "delete", "-recurse", "-forget", "leak/")
        call_api(agent, "PUT", "/v1/catalog/deregister", {"Node": "leak"})
        for each in cluster.agents:
            wait_for("the disk has room", lambda: shutil.disk_usage(each.data_dir).used < 4 << 20)  # noqa: B023
            each.kill9()
        for each in cluster.agents:
            each.start(wait=False)
        wait_for("the cluster is back", lambda: agent.running and sees_key(agent, "kept"))
        assert leak(agent, "next") > written / 2


def leak(agent: AgentProcess, prefix: str) -> int:
    """Writes new keys until the cluster refuses them. Returns how many it has taken."""
    for number in itertools.count():
        if text := refused(agent, f"{prefix}/{number}", os.urandom(LEAKED_BYTES)):
            assert b"the cluster has no room for more data" in text
            break
    return number


def leak_instances(agent: AgentProcess) -> None:
    """Registers new instances until the cluster refuses them."""
    for number in itertools.count():
        service = {"Service": "leak", "ID": str(number), "Tags": [os.urandom(5000).hex()]}
        body = json.dumps({"Node": "leak", "Address": "127.0.0.9", "Service": service}).encode()
        if (answer := agent.request("PUT", "/v1/catalog/register", body)).status != 200:
            assert b"the cluster has no room for more data" in answer.body
            return


def sees_key(agent: AgentProcess, key: str) -> bool:
    agent.wait_until_serving()
    return agent.request("GET", f"/v1/kv/{key}").status == 200


def refused(agent: AgentProcess, key: str, value: bytes = b"x" * 100_000) -> bytes | None:
    """The text when a write was refused, None when it was made."""
    answer = agent.request("PUT", f"/v1/kv/{key}", value)
    return None if answer.status == 200 else answer.body


def written(agent: AgentProcess) -> bool:
    return agent.request("PUT", "/v1/kv/again", b"x" * 100_000).status == 200


class TestBrokenDisk:
    @pytest.mark.gate
    @pytest.mark.parametrize("fault", ["sync", pytest.param("write", marks=pytest.mark.slow)])
    def test_a_server_exits_on_an_io_error_and_the_others_keep_serving(self, faulty: Cluster, fault: str) -> None:
        broken = faulty.leader()
        broken.kv_put("before", b"1")
        (faults(broken) / fault).touch()
        with ThreadPoolExecutor(1) as pool:
            fate = pool.submit(broken.request, "PUT", "/v1/kv/unknown", b"1")
            assert broken.wait_exit() == 70
            assert fate.exception() is not None or fate.result().status in (200, 500)
        last = [line for line in broken.log().splitlines() if "[ERROR]" in line]
        assert any("cannot be written or read" in line and "Input/output error" in line for line in last), last
        others = [agent for agent in faulty.agents if agent.running]
        wait_for("the others write", lambda: others[0].request("PUT", "/v1/kv/after", b"1").status == 200)
        (faults(broken) / fault).unlink()
        broken.start()
        wait_for(f"{broken.name} is back", lambda: broken.kv_get("after", "consistent") == b"1")
        assert broken.kv_get("before") == b"1"

    @pytest.mark.slow
    def test_a_slow_disk_on_the_leader_causes_no_election(self, faulty: Cluster) -> None:
        leader, *others = [faulty.leader(), *faulty.followers()]
        before = term(leader)
        (faults(leader) / "slow").write_text(str(SLOW_SECONDS))
        until = time.monotonic() + 2 * SLOW_SECONDS
        count = 0
        while time.monotonic() < until:
            others[0].kv_put(f"slow/{count}", b"1")  # two quick disks are a majority
            assert leader.kv_get(f"slow/{count}") == b"1"
            count += 1
        (faults(leader) / "slow").unlink()
        assert faulty.leader() is leader
        assert [term(agent) for agent in faulty.agents] == [before] * 3

    @pytest.mark.slow
    def test_a_slow_disk_on_a_follower_causes_no_election(self, faulty: Cluster) -> None:
        leader, slow = faulty.leader(), faulty.followers()[0]
        before = term(leader)
        (faults(slow) / "slow").write_text(str(SLOW_SECONDS))
        until = time.monotonic() + 2 * SLOW_SECONDS
        while time.monotonic() < until:
            leader.kv_put("quick", b"1")
            assert slow.kv_get("quick", "consistent") == b"1"
        (faults(slow) / "slow").unlink()
        assert [term(agent) for agent in faulty.agents] == [before] * 3


class TestReadOnlyDisk:
    def test_a_read_only_data_directory_prevents_startup_with_one_error_line(self, one_server: Cluster) -> None:
        agent = one_server.agents[0]
        agent.kill9()
        data = agent.data_dir
        size = agent.log_path.stat().st_size
        bind = subprocess.run(["mount", "--bind", str(data), str(data)], capture_output=True, text=True, check=False)
        if bind.returncode:
            pytest.skip(f"no bind mounts here: {bind.stderr.strip()}")
        try:
            subprocess.run(["mount", "-o", "remount,bind,ro", str(data)], check=True)
            agent.start(wait=False)
            assert agent.wait_exit() == 1
        finally:
            unmount(data)
        said = [line for line in agent.log()[size:].splitlines() if "Read-only file system" in line]
        assert len(said) == 1, said
        assert str(data) in said[0]
        agent.start()
        agent.wait_for_leader()
