"""The texts that a program can print, taken from its source."""

import ast
import re
from collections.abc import Iterable
from pathlib import Path

from tests.support.paths import ROOT

CITATION = re.compile(r"""(?:["']([^"'\n]+)["'] in )?(docs/[\w/-]+\.md)(?:, "([^"\n]+)")?""")
"""A page of the manual, with a heading before or after it."""


def string_literals(node: ast.AST) -> list[str]:
    """The strings below ``node``, without docstrings. Each field of an f-string becomes an ellipsis."""
    match node:
        case ast.Expr(value=ast.Constant()):
            return []
        case ast.Constant(value=str(text)):
            return [text]
        case ast.Constant(value=bytes(data)):
            return [data.decode("latin-1")]
        case ast.JoinedStr(values=parts):
            return ["".join(str(part.value) if isinstance(part, ast.Constant) else "…" for part in parts)]
    return [text for child in ast.iter_child_nodes(node) for text in string_literals(child)]


def strings_in(files: Iterable[Path]) -> str:
    """The strings of these Python files, one below the other."""
    return "\n".join(text for file in files for text in string_literals(ast.parse(file.read_bytes())))


def citations(strings: str) -> set[tuple[str, str]]:
    """Each page of the manual that the strings cite, with the cited heading, or "" if they cite the whole page."""
    return {(page, before or after) for before, page, after in CITATION.findall(strings)}


def is_in_manual(page: str, heading: str) -> bool:
    file = ROOT / page
    return file.is_file() and (not heading or f"# {heading}\n" in file.read_text("utf-8"))
