"""The warning for root on another user's data."""

import logging
import os

import pytest

from pyconsul.agent.process.data_owner import warn_of_other_owner
from pyconsul.logs.log_lines import text_line

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")


@pytest.mark.parametrize(("given_away", "warnings"), [((), 0), ((".",), 1), (("node-id",), 1), ((".", "node-id"), 1)])
def test_root_is_warned_once_if_the_directory_or_the_node_id_has_another_owner(tmp_path, caplog, given_away, warnings):
    (tmp_path / "node-id").touch()
    for name in given_away:
        os.chown(tmp_path / name, 8500, 8501)
    warn_of_other_owner(tmp_path, logging.getLogger("test"))
    assert [f"chown -R 8500:8501 {tmp_path}" in text_line(each) for each in caplog.records] == [True] * warnings


def test_suggested_chown_command_names_the_target_of_a_symlinked_data_dir(tmp_path, caplog):
    data, link = tmp_path / "private data", tmp_path / "link"
    data.mkdir()
    link.symlink_to(data)
    os.chown(data, 8500, 8501)
    warn_of_other_owner(link, logging.getLogger("test"))
    assert f"chown -R 8500:8501 '{data}'" in text_line(caplog.records[0])
