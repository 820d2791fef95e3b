"""Finds the product's regular expressions, and derives from each the texts that could make it backtrack."""

import ast
import importlib
import re
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path
from re import _compiler, _parser  # type: ignore[attr-defined]
from typing import Any

import pyconsul
import pyconsul_cli

_ALPHABET = "a0 A-/.=:\n\x80\ud800" + "".join(map(chr, range(128)))
_ANCHORED = {"match", "fullmatch"}
_METHODS = "match|fullmatch|search|sub|split|findall|finditer"


@cache
def sources() -> dict[str, str]:
    """The text of each module of the product, by its name."""
    roots = [Path(package.__path__[0]) for package in (pyconsul, pyconsul_cli)]
    return {
        ".".join(path.relative_to(root.parent).with_suffix("").parts): path.read_text()
        for root in roots
        for path in sorted(root.rglob("*.py"))
    }


def regexps() -> Iterator[tuple[str, re.Pattern[Any], Callable[[Any], object]]]:
    """Those in globals, and those in calls such as ``re.sub("…")``: a name, the pattern, and its slowest use."""
    for module, source in sources().items():
        if "re.compile(" in source:
            for name, value in vars(importlib.import_module(module)).items():
                if re.search(rf"^{name}\b", source, re.MULTILINE):
                    for pattern, method in _patterns_in(value):
                        methods = {method} if method else set(re.findall(rf"\b{name}\.({_METHODS})\b", source))
                        yield f"{module}.{name}", pattern, _use(pattern, methods)
        for node in ast.walk(ast.parse(source)) if re.search(rf"re\.({_METHODS})\(", source) else ():
            match node:
                case ast.Call(ast.Attribute(ast.Name("re"), method), [ast.Constant(str() | bytes() as text), *_]):
                    if method != "compile":
                        yield module, re.compile(text), _use(re.compile(text), {method})


def _patterns_in(value: Any) -> Iterator[tuple[re.Pattern[Any], str]]:
    if isinstance(value, re.Pattern):
        yield value, ""
    elif isinstance(getattr(value, "__self__", None), re.Pattern):
        yield value.__self__, value.__name__
    elif isinstance(value, tuple | list | dict):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _patterns_in(item)


def _use(pattern: re.Pattern[Any], methods: set[str]) -> Callable[[Any], object]:
    if methods and methods <= _ANCHORED:
        return pattern.fullmatch if "fullmatch" in methods else pattern.match
    return pattern.findall


def pumps(pattern: re.Pattern[Any]) -> list[tuple[str, str]]:
    """Pairs of a prefix and a unit to repeat: for each loop, its body after the text that leads to it, and both."""
    found: set[tuple[str, str]] = set()

    def examples(items: Any, before: str) -> list[str]:
        """Texts that the items match: one for each alternative."""
        texts = [""]
        for kind, value in items:
            lead = before + texts[0]
            if kind.name.endswith("_REPEAT"):
                units = examples(value[2], lead)
                for unit in filter(None, units if value[1] > 1 else ()):
                    found.update([(lead, unit), ("", lead + unit), (before, texts[0] + unit)])
                choices = [unit * max(1, value[0]) for unit in units]
            elif kind.name == "BRANCH":
                choices = [text for branch in value[1] for text in examples(branch, lead)]
            elif kind.name in ("SUBPATTERN", "ATOMIC_GROUP"):
                choices = examples(value[-1] if kind.name == "SUBPATTERN" else value, lead)
            elif kind.name == "LITERAL":
                choices = [chr(value)]
            elif kind.name in ("IN", "ANY", "NOT_LITERAL"):
                one = _compiler.compile(_parser.SubPattern(items.state, [(kind, value)]))
                choices = [next(filter(one.match, _ALPHABET))]
            else:
                choices = [""]
            texts = [text + choices[0] for text in texts] + [texts[0] + choice for choice in choices[1:]]
        return texts

    text = pattern.pattern if isinstance(pattern.pattern, str) else pattern.pattern.decode("latin-1")
    examples(_parser.parse(text, pattern.flags), "")
    return sorted(found)
