"""Logging to a file as docs/reference/process.md says."""

from pathlib import Path

from tests.kit.processes import wait_for, whole_cluster
from tests.support.procedure import Procedure


def test_the_log_file_is_rotated_and_a_reload_raises_its_level(tmp_path: Path) -> None:
    """The files are smaller than on the page, so that a few requests fill them."""
    logs, settings = tmp_path / "logs", tmp_path / "log.hcl"
    logs.mkdir()
    with Procedure(
        "reference/process.md", "Log to a file", tmp_path, {"/var/log/pyconsul": logs, "104857600": 1000}
    ) as page:
        page.leave_out("systemctl edit", because="compat/platforms/systemd tests LogsDirectory")
        page.leave_out("monitor", because="it runs until it is interrupted")
        settings.write_text(page.configuration())
        with whole_cluster(tmp_path, 1, [f"-config-file={settings}"]) as cluster:
            [agent] = cluster.agents
            first = set(logs.glob("agent-*.log"))
            assert first and "[DEBUG]" not in agent.log()

            settings.write_text(page.configuration().replace('"info"', page.span("log_level = ").split()[-1]))
            page.run("reload", agent)

            def first_files_are_deleted() -> bool:
                agent.kv_get("key")
                return not first & set(logs.iterdir())

            wait_for("the first files are deleted", first_files_are_deleted)
    page.says("keep seven old files")
    assert len(list(logs.iterdir())) == 8
    assert any("[DEBUG]" in file.read_text() for file in logs.iterdir())
