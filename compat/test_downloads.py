"""A failed download or build fails CI's first stage, and no test downloads what that stage does not know."""

import inspect
import re
from unittest import SkipTest
from unittest.mock import Mock

import pytest

from compat import downloads, fetching


@pytest.fixture(autouse=True)
def no_delays(monkeypatch):
    monkeypatch.setattr(downloads, "RETRY_DELAYS_SECONDS", (0, 0))


def test_failing_download_is_tried_up_to_three_times_but_a_failing_build_only_once():
    jobs = {
        "flaky": Mock(side_effect=[SkipTest(), SkipTest(), None]),
        "gone": Mock(side_effect=SkipTest()),
        "broken": Mock(side_effect=fetching.BuildError()),
    }
    assert downloads.get_all({}, jobs) == ["gone", "broken"]
    assert [job.call_count for job in jobs.values()] == [3, 3, 1]


def test_failed_download_leaves_no_partial_files_in_the_cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    with pytest.raises(SkipTest, match="cannot be fetched here: refused"):
        fetching.cached("peer", [], lambda folder: fetching.download(folder, "sh", "-c", ">half; echo refused; false"))
    fill = Mock()
    assert not (fetching.cached("peer", [], fill) / "half").exists()
    fetching.cached("peer", [], fill)
    fill.assert_called_once()


@pytest.mark.slow
def test_go_syntax_error_raises_build_error_even_if_an_earlier_build_is_cached(tmp_path, monkeypatch):
    monkeypatch.setenv("GOCACHE", fetching.download(tmp_path, fetching.tool("go"), "env", "GOCACHE").strip())
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    (tmp_path / "go.mod").write_text("module example\n")
    (tmp_path / "main.go").write_text("package main\nfunc main() {}\n")
    assert fetching.go_program("example", tmp_path, "build", *fetching.QUICK_BUILD).exists()
    (tmp_path / "main.go").write_text("package main\nfunc main() {\n")
    with pytest.raises(fetching.BuildError, match="syntax error"):
        fetching.go_program("example", tmp_path, "build", *fetching.QUICK_BUILD)


def test_every_download_function_is_in_the_job_lists_that_ci_prefetches():
    """One that it lacked would go unnoticed on a machine whose cache has it."""
    jobs = [*downloads.GO_BUILDS.values(), *downloads.OTHERS.values(), *downloads.ONLY_FOR_THE_FULL_SUITE.values()]
    functions = filter(inspect.isfunction, vars(downloads).values())
    declared = {function for function in functions if "fetching." in inspect.getsource(function)}
    assert declared and declared <= {getattr(job, "func", job) for job in jobs}

    uses_fetching = re.compile(r"from compat import .*fetching|from compat\.fetching import (?!run\n)")
    users = {path.name for path in downloads.HERE.rglob("*.py") if uses_fetching.search(path.read_text())}
    assert users == {"downloads.py", "consul_release.py", "test_downloads.py"}
