"""docs/design/architecture.md has all packages, in the order of their imports, and names functions that are there."""

import configparser
import re
from importlib import import_module
from operator import attrgetter

from tests.support.paths import ROOT

PAGE = (ROOT / "docs" / "design" / "architecture.md").read_text()


def test_the_table_of_packages_follows_the_layers_of_the_import_linter() -> None:
    settings = configparser.ConfigParser()
    settings.read(ROOT / ".importlinter")
    layers = settings["importlinter:contract:layers"]["layers"].split("\n")
    floor = {name.strip(): number for number, layer in enumerate(reversed(layers)) for name in layer.split("|")}
    del floor[""]
    table = PAGE.partition("| package | purpose")[2].partition("\n\n")[0]
    named = [name for row in table.splitlines()[2:] for name in re.findall(r"`(\w+)/?`", row.split("|")[1])]
    assert sorted(named) == sorted(floor)
    assert named == sorted(named, key=floor.__getitem__)


def test_the_functions_listed_on_the_path_of_a_request_exist() -> None:
    passed = re.findall(r"^\| `([\w.]+)` \| `([\w/]+)\.py` \|", PAGE, re.MULTILINE)
    assert ("Endpoint.dispatch", "api/endpoint") in passed
    for name, file in passed:
        assert callable(attrgetter(name)(import_module(f"pyconsul.{file.replace('/', '.')}"))), name
