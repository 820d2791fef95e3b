"""docs/design/architecture.md has all packages, in the order of their imports, and names functions that are there."""

import configparser
import re
from importlib import import_module
from operator import attrgetter

from tests.support.paths import ROOT

PATH = "docs/design/architecture.md"
PAGE = (ROOT / PATH).read_text()


def is_function(name: str, file: str) -> bool:
    try:
        return callable(attrgetter(name)(import_module(f"pyconsul.{file.replace('/', '.')}")))
    except ModuleNotFoundError, AttributeError:
        return False


def test_the_table_of_packages_follows_the_layers_of_the_import_linter() -> None:
    settings = configparser.ConfigParser()
    settings.read(ROOT / ".importlinter")
    layers = settings["importlinter:contract:layers"]["layers"].split("\n")
    floor = {name.strip(): number for number, layer in enumerate(reversed(layers)) for name in layer.split("|")}
    del floor[""]
    table = PAGE.partition("| package | purpose")[2].partition("\n\n")[0]
    named = [name for row in table.splitlines()[2:] for name in re.findall(r"`(\w+)/?`", row.split("|")[1])]
    assert sorted(named) == sorted(floor), (
        f"name each package once in the table of {PATH}, and once in the layers of .importlinter. "
        f"These do not match: {sorted(name for name in {*named, *floor} if named.count(name) != (name in floor))}"
    )
    ordered = sorted(named, key=floor.__getitem__)
    assert named == ordered, f"order the table of packages in {PATH} as the layers of .importlinter: {ordered}"


def test_the_functions_listed_on_the_path_of_a_request_exist() -> None:
    passed = re.findall(r"^\| `([\w.]+)` \| `([\w/]+)\.py` \|", PAGE, re.MULTILINE)
    assert ("Endpoint.dispatch", "api/endpoint") in passed, f"keep the form | `function` | `file.py` | in {PATH}"
    gone = [f"{name} in {file}.py" for name, file in passed if not is_function(name, file)]
    assert not gone, f"correct the rows of {PATH} that name these functions, which do not exist: {gone}"
