"""Recordings of ``agent`` that get as far as the banner: signals, exit codes, logs, and what the data directory has."""

import re
import signal
import stat
import subprocess
import threading
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from compat.replay.cli.agent_runs import Run
from compat.replay.cli.agents import Stage
from compat.replay.cli.exceptions import AGENT_EXCEPTIONS, AGENT_NOT_PLAYED
from compat.replay.cli.recordings import Recording, load
from tests.kit.processes import PYCONSUL, wait_for_log

FILES = {
    "cd1/10-a.hcl": 'datacenter = "from-10-a"\nnode_name = "n10a"\n',
    "cd1/20-b.json": '{"datacenter": "from-20-b"}',
    "cd1/30-c.txt": "not configuration",
    "cd1/sub/40-d.hcl": "broken {",
    "cd2/01-z.hcl": 'datacenter = "from-cd2"\n',
    "one.hcl": 'datacenter = "from-one"\n',
}
SIGNAL = re.compile(r"SIG(?:INT|TERM|KILL)")
SAME_DATA = re.compile("data directory of a server that (was stopped|left) before|SIGHUP once|SIGPIPE|SIGKILL after 5")
AT_ONCE = 5
"""Runs; mostly they wait."""
OTHER_KEY = '["AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="]'


def runs() -> list[Recording]:
    return [each for each in load() if each.group == "agent" and not each.stderr.strip()]


class Agents(Stage):
    """Plays one recording after the other; ``data`` is the data directory that the last one had."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.data = folder / "none"
        self._number = 0
        for name, text in FILES.items():
            path = folder / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text, "utf-8")
        for name in ("logs", "tls"):
            (folder / name).mkdir()

    def fresh(self) -> Path:
        self._number += 1
        return self.folder / f"data{self._number}"

    def play_run(self, recording: Recording) -> None:
        if not SAME_DATA.search(recording.setup):
            self.data = self.fresh()
        setup = recording.setup
        if "DATA_DIR/raft/raft.db holds text" in setup:
            self._damage(self.data)
        if "keyring holds another key" in setup:
            (self.data / "serf").mkdir(parents=True)
            for name in ("local.keyring", "remote.keyring"):
                (self.data / "serf" / name).write_text(OTHER_KEY)
        if "certificates of" in setup:
            for line in (["tls", "ca", "create"], ["tls", "cert", "create", "-server"]):
                subprocess.run([*PYCONSUL, *line], cwd=self.folder / "tls", check=True, capture_output=True)
        other = self._other(setup)
        if "same data directory" in setup:
            self.data = self.agents["n1"].data_dir
        run = Run(self, recording, self.data)
        try:
            numbers = SIGNAL.findall(setup)
            if numbers:
                self._until_signal(run)
                run.signal(signal.Signals[numbers[0]])
            if "again 2 s later" in setup:
                run.wait_entries(["starting leave"])
                run.signal(signal.SIGINT)
        finally:
            found = run.end()
            if other is not None:
                self._end_other()
        self.judge(recording, AGENT_EXCEPTIONS, found)
        self._look_at_files(recording)

    def _look_at_files(self, recording: Recording) -> None:
        """What the agent has left, where the recording's notes tell."""
        files = {str(path.relative_to(self.data)) for path in self.data.rglob("*") if path.is_file()}
        mode = stat.S_IMODE
        if recording.name == "single server, INFO log, SIGINT":
            assert files >= {"node-id", "raft/peers.info", "serf/local.snapshot", "serf/remote.snapshot"}
            node_id = self.data / "node-id"
            assert len(node_id.read_bytes()) == 36 and mode(node_id.stat().st_mode) == 0o600
        elif recording.name == "client agent without servers, SIGINT":
            assert files == {"checks/state/reserve", "node-id", "serf/last-run.json", "serf/local.snapshot"}
        elif recording.name == "dev mode with data-dir":
            assert files == {"node-id"}
        elif recording.name == "node-id given":
            assert "node-id" not in files
        elif recording.name == "log-file in a directory":
            (log,) = (self.folder / "logs").glob("consul-*.log")
            assert mode(log.stat().st_mode) == 0o640
            wait_for_log(log, "Shutdown without a Leave")
        elif recording.name == "log-file with a name and rotation by size":
            assert 1 <= len(list((self.folder / "logs").glob("my-*.txt"))) <= 3
        elif recording.name == "pid-file":
            assert not (self.folder / "c.pid").exists()

    def _until_signal(self, run: Run) -> None:
        recording = run.recording
        run.wait_running()
        if run.process.poll() is not None:
            return
        marks = ("Synced node info", "New leader elected", "joined: number", "Join cluster completed")
        before = recording.stdout.partition("Caught")[0]
        run.wait_entries([mark for mark in marks if mark in before])
        if "pid-file=c.pid" in str(recording.argv):
            assert (self.folder / "c.pid").read_text() == str(run.process.pid)
        if "SIGHUP" in recording.setup:
            run.signal(signal.SIGHUP)
            run.wait_entries(["signal=hangup"])
        if "SIGPIPE" in recording.setup:
            run.signal(signal.SIGPIPE)
            threading.Event().wait(0.2)

    def _other(self, setup: str) -> object:
        """The server that is there already, on the address .52; None when the recording knows none."""
        if not re.search(r"another server|server.* runs on 127\.0\.0\.52", setup):
            return None
        server = self.agent("n1", 52, "-bootstrap")
        server.start()
        server.wait_for_leader()
        return server

    def _end_other(self) -> None:
        self.agents.pop("n1").close()

    def _damage(self, data: Path) -> None:
        (data / "raft").mkdir(parents=True)
        (data / "raft" / "0000000001-00000000000000000001-0123456789abcdef0123456789abcdef.wal").write_text("no log")


def played(quick: bool) -> list[Recording]:
    """``quick``: those that a mistake in the configuration ends at the start."""
    return [
        each
        for each in runs()
        if each.title not in AGENT_NOT_PLAYED
        and quick == ("Error starting agent" in each.stdout and "Cluster Addr: 127.0.0.50" in each.stdout)
    ]


def play(folder: Path, recordings: Iterable[Recording]) -> None:
    stage = Agents(folder)
    try:
        for recording in recordings:
            stage.play_run(recording)
    finally:
        stage.close()
    stage.report("agents")


def shares(recordings: Iterable[Recording]) -> list[list[Recording]]:
    """As many lists as play at once; who goes on with the data of the one before stays with it."""
    found: list[list[Recording]] = [[] for _ in range(AT_ONCE)]
    number = 0
    for recording in recordings:
        number += not SAME_DATA.search(recording.setup)
        found[number % AT_ONCE].append(recording)
    return found


def test_agents_that_fail_to_start_print_what_consul_prints(tmp_path: Path) -> None:
    play(tmp_path, played(quick=True))


@pytest.mark.slow
@pytest.mark.timeout(1200)  # half a minute when nothing else runs
def test_running_agents_print_what_consul_prints(tmp_path: Path) -> None:
    folders = [tmp_path / str(number) for number in range(AT_ONCE)]
    for folder in folders:
        folder.mkdir()
    with ThreadPoolExecutor(AT_ONCE) as pool:
        list(pool.map(play, folders, shares(played(quick=False))))
