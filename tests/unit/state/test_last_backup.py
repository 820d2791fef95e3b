"""What the leader records of the snapshot agents' services."""

import msgspec
import pytest

from pyconsul.codec.duration import SECOND
from pyconsul.codec.times import parse_time
from pyconsul.model.catalog import LAST_SNAPSHOT, SNAPSHOT_SERVICE, Service
from pyconsul.state.last_backup import KEY, LastBackup, last_backup, next_record
from pyconsul.state.store import Store

OLD, NEW, NOW, FUTURE = (f"{year}-01-01T00:00:00Z" for year in (2020, 2021, 2022, 2023))


@pytest.mark.parametrize(
    ("known", "reported", "expected"),
    [
        pytest.param(None, [], None, id="no backups are set up"),
        pytest.param(None, [None, "no time"], None, id="the services are not those of snapshot agents"),
        pytest.param(None, [""], LastBackup(NOW, False), id="a snapshot agent begins"),
        pytest.param(LastBackup(OLD, False), [""], None, id="it has never worked"),
        pytest.param(LastBackup(NEW, False), [OLD], LastBackup(OLD, True), id="it finds an old backup"),
        pytest.param(LastBackup(OLD, True), ["", NEW, OLD], LastBackup(NEW, True), id="the newest counts"),
        pytest.param(LastBackup(NEW, True), [NEW], None, id="nothing has changed"),
        pytest.param(LastBackup(NEW, True), [], None, id="it has stopped"),
        pytest.param(LastBackup(NEW, True), [""], None, id="a standby has an empty folder"),
        pytest.param(LastBackup(NEW, True), [OLD], None, id="a standby has older backups"),
        pytest.param(LastBackup(FUTURE, True), [FUTURE], None, id="its clock is ahead"),
        pytest.param(LastBackup(FUTURE, True), [NEW], LastBackup(NEW, True), id="its clock was corrected"),
    ],
)
def test_last_backup_record_follows_the_newest_time_that_snapshot_agents_report(
    known: LastBackup | None, reported: list[str | None], expected: LastBackup | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    store = Store()
    services = [Service("n", "i", "s", meta=None if text is None else {LAST_SNAPSHOT: text}) for text in reported]
    monkeypatch.setattr(store.catalog, "instances", {SNAPSHOT_SERVICE: services}.get)
    if known is not None:
        store.kv.set(1, KEY, msgspec.json.encode(known), 0)
    assert next_record(store, parse_time(NOW) / SECOND) == expected


@pytest.mark.parametrize("value", [b"", b"[]", b'{"Time": "soon", "Saved": true}', b'{"Time": "\xff", "Saved": true}'])
def test_malformed_last_backup_value_reads_as_none(value: bytes) -> None:
    store = Store()
    store.kv.set(1, KEY, value, 0)
    assert last_backup(store) is None
