"""Exit codes and refusals that the documentation promises for commands, and that no other test asks for."""

import base64
import json
from pathlib import Path

from pyconsul.raft.messages import NORMAL, Entry, HardState
from pyconsul.storage.raft_storage import RaftStorage
from tests.kit.memory_thread import running_local_server
from tests.unit.cli.conftest import Run


def test_debug_wal_exits_with_1_if_the_log_is_damaged(run: Run, tmp_path: Path) -> None:
    storage = RaftStorage.open(tmp_path / "raft")
    storage.save(HardState(1), [Entry(1, 1, NORMAL, b"intact")])
    storage.close()
    assert run("debug", "wal", str(tmp_path))[0] == 0
    [segment] = (tmp_path / "raft").glob("*.wal")
    segment.write_bytes(segment.read_bytes().replace(b"intact", b"broken"))
    code, out, _ = run("debug", "wal", str(tmp_path))
    assert code == 1 and f"damaged: {segment}" in out


def test_kv_import_stops_at_the_first_error_and_keeps_what_it_has_written(run: Run) -> None:
    values = {"before": b"x", "large": bytes(600_000), "after": b"x"}
    export = json.dumps([{"key": key, "value": base64.b64encode(value).decode()} for key, value in values.items()])
    with running_local_server() as address:
        environ = {"CONSUL_HTTP_ADDR": address}
        code, _, err = run("kv", "import", "-", stdin=export.encode(), environ=environ)
        assert code == 1 and "for key large" in err
        assert run("kv", "get", "-keys", environ=environ)[1] == "before\n"


def test_docker_network_status_exits_with_2_and_a_remedy_if_the_plugin_is_not_running(run: Run, tmp_path: Path) -> None:
    with running_local_server() as address:
        sockets = f"-socket={tmp_path / 'plugin'}", f"-engine={tmp_path / 'engine'}"
        code, out, _ = run("docker-network", "status", *sockets, environ={"CONSUL_HTTP_ADDR": address})
    assert code == 2 and "The plugin does not run on this host" in out and "systemctl start" in out
