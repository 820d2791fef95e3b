"""The crontab line of tutorial/lock-a-job.md works on a secured host, with cron's environment and the page's rules."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.kit.processes import AddressBlock, AgentProcess, closing_agents, wait_for
from tests.support.paths import ROOT

pytestmark = [pytest.mark.access_control, pytest.mark.slow]
PAGE = (ROOT / "docs/tutorial/lock-a-job.md").read_text()


def test_the_crontab_line_for_a_secured_host_runs_the_job_once(tmp_path):
    def shell(line):
        environ = {"PATH": f"{Path(sys.executable).parent}:/usr/bin:/bin", "SHELL": "/bin/sh"}
        return subprocess.run(["sh", "-c", line], cwd=tmp_path, env=environ, capture_output=True, text=True)

    [rules] = re.findall(r"```hcl\n(.*?)```", PAGE, re.DOTALL)
    [line] = re.findall(r"^0 3 \* \* \* +root +(.*profile\.d.*)", PAGE, re.MULTILINE)
    (tmp_path / "job.hcl").write_text(rules)
    host = tmp_path / "secured/node1"
    with AddressBlock() as block, closing_agents(agents := []):
        assert shell(f"pyconsul secure secured -host node1={block.address(1)}").returncode == 0
        profile = host / "etc/profile.d/pyconsul.sh"
        profile.write_text(profile.read_text().replace("=/etc/", f"={host}/etc/"))
        agents.append(server := AgentProcess("node1", block.address(1), tmp_path, []))
        server.arguments = [f"-config-dir={host}/etc/pyconsul.d", f"-data-dir={server.data_dir}"]
        server.start(wait=False)
        operator = ". secured/use.sh && pyconsul"
        wait_for("the node is registered", lambda: "node1" in shell(f"{operator} catalog nodes").stdout)
        shell(f"{operator} acl policy create -name=job -rules=@job.hcl")
        token = re.search(r"SecretID: +(\S+)", shell(f"{operator} acl token create -policy-name=job").stdout)[1]
        (tmp_path / "backup.token").write_text(token)

        line = line.replace("/etc/", f"{host}/etc/").replace("/root/", "").replace("/usr/local/bin/backup", "echo runs")
        runs = [shell(line) for _ in range(2)]
        assert [(each.returncode, each.stdout + each.stderr) for each in runs] == [(0, "runs\n"), (0, "")]
