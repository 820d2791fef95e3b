"""A copy of the program that can be uninstalled while it runs."""

import ast
import shutil
import sys
from importlib.util import find_spec
from pathlib import Path

from tests.support.paths import ROOT

MAIN = """\
import os, sys

folder = os.path.dirname(__file__)
imports = open(f"{folder}.{os.getpid()}.imports", "w", buffering=1)
print(*sys.modules, file=imports)


class Finder:
    def find_spec(name, *_):
        if not os.path.exists(__file__):  # the packages replace Python and the libraries, too
            print(f"late:{name}", file=imports)
            raise ModuleNotFoundError(name)
        print(name, file=imports)


sys.meta_path.insert(0, Finder)
from pyconsul_cli.main import main

sys.exit(main())
"""


class Installation:
    """``program``: the command that runs it."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.program = (sys.executable, "-I", str(folder))
        for package in (ROOT / "pyconsul", ROOT / "cli/pyconsul_cli"):
            shutil.copytree(package, folder / package.name)
        (folder / "__main__.py").write_text(MAIN)

    def replace(self) -> None:
        """From now on, its processes can import nothing, and new ones find only a package that raises."""
        shutil.rmtree(self.folder)
        (self.folder / "pyconsul").mkdir(parents=True)
        (self.folder / "pyconsul/__init__.py").write_text("raise ImportError('another version')")

    def late_imports(self, pid: int) -> set[str]:
        """What the process has tried to import after ``replace``."""
        return {name for name in self._imports(pid) if name.startswith("late:")}

    def unloaded(self, pid: int) -> set[str]:
        """The modules that the process lacks, although a function in one of its own modules imports them."""
        loaded = self._imports(pid) | set(sys.builtin_module_names)
        own = (name for name in loaded if name.startswith("pyconsul"))
        return {each for name in own for each in imports_in_functions(name)} - loaded

    def _imports(self, pid: int) -> set[str]:
        return set(Path(f"{self.folder}.{pid}.imports").read_text().split())


def imports_in_functions(module: str):
    source = Path(find_spec(module).origin).read_text()
    if "  import " not in source and "  from " not in source:
        return
    for function in ast.walk(ast.parse(source)):
        for node in ast.walk(function) if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef) else ():
            if isinstance(node, ast.Import):
                yield from (alias.name for alias in node.names)
            elif isinstance(node, ast.ImportFrom):
                yield node.module
                yield from filter(is_module, (f"{node.module}.{alias.name}" for alias in node.names))


def is_module(name: str) -> bool:
    try:
        return find_spec(name) is not None
    except ModuleNotFoundError:
        return False
