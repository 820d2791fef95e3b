"""The modules of the web UI import each other in no circle."""

import graphlib
import re

import pytest

from tests.ui.node_modules import SOURCES

IMPORT = re.compile(r'^(?:import|export) (?!type )(?:[^;"]* from )?"(\.[^"]+)";', re.MULTILINE)
"""Leaves out `import type`, which the build erases."""


def test_no_module_imports_itself_through_others():
    """In a circle, a module may run before the constants that it imports exist."""
    root = (SOURCES / "src").resolve()
    imports = {
        str(path.relative_to(root).with_suffix("")): {
            str((path.parent / name).resolve().relative_to(root)) for name in IMPORT.findall(path.read_text())
        }
        for path in root.rglob("*.ts*")
    }
    assert {"app", "router"} <= imports["main"]
    try:
        graphlib.TopologicalSorter(imports).prepare()
    except graphlib.CycleError as error:
        circle = " imports ".join(reversed(error.args[1]))
        pytest.fail(f"{circle}: move what they share into a module that imports none of them")
