"""The files that the plugin saves for its next start."""

import pytest

from pyconsul.docker_network import saved_state
from pyconsul.docker_network.overlay.view import HOSTS, View
from pyconsul.docker_network.saved_state import load_addresses, load_view, save_addresses, save_view
from pyconsul.model.kv import KVEntry
from tests.support.paths import ROOT

VIEW = View([KVEntry(f"{HOSTS}docker1".encode(), b'{"address": "192.0.2.1"}', 0, 1, 2, 1, "session")])


def test_saved_overlay_state_is_loaded_with_its_hosts_and_sessions(tmp_path):
    assert load_view(tmp_path).hosts == {}
    save_view(tmp_path, VIEW)
    assert (load_view(tmp_path).hosts, load_view(tmp_path).sessions) == (VIEW.hosts, {"docker1": "session"})


@pytest.mark.parametrize("data", [b"", b"\0" * 100, b"{}", b'[["ZG9ja2VyLW5ldHdvcmsvbmV0d29ya3M=", "", 0, 1, 1]]'])
def test_a_damaged_overlay_state_file_is_ignored_with_a_warning(tmp_path, caplog, data):
    (tmp_path / saved_state.VIEW).write_bytes(data)
    assert load_view(tmp_path).entries() == []
    assert "Ignoring a damaged file" in caplog.text


def test_failure_to_save_the_overlay_state_file_causes_only_a_warning(tmp_path, caplog):
    (tmp_path / saved_state.VIEW).mkdir()
    save_view(tmp_path, VIEW)
    assert "Cannot save a file" in caplog.text


def test_saved_addresses_keep_their_order_and_a_damaged_list_is_ignored(tmp_path, caplog):
    assert load_addresses(tmp_path) == []
    save_addresses(tmp_path, addresses := [(7, "10.77.0.9"), (7, "fd00:5::2"), (3, "10.77.1.2")])
    assert load_addresses(tmp_path) == addresses
    save_addresses(tmp_path, [(7, "10.77.0")])
    assert load_addresses(tmp_path) == []
    assert "Ignoring a damaged file" in caplog.text


@pytest.mark.storage
def test_the_files_that_a_plugin_of_format_6_saved_are_loaded():
    folder = ROOT / "tests/releases/docker-network/246c517e"
    assert load_view(folder).entries() == VIEW.entries()
    assert load_addresses(folder) == [(7, "10.77.0.9"), (7, "fd00:5::2")]


def test_the_wireguard_key_is_private_and_is_not_used_by_a_clone_at_another_address(tmp_path):
    key = "B" * 42 + "A="
    saved_state.save_key(tmp_path, "10.0.0.1", key)
    assert (tmp_path / saved_state.KEY).stat().st_mode & 0o777 == 0o600
    assert [saved_state.load_key(tmp_path, address) for address in ("10.0.0.1", "10.0.0.2")] == [key, ""]
    saved_state.delete_key(tmp_path)
    assert saved_state.load_key(tmp_path, "10.0.0.1") == ""


def test_a_damaged_wireguard_key_is_ignored_and_stays_out_of_the_log(tmp_path, caplog):
    saved_state.save_key(tmp_path, "10.0.0.1", "B" * 43 + "=")
    assert saved_state.load_key(tmp_path, "10.0.0.1") == ""
    [record] = caplog.records
    assert record.message == "Ignoring a damaged file" and "BBBB" not in repr(vars(record))
