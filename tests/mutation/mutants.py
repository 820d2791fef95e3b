"""Applies mutmut's mutation operators to the functions of a source file.

Not mutated: annotations, decorators, calls of ``logger``, ``len`` and ``isinstance``, and an ``invariant``'s message.
"""

import difflib
import textwrap
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

import libcst as cst
import libcst.matchers as m
from libcst.metadata import MetadataWrapper, PositionProvider
from mutmut.mutation.mutators import mutation_operators

LOG_CALL = m.Call(m.Attribute(m.Name("_logger") | m.Name("logger")))
LEFT_OUT = m.Annotation() | m.Decorator() | LOG_CALL | m.Call(m.Name("len") | m.Name("isinstance"))


@dataclass(frozen=True)
class Mutant:
    function: Function
    number: int

    def source(self) -> str:
        """The whole file with this mutation."""
        function = self.function
        text = textwrap.indent(function.variants[self.number], " " * function.indent)
        return "".join([*function.file[: function.line - 1], text, *function.file[function.last_line :]])

    @property
    def key(self) -> str:
        """Names the mutant without line numbers: the function, the old lines, and the new lines."""
        return self.function.keys[self.number]

    @property
    def changes_a_default(self) -> bool:
        """Whether the default of a parameter is mutated. Python evaluates it at import."""
        return self.number < len(list(mutations_in(self.function.node.params)))

    def diff(self) -> str:
        line, old, new = self.function.change(self.number)
        return "\n".join([f"{self.function.path}:{line}", *(f"  - {x}" for x in old), *(f"  + {x}" for x in new)])


@dataclass(eq=False)
class Function:
    path: Path
    file: list[str]
    name: str
    node: cst.FunctionDef
    """Without its decorators."""
    first_line: int
    """Of the first decorator, as in ``co_firstlineno``."""
    line: int
    last_line: int
    indent: int

    @cached_property
    def mutations(self) -> list[tuple[cst.CSTNode, cst.CSTNode]]:
        return list(mutations_in(self.node))

    @cached_property
    def variants(self) -> list[str]:
        return [code_of(self.node.deep_replace(old, new)) for old, new in self.mutations]

    @cached_property
    def lines(self) -> list[str]:
        return code_of(self.node).splitlines()

    def change(self, number: int) -> tuple[int, list[str], list[str]]:
        """The number of the first line that a mutant changes, the old lines, and the new lines."""
        new = self.variants[number].splitlines()
        edits = [edit for edit in difflib.SequenceMatcher(None, self.lines, new).get_opcodes() if edit[0] != "equal"]
        (_, start, _, new_start, _), (_, _, end, _, new_end) = edits[0], edits[-1]
        return self.line + start, *(
            [x.strip() for x in lines] for lines in (self.lines[start:end], new[new_start:new_end])
        )

    @cached_property
    def keys(self) -> list[str]:
        keys, seen = [], Counter[str]()
        for _, old, new in map(self.change, range(len(self.mutations))):
            key = f"{self.path.stem}.{self.name}: {' '.join(old)} => {' '.join(new)}".strip()
            seen[key] += 1
            keys.append(key if seen[key] == 1 else f"{key} ({seen[key]})")
        return keys


def code_of(node: cst.CSTNode) -> str:
    return cst.Module([]).code_for_node(node)


def mutations_in(node: cst.CSTNode) -> Iterator[tuple[cst.CSTNode, cst.CSTNode]]:
    """Pairs of a node and its replacement. Of a call of ``invariant``, only the condition is mutated."""
    if isinstance(node, cst.Annotation | cst.Decorator | cst.Call) and m.matches(node, LEFT_OUT):
        return
    if isinstance(node, cst.Call) and m.matches(node.func, m.Name("invariant")):
        yield from mutations_in(node.args[0])
        return
    for kind, _, operator in mutation_operators:
        if isinstance(node, kind):
            yield from ((node, mutated) for mutated in operator(node))
    for child in node.children:
        yield from mutations_in(child)


def mutants_of(path: Path) -> list[Mutant]:
    """The mutants of all functions and methods in a file. Code outside of them is not mutated, as in mutmut."""
    source = path.read_text()
    wrapper = MetadataWrapper(cst.parse_module(source))
    positions = wrapper.resolve(PositionProvider)

    def functions(parent: cst.Module | cst.BaseSuite, prefix: str) -> Iterator[Function]:
        for node in parent.body:
            if isinstance(node, cst.ClassDef):
                yield from functions(node.body, f"{prefix}{node.name.value}.")
            elif isinstance(node, cst.FunctionDef):
                start, end = positions[node].start, positions[node].end
                first_line = positions[(*node.decorators, node)[0]].start.line
                bare = node.with_changes(decorators=(), leading_lines=(), lines_after_decorators=())
                file, name = source.splitlines(keepends=True), prefix + node.name.value
                yield Function(path, file, name, bare, first_line, start.line, end.line, start.column)

    return [Mutant(f, number) for f in functions(wrapper.module, "") for number in range(len(f.mutations))]
