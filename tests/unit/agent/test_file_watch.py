"""When a change of configuration files counts."""

import os
from pathlib import Path

from pyconsul.agent.process.file_watch import FileWatch, stamp_files


def test_file_change_is_reported_once_after_writes_stop(tmp_path: Path) -> None:
    file = tmp_path / "a.hcl"
    file.write_text("a")
    watch = FileWatch(lambda: [str(path) for path in tmp_path.iterdir()], stamp_files([str(file)]))
    assert not watch.changed()
    file.write_text("half")
    assert not watch.changed(), "it may still be written"
    file.write_text("whole file")
    assert not watch.changed()
    assert watch.changed()
    assert not watch.changed()


def test_created_and_deleted_files_are_reported_as_changes(tmp_path: Path) -> None:
    named = str(tmp_path / "named")
    watch = FileWatch(lambda: [*map(str, tmp_path.glob("*.hcl")), named], stamp_files([named]))
    (tmp_path / "b.hcl").write_text("b")
    assert [watch.changed(), watch.changed(), watch.changed()] == [False, True, False]
    (tmp_path / "b.hcl").unlink()
    assert [watch.changed(), watch.changed(), watch.changed()] == [False, True, False]


def test_new_mtime_of_a_named_pipe_is_not_reported_as_a_change(tmp_path: Path) -> None:
    os.mkfifo(pipe := str(tmp_path / "a.hcl"))
    watch = FileWatch(lambda: [pipe], stamp_files([pipe]))
    os.utime(pipe, (1, 1))
    assert [watch.changed(), watch.changed()] == [False, False]
