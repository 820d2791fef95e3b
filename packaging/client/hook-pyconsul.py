"""Tells PyInstaller where the package ``pyconsul`` is, since no analysis of imports can follow pyconsul.py."""

from importlib.machinery import PathFinder
from pathlib import Path
from typing import Any


def pre_find_module_path(api: Any) -> None:
    found = PathFinder.find_spec("pyconsul", api.search_dirs)
    if found and found.origin and found.submodule_search_locations is None:  # It is not pyconsul-server's package.
        api.search_dirs = [str(Path(found.origin).with_name("pyconsul_client"))]
