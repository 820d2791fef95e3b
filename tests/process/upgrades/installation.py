"""A copy of the program that can be uninstalled while it runs."""

import ast
import re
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
        return {name for name in self.imports(pid) if name.startswith("late:")}

    def unloaded(self, pid: int) -> set[str]:
        """The modules that the process lacks, although one of its own modules may import them later."""
        loaded = self.imports(pid) | set(sys.builtin_module_names)
        own = (name for name in loaded if name.startswith("pyconsul"))
        return {each for name in own for each in deferred_imports(name)} - loaded

    def imports(self, pid: int) -> set[str]:
        """What the process has imported, or tried to."""
        return set(Path(f"{self.folder}.{pid}.imports").read_text().split())


def deferred_imports(module: str):
    """What its functions import, and its lazy imports except those that serve only annotations or other modules."""
    source = Path(find_spec(module).origin).read_text()
    if not re.search(r"(  |lazy )(import|from) ", source):
        return
    nodes = list(running_code(ast.parse(source)))
    used = {node.id for node in nodes if isinstance(node, ast.Name)}
    for node in nodes:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            for inner in filter(is_import, ast.walk(node)):
                yield from modules_of(inner, inner.names)
        elif is_import(node) and node.is_lazy:
            needed = [each for each in node.names if (each.asname or each.name).partition(".")[0] in used]
            yield from modules_of(node, needed)


def running_code(node: ast.AST):
    """Like ``ast.walk``, without annotations and type aliases."""
    yield node
    annotation = getattr(node, "annotation", None) or getattr(node, "returns", None)
    for child in ast.iter_child_nodes(node):
        if child is not annotation and not isinstance(child, ast.TypeAlias):
            yield from running_code(child)


def is_import(node: ast.AST) -> bool:
    return isinstance(node, ast.Import | ast.ImportFrom)


def modules_of(statement: ast.Import | ast.ImportFrom, aliases: list[ast.alias]):
    for alias in aliases:
        if isinstance(statement, ast.Import):
            yield alias.name
        else:
            name = f"{statement.module}.{alias.name}"
            yield name if is_module(name) else statement.module


def is_module(name: str) -> bool:
    try:
        return find_spec(name) is not None
    except ModuleNotFoundError:
        return False
