"""When a change of configuration files counts."""

from __future__ import annotations

from pathlib import Path

from pyconsul.agent.process.file_watch import FileWatch


def test_a_change_counts_once_when_the_file_has_settled(tmp_path: Path) -> None:
    file = tmp_path / "a.hcl"
    file.write_text("a")
    watch = FileWatch(lambda: [str(path) for path in tmp_path.iterdir()])
    assert not watch.changed()
    file.write_text("half")
    assert not watch.changed(), "it may still be written"
    file.write_text("whole file")
    assert not watch.changed()
    assert watch.changed()
    assert not watch.changed()


def test_files_that_come_and_go_are_changes(tmp_path: Path) -> None:
    watch = FileWatch(lambda: [*map(str, tmp_path.glob("*.hcl")), str(tmp_path / "named")])
    (tmp_path / "b.hcl").write_text("b")
    assert [watch.changed(), watch.changed(), watch.changed()] == [False, True, False]
    (tmp_path / "b.hcl").unlink()
    assert [watch.changed(), watch.changed(), watch.changed()] == [False, True, False]
