"""Finding the holder of a lock and breaking the lock (runbook.md), on a plain and on a secured cluster."""

import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.kit.processes import HTTP_PORT, AddressBlock, AgentProcess, agent_at, closing_agents, wait_for
from tests.support.procedure import Procedure

pytestmark = [
    pytest.mark.consensus,
    pytest.mark.slow,
    pytest.mark.timeout(300),
    pytest.mark.skipif(not shutil.which("curl"), reason="curl is not on this machine"),
]

SESSION_ON_THE_PAGE = "e9881ae8-287b-4c85-95c5-4cb8bcba91d0"
REPORT = "#!/bin/sh\nwhile [ -e hang ]; do sleep 0.1; done\n"
"""The job that holds the lock. It hangs as long as the file ``hang`` exists."""


def secured_server(page: Procedure, address: str) -> AgentProcess:
    done = page.shell(f"pyconsul secure secured -host node1={address}")
    assert done.returncode == 0, done
    server = AgentProcess("node1", address, page.folder, [])
    server.arguments = [f"-config-dir={page.folder}/secured/node1/etc/pyconsul.d", f"-data-dir={server.data_dir}"]
    return server


def login_script(shell: str, address: str, folder: Path) -> str:
    """What the reader's shell has run before the page's commands."""
    if shell == "plain":
        return f"export CONSUL_HTTP_ADDR={address}:{HTTP_PORT}"
    if shell == "use.sh":
        return ". secured/use.sh"
    host = folder / "secured/node1"
    profile = (host / "etc/profile.d/pyconsul.sh").read_text().replace("=/etc/", f"={host}/etc/")
    return f"{profile}\nexport CONSUL_HTTP_TOKEN=$(cat secured/operator.token)"


@contextmanager
def hanging_job(page: Procedure) -> Iterator[None]:
    job, hang = page.folder / "report.sh", page.folder / "hang"
    job.write_text(REPORT)
    job.chmod(0o755)
    hang.touch()
    command = ["bash", "-c", "exec pyconsul lock jobs/report ./report.sh"]
    with subprocess.Popen(command, cwd=page.folder, env=page.environment, stdin=subprocess.DEVNULL) as holder:
        try:
            yield
        finally:
            hang.unlink()
            holder.terminate()


@pytest.mark.parametrize(
    "shell",
    [
        pytest.param("plain", marks=pytest.mark.gate),
        pytest.param("use.sh", marks=pytest.mark.slow),
        pytest.param("secured host", marks=pytest.mark.explore),
    ],
)
def test_the_holder_of_a_stuck_lock_is_found_and_its_lock_is_broken(tmp_path: Path, shell: str) -> None:
    page = Procedure("operate/runbook.md", "A lock is stuck", tmp_path, {"KEY": "jobs/report/.lock"})
    with AddressBlock() as block, closing_agents(agents := []), page:
        address = block.address(1)
        if shell == "plain":
            agents.append(agent_at("node1", address, tmp_path, "-server", "-bootstrap"))
        else:
            agents.append(secured_server(page, address))
        agents[0].start(wait=False)
        (tmp_path / "login.sh").write_text(f"{login_script(shell, address, tmp_path)}\n{page.command('api() {')}\n")
        page.environment |= {"BASH_ENV": str(tmp_path / "login.sh"), "no_proxy": "*"}
        wait_for("the server accepts writes", lambda: page.shell("pyconsul kv put served 1").returncode == 0)

        def next_job_runs(timeout: str) -> bool:
            return page.shell(f"pyconsul lock -timeout={timeout} jobs/report true").returncode == 0

        with hanging_job(page):
            key = wait_for("the job has the lock", lambda: page.run("-detailed KEY"))
            (page.placeholders[SESSION_ON_THE_PAGE],) = re.findall(r"Session +(\S+)", key)
            page.run("-detailed jobs/")
            page.run("session/info")
            assert not next_job_runs("100ms")
            page.run("session/destroy")
            page.says("The next program gets the lock after the session's lock-delay")
            assert next_job_runs("2m")
