"""The file from which names resolve while the store is unavailable."""

import pytest

from pyconsul.docker_network.overlay.view import HOSTS, View
from pyconsul.docker_network.saved_view import NAME, load_view, save_view
from pyconsul.model.kv import KVEntry

VIEW = View([KVEntry(f"{HOSTS}docker1".encode(), b'{"address": "192.0.2.1"}', 0, 1, 2, 1, "session")])


def test_a_saved_view_is_loaded_with_its_sessions(tmp_path):
    assert load_view(tmp_path).hosts == {}
    save_view(tmp_path, VIEW)
    assert (load_view(tmp_path).hosts, load_view(tmp_path).sessions) == (VIEW.hosts, {"docker1": "session"})


@pytest.mark.parametrize("data", [b"", b"\0" * 100, b"{}", b'[["ZG9ja2VyLW5ldHdvcmsvbmV0d29ya3M=", "", 0, 1, 1]]'])
def test_a_damaged_saved_view_is_ignored_with_a_warning(tmp_path, caplog, data):
    (tmp_path / NAME).write_bytes(data)
    assert load_view(tmp_path).entries() == []
    assert "Ignoring a damaged file" in caplog.text


def test_a_view_that_cannot_be_saved_causes_only_a_warning(tmp_path, caplog):
    (tmp_path / NAME).mkdir()
    save_view(tmp_path, VIEW)
    assert "Cannot save the names" in caplog.text
