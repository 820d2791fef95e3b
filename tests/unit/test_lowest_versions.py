"""The release step that installs the lower bounds knows each dependency."""

import runpy
import tomllib

import pytest

from tests.support.paths import ROOT

SCRIPT = runpy.run_path(str(ROOT / "packaging/lowest_versions.py"))


def pins(dependencies, **extras):
    return SCRIPT["lowest_versions"]({"dependencies": dependencies, "optional-dependencies": extras})


def test_each_dependency_has_a_lower_bound_and_existing_tests_listed_for_it():
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    assert SCRIPT["lowest_versions"](project).keys() == SCRIPT["TESTS"].keys()
    assert [path for paths in SCRIPT["TESTS"].values() for path in paths.split() if not (ROOT / path).exists()] == []


def test_runtime_extras_are_pinned_to_their_lower_bounds_but_the_test_extra_is_not():
    found = pins(["a>=1.2,<2", "b>=3; os_name != 'nt'"], s3=["c>=4"], aws=["c>=4"], test=["d>=5"])
    assert list(found.values()) == ["a==1.2", "b==3; os_name != 'nt'", "c==4"]


@pytest.mark.parametrize(("dependencies", "error"), [(["a"], "no lower bound"), (["a>=1", "a>=2"], "two lower bounds")])
def test_a_dependency_with_no_lower_bound_or_with_two_is_refused(dependencies, error):
    with pytest.raises(ValueError, match=error):
        pins(dependencies)
