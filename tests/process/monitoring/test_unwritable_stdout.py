"""An agent whose stdout takes nothing, not even the banner."""

import sys
from pathlib import Path

from tests.kit.processes import Cluster

WITH_CLOSED_PIPE = "import os, sys; r, w = os.pipe(); os.close(r); os.dup2(w, 1); os.execvp(sys.argv[1], sys.argv[1:])"
"""A program that runs its arguments with a pipe as stdout that has no reader."""


def test_agent_with_a_closed_pipe_as_stdout_serves_and_writes_its_log_file(tmp_path: Path) -> None:
    with Cluster(tmp_path, size=1, extra=[f"-log-file={tmp_path}/file.log"]) as cluster:
        agent = cluster.agents[0]
        agent.command = [sys.executable, "-c", WITH_CLOSED_PIPE, *agent.command]
        cluster.start()
        agent.kv_put("a", b"1")
        assert agent.terminate() == 1, "the usual exit code of a server that stops without leaving"
        assert agent.log() == "", "nothing is printed on stderr"
    (file,) = tmp_path.glob("file-*.log")
    assert "Exit code" in file.read_text(encoding="utf-8")
