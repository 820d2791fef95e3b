"""What makes CI's stages isolated and repeatable: their network namespace, their versions and their examples."""

import json
import os
import re
import shutil
import subprocess
import sys
import tomllib

import grimp
import pytest
from packaging.requirements import Requirement

from tests.support import netns
from tests.support.paths import ROOT

EXAMPLES = """
import messages
import tests.conftest
from hypothesis import given, seed, strategies
seed(0)(given(strategies.text())(lambda text: print(ascii(text))))()
"""


def offline(*command):
    if reason := netns.reason_against():
        pytest.skip(reason)
    return subprocess.run([ROOT / ".ci/offline", *command], capture_output=True, text=True, check=False)


def test_the_namespace_of_the_tests_has_no_route_and_no_link_out():
    routes = json.loads(offline("ip", "-json", "route", "show", "table", "all").stdout)
    assert routes and all(route["table"] == "local" and "gateway" not in route for route in routes)
    links = json.loads(offline("ip", "-json", "-details", "link", "show", "up").stdout)
    assert [link["linkinfo"]["info_kind"] for link in links if link and link["ifname"] != "lo"] == ["bridge"]


def test_the_offline_wrapper_passes_on_the_exit_code_of_its_command():
    assert offline("sh", "-c", "exit 7").returncode == 7


def test_a_mistyped_stage_is_refused_before_any_stage_runs():
    done = subprocess.run([ROOT / ".ci/run", "check", "slwo"], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (1, "")
    assert "There is no stage slwo." in done.stderr and " slow " in done.stderr


def test_ci_tests_each_dependency_at_the_lowest_version_that_users_can_get():
    declared = tomllib.loads((ROOT / "pyproject.toml").read_text())
    project = declared["project"]
    groups = [declared["build-system"]["requires"], project["dependencies"], *project["optional-dependencies"].values()]
    pins = dict(line.lower().split("==") for line in (ROOT / ".ci/constraints.txt").read_text().splitlines())
    for requirement in (Requirement(each) for group in groups for each in group):
        assert requirement.name in pins, "add it to .ci/constraints.txt"
        assert f">={pins[requirement.name]}" in map(str, requirement.specifier), "raise its bound in pyproject.toml"


def test_the_clients_distribution_needs_what_the_servers_does_and_has_every_module_that_the_client_imports():
    server, client = (tomllib.loads((ROOT / each / "pyproject.toml").read_text()) for each in (".", "packaging/client"))
    assert client["project"]["requires-python"] == server["project"]["requires-python"]
    assert set(client["project"]["optional-dependencies"]["async"]) <= set(server["project"]["dependencies"])
    included = client["tool"]["hatch"]["build"]["targets"]["wheel"]["force-include"]
    packed = {each.removeprefix("../../").removesuffix(".py").replace("/", ".") for each in included}
    needed = grimp.build_graph("pyconsul", cache_dir=None).find_upstream_modules("pyconsul.client", as_package=True)
    assert needed and not {each for each in needed if packed.isdisjoint([each, ".".join(each.split(".")[:2])])}


@pytest.mark.gate
def test_the_examples_of_hypothesis_do_not_change_with_the_texts_in_the_source(tmp_path):
    def examples(word):
        (tmp_path / "messages.py").write_text(f"MESSAGES = {[f'{word} {number}' for number in range(1000)]}")
        environment = {**os.environ, "TEST_SEED": "", "PYTHONPATH": str(ROOT)}
        environment["HYPOTHESIS_STORAGE_DIRECTORY"] = str(ROOT / ".hypothesis")  # its Unicode tables take seconds
        return subprocess.check_output([sys.executable, "-B", "-c", EXAMPLES], cwd=tmp_path, env=environment)

    assert examples("before") == examples("after") != b""


def test_the_package_the_checkers_and_the_image_name_the_same_python():
    version = (ROOT / ".python-version").read_text().strip()
    declared = tomllib.loads((ROOT / "pyproject.toml").read_text())
    assert declared["project"]["requires-python"] == f">={version}"
    assert declared["tool"]["mypy"]["python_version"] == version
    assert declared["tool"]["ruff"]["target-version"] == f"py{version.replace('.', '')}"
    assert f"ARG PYTHON=python:{version}-slim\n" in (ROOT / "Dockerfile").read_text()


@pytest.mark.gate
@pytest.mark.parametrize(
    ("arguments", "selected"),
    [
        ([], {"plain"}),
        (["tests"], {"plain", "costly"}),
        (["-k", "costly"], {"costly"}),
        (["-m", "gate"], {"costly", "chosen"}),
        (["-m", "slow"], {"chosen", "long"}),
    ],
    ids=["default", "path", "keyword", "gate", "slow"],
)
def test_gate_tests_are_deselected_by_default_but_selected_by_path_keyword_or_marker(tmp_path, arguments, selected):
    shutil.copy(ROOT / "tests/support/selection.py", tmp_path / "conftest.py")
    options = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["pytest"]["ini_options"]["addopts"]
    (tmp_path / "pytest.ini").write_text(
        f"[pytest]\ntestpaths = tests\naddopts = {options}\nmarkers = gate\n slow\n soak"
    )
    (tmp_path / "tests").mkdir()
    for name, marks in {
        "plain": "",
        "costly": "mark.gate",
        "chosen": "mark.gate, mark.slow",
        "long": "mark.slow",
    }.items():
        source = f"from pytest import mark\npytestmark = [{marks}]\ndef test_{name}(): pass"
        (tmp_path / f"tests/test_{name}.py").write_text(source)
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", *arguments]
    environment = {**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    listed = subprocess.check_output(command, cwd=tmp_path, env=environment, text=True)
    assert set(re.findall(r"::test_(\w+)", listed)) == selected
