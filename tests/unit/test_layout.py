"""``tests`` and ``compat`` are packages that share ``tests.support`` and nothing else."""

import ast
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.paths import ROOT


def imported_by(path: Path) -> Iterator[str]:
    """Full names of what is imported from the two packages. Each ends with a dot."""
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.Import | ast.ImportFrom):
            start = f"{node.module}." if isinstance(node, ast.ImportFrom) else ""
            names = (f"{start}{alias.name}." for alias in node.names)
            yield from (name for name in names if name.startswith(("tests.", "compat.")))


@pytest.mark.parametrize("package", ["tests", "compat", "tests.support"])
def test_a_package_imports_only_itself_and_the_support_code(package: str) -> None:
    files = (ROOT / package.replace(".", "/")).rglob("*.py")
    imports = [(str(path), name) for path in files for name in imported_by(path)]
    assert imports
    assert [(path, name) for path, name in imports if not name.startswith((f"{package}.", "tests.support."))] == []


def test_every_folder_with_modules_is_a_package() -> None:
    folders = {path.parent for top in ("tests", "compat") for path in (ROOT / top).rglob("*.py")}
    assert [folder for folder in folders if not (folder / "__init__.py").exists()] == []
