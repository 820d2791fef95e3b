"""The part of Go's ``text/template`` that configurations use.

It has pipelines, parentheses, variables, fields, ``if``, ``with``, ``range``, comments, trimming, and the functions in
``BUILTINS``. Values are strings, integers, booleans, tuples (Go's slices), and objects with a ``field`` method.
"""

import codecs
import operator
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from pyconsul.codec.go_numbers import parse_int_literal
from pyconsul.codec.quote import quote
from pyconsul.errors import DecodeError

TEXT_MAX = 4096
"""The maximum length of a template, in characters."""
DEPTH_MAX = 32
STEPS_MAX = 10_000
"""The number of steps after which the evaluation of a template is aborted."""
LENGTH_MAX = 65_536
"""The maximum length of any string or list that a template produces, including its output."""

_SPACE = " \t\r\n"
_COMMENT = re.compile(r"/\*.*?\*/([ \t\r\n]-)?\}\}", re.DOTALL)
_TOKEN = re.compile(
    r"""(?P<close>(?:[ \t\r\n]+-)?\}\}) | (?P<space>[ \t\r\n]+) | (?P<sign>:=|[=|(),])
    | (?P<string>"(?:[^"\\\n]|\\.)*"|`[^`]*`) | (?P<number>[+-]?[0-9]\w*)
    | (?P<variable>\$\w*) | (?P<field>\.[^\W\d]\w*) | (?P<dot>\.) | (?P<name>\w+)""",
    re.VERBOSE,
)
_ESCAPE = re.compile(r'\\(?:[abfnrtv\\"]|x[0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|[0-3][0-7]{2}|(?P<unknown>.))')
_ENDS_COMMAND = ("|", ")", "close")


class Function(NamedTuple):
    """A function that templates can call.

    ``parameters`` has the types of its parameters. With ``more``, any number of further arguments of any type may
    follow.
    """

    call: Callable[..., Any]
    parameters: tuple[type, ...] = ()
    more: bool = False


class _Token(NamedTuple):
    kind: str
    text: str


class _Operand(NamedTuple):
    """A term in a template command. ``kind`` is ``constant``, ``dot``, ``variable``, ``function`` or ``pipeline``."""

    kind: str
    value: Any = None
    fields: tuple[str, ...] = ()


class _Pipeline(NamedTuple):
    commands: list[list[_Operand]]
    variables: list[str]
    declares: bool


class _Block(NamedTuple):
    """An ``if``, ``with`` or ``range`` block of a template, with its body and its ``else`` branch."""

    keyword: str
    pipeline: _Pipeline
    body: list[_Node]
    otherwise: list[_Node]


class _Jump(NamedTuple):
    """A ``break`` or ``continue`` action in a template."""

    keyword: str


_Node = str | _Pipeline | _Block | _Jump


def render(text: str, functions: Mapping[str, Function], data: object) -> str:
    """Renders a template, with ``data`` as the initial value of ``.``.

    Raises DecodeError for an invalid template. Exceptions from ``functions`` propagate.
    """
    if len(text) > TEXT_MAX:
        raise DecodeError(f"longer than {TEXT_MAX} characters")
    known = {**BUILTINS, **functions}
    nodes, end = _Parser(list(_tokens(text)), known).nodes(0, in_range=False)
    if end:
        raise DecodeError(f"unexpected {{{{{end}}}}}")
    run = _Run(known, data)
    run.nodes(nodes, data)
    return run.output


def _tokens(text: str) -> Iterator[_Token]:
    """Splits a template into tokens.

    Each ``{{ … }}`` action ends with a token of kind ``close``. For punctuation, the token's kind equals its text.
    """
    at, trims = 0, False
    while True:
        begin = text.find("{{", at)
        plain = text[at:] if begin < 0 else text[at:begin]
        plain = plain.lstrip(_SPACE) if trims else plain
        if begin < 0:
            yield _Token("text", plain)
            return
        at = begin + 2
        if text[at : at + 2] in (f"-{space}" for space in _SPACE):
            plain, at = plain.rstrip(_SPACE), at + 2
        yield _Token("text", plain)
        if comment := _COMMENT.match(text, at):
            at, trims = comment.end(), bool(comment[1])
            continue
        kind = ""
        while kind != "close":
            found = _TOKEN.match(text, at)
            if found is None:
                raise DecodeError(f"unexpected {quote(text[at : at + 10])}" if at < len(text) else "{{ without }}")
            at, kind, trims = found.end(), str(found.lastgroup), found[0].endswith("-}}")
            yield _Token(found[0] if kind == "sign" else kind, found[0])


def _unescaped(found: re.Match[str]) -> str:
    if found["unknown"]:
        raise DecodeError(f"unknown escape {found[0]} in a string: write \\{found[0]}, or use `backquotes`")
    return codecs.decode(found[0], "unicode_escape")


class _Parser:
    def __init__(self, tokens: list[_Token], functions: Mapping[str, Function]) -> None:
        self._rest = tokens[::-1]
        self._functions = functions

    def nodes(self, depth: int, in_range: bool) -> tuple[list[_Node], str]:
        """Parses up to the next ``else`` or ``end``. Returns the nodes and that keyword, or "" at the end of input."""
        nodes: list[_Node] = []
        while self._rest:
            if self._rest[-1].kind == "text":
                nodes.append(self._rest.pop().text)
            elif keyword := self._take("else", "end"):
                return nodes, keyword
            elif keyword := self._take("if", "with", "range"):
                nodes.append(self._block(keyword, depth + 1, in_range))
            elif in_range and (keyword := self._take("break", "continue")):
                self._expect("close")
                nodes.append(_Jump(keyword))
            else:
                nodes.append(self._pipeline(depth, "close"))
        return nodes, ""

    def _block(self, keyword: str, depth: int, in_range: bool) -> _Block:
        pipeline = self._pipeline(depth, "close", 2 if keyword == "range" else 1)
        body, end = self.nodes(depth, in_range or keyword == "range")
        otherwise: list[_Node] = []
        if end == "else":
            if keyword == "if" and self._take("if"):
                return _Block(keyword, pipeline, body, [self._block("if", depth + 1, in_range)])
            self._expect("close")
            otherwise, end = self.nodes(depth, in_range)
        if end != "end":
            raise DecodeError(f"{{{{{keyword}}}}} without {{{{end}}}}")
        self._expect("close")
        return _Block(keyword, pipeline, body, otherwise)

    def _pipeline(self, depth: int, end: str, variables_max: int = 1) -> _Pipeline:
        if depth > DEPTH_MAX:
            raise DecodeError("nested too deeply")
        variables, declares = self._declaration(variables_max)
        commands = [self._command(depth)]
        while self._take("|") and self._peek().kind != end:
            commands.append(self._command(depth))
        self._expect(end)
        return _Pipeline(commands, variables, declares)

    def _declaration(self, variables_max: int) -> tuple[list[str], bool]:
        taken = self._rest[-8:]
        kept = len(self._rest) - len(taken)
        variables: list[str] = []
        while len(variables) < variables_max and self._peek().kind == "variable":
            variables.append(self._rest.pop().text)
            if sign := self._take(":=", "="):
                return variables, sign == ":="
            if not self._take(","):
                break
        self._rest[kept:] = taken
        return [], False

    def _command(self, depth: int) -> list[_Operand]:
        operands = []
        while self._peek().kind not in _ENDS_COMMAND:
            operand = self._term(depth)
            fields = list(operand.fields)
            while self._rest[-1].kind == "field":
                fields.append(self._rest.pop().text[1:])
            if self._rest[-1].kind not in ("space", *_ENDS_COMMAND):
                raise DecodeError(f"unexpected {quote(self._rest[-1].text)}")
            operands.append(operand._replace(fields=tuple(fields)))
        if not operands:
            raise DecodeError("missing value for command")
        return operands

    def _term(self, depth: int) -> _Operand:
        kind, text = self._rest.pop()
        match kind:
            case "string":
                return _Operand("constant", text[1:-1] if text[0] == "`" else _ESCAPE.sub(_unescaped, text[1:-1]))
            case "number":
                try:
                    return _Operand("constant", parse_int_literal(text, signed=True))
                except ValueError:
                    raise DecodeError(f"{quote(text)} is not an integer") from None
            case "name" if text in ("true", "false"):
                return _Operand("constant", text == "true")
            case "name" if text in self._functions:
                return _Operand("function", text)
            case "name":
                raise DecodeError(f"function {quote(text)} not defined")
            case "field":
                return _Operand("dot", fields=(text[1:],))
            case "dot" | "variable":
                return _Operand(kind, text)
            case "(":
                return _Operand("pipeline", self._pipeline(depth + 1, ")"))
        raise DecodeError(f"unexpected {quote(text)}")

    def _peek(self) -> _Token:
        """Skips white space in the current action, and returns the next token without consuming it."""
        if self._rest[-1].kind == "space":
            self._rest.pop()
        return self._rest[-1]

    def _take(self, *texts: str) -> str:
        return self._rest.pop().text if self._peek().text in texts else ""

    def _expect(self, kind: str) -> None:
        if self._peek().kind != kind:
            raise DecodeError(f"unexpected {quote(self._peek().text)}")
        self._rest.pop()


class _Run:
    """One execution of a parsed template, with its variables, its step count and its output so far."""

    def __init__(self, functions: Mapping[str, Function], data: object) -> None:
        self.output = ""
        self._functions = functions
        self._scopes: list[dict[str, object]] = [{"$": data}]
        self._steps = 0

    def nodes(self, nodes: list[_Node], dot: object) -> str:
        """Executes template nodes. Returns "break" or "continue" if such an action stopped them, and "" otherwise."""
        for node in nodes:
            self._step()
            if isinstance(node, _Jump):
                return node.keyword
            if isinstance(node, _Block):
                self._scopes.append({})
                jump = self._block(node, dot)
                self._scopes.pop()
                if jump:
                    return jump
            elif isinstance(node, str):
                self.output = _bounded(self.output + node)
            else:
                value = self._pipeline(node, dot)
                self.output = _bounded(self.output + ("" if node.variables else _printed(value)))
        return ""

    def _block(self, block: _Block, dot: object) -> str:
        value = self._pipeline(block.pipeline, dot)
        if block.keyword == "range" and not isinstance(value, tuple):
            raise DecodeError("range needs a list")
        if not value:
            return self.nodes(block.otherwise, dot)
        if block.keyword != "range":
            return self.nodes(block.body, value if block.keyword == "with" else dot)
        for number, item in enumerate(value):
            for name, each in zip(block.pipeline.variables[::-1], (item, number), strict=False):
                self._scope_of(name)[name] = each
            self._scopes.append({})
            jump = self.nodes(block.body, item)
            self._scopes.pop()
            if jump == "break":
                break
        return ""

    def _pipeline(self, pipeline: _Pipeline, dot: object) -> Any:
        piped: tuple[object, ...] = ()
        for first, *arguments in pipeline.commands:
            if first.kind == "function" and not first.fields:
                piped = (self._call(first.value, arguments, piped, dot),)
            elif arguments or piped:
                raise DecodeError("can't give argument to non-function")
            else:
                piped = (self._operand(first, dot),)
        for name in pipeline.variables:
            (self._scopes[-1] if pipeline.declares else self._scope_of(name))[name] = piped[0]
        return piped[0]

    def _operand(self, operand: _Operand, dot: object) -> object:
        self._step()
        match operand.kind:
            case "function":
                value = self._call(operand.value, [], (), dot)
            case "pipeline":
                value = self._pipeline(operand.value, dot)
            case "variable":
                value = self._scope_of(operand.value)[operand.value]
            case _:
                value = dot if operand.kind == "dot" else operand.value
        for name in operand.fields:
            if not hasattr(value, "field"):
                raise DecodeError(f"can't evaluate field {name}")
            value = value.field(name)
        return value

    def _call(self, name: str, operands: list[_Operand], piped: tuple[object, ...], dot: object) -> Any:
        self._step()
        function, count = self._functions[name], len(operands) + len(piped)
        wanted = len(function.parameters)
        if count < wanted or (count > wanted and not function.more):
            raise DecodeError(f"wrong number of args for {name}: want {wanted} got {count}")
        arguments = []
        for operand in operands:
            arguments.append(self._operand(operand, dot))
            if name in ("and", "or") and bool(arguments[-1]) == (name == "or"):
                return arguments[-1]  # `and` and `or` short-circuit: the remaining operands are not evaluated.
        arguments += piped
        for number, (value, kind) in enumerate(zip(arguments, function.parameters, strict=False), 1):
            if kind not in (object, type(value)):
                raise DecodeError(f"argument {number} of {name} must be {_KINDS[kind]}")
        _bounded(range(sum(len(each) for each in arguments if isinstance(each, str))))
        return _bounded(function.call(*arguments))

    def _scope_of(self, name: str) -> dict[str, object]:
        for scope in reversed(self._scopes):
            if name in scope:
                return scope
        raise DecodeError(f"undefined variable {quote(name)}")

    def _step(self) -> None:
        self._steps += 1
        if self._steps > STEPS_MAX:
            raise DecodeError(f"takes more than {STEPS_MAX} steps")


def _bounded(value: Any) -> Any:
    if isinstance(value, Sequence) and len(value) > LENGTH_MAX:
        raise DecodeError("a result is too long")
    return value


def _printed(value: object) -> str:
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, str | int):
        return str(value)
    raise DecodeError("only strings, numbers and booleans can be printed: end the pipeline with attr or join")


def _print(*values: object) -> str:
    """Joins values as Go's ``print`` does, with a space between two neighbours only if neither is a string."""
    return "".join(
        " " * (at > 0 and not isinstance(value, str) and not isinstance(values[at - 1], str)) + _printed(value)
        for at, value in enumerate(values)
    )


def _printf(layout: str, *values: object) -> str:
    rest = list(values)

    def formatted(verb: re.Match[str]) -> str:
        if verb[0] == "%%":
            return "%"
        if not rest or type(rest[0]) not in {"%s": (str,), "%d": (int,), "%v": (str, int, bool)}.get(verb[0], ()):
            raise DecodeError("printf takes %s with a string, %d with a number, and %v with either")
        return _printed(rest.pop(0))

    text = re.sub("%.?", formatted, layout)
    if rest:
        raise DecodeError("printf has more arguments than verbs")
    return text


def _comparison(compare: Callable[[Any, Any], bool], *kinds: type, more: bool = False) -> Function:
    def call(first: object, *others: object) -> bool:
        for other in others:
            if type(first) is not type(other) or type(first) not in kinds:
                raise DecodeError("incompatible types for comparison")
            if compare(first, other):
                return True
        return False

    return Function(call, (object, object), more)


def _length(value: object) -> int:
    if not isinstance(value, str | tuple):
        raise DecodeError("len needs a string or a list")
    return len(value.encode("utf-8", "replace") if isinstance(value, str) else value)


def _index(items: tuple[object, ...], at: int) -> object:
    if not 0 <= at < len(items):
        raise DecodeError(f"index out of range: {at}")
    return items[at]


_KINDS: dict[type, str] = {str: "a string", int: "a number", tuple: "a list"}

BUILTINS: Mapping[str, Function] = {
    "and": Function(lambda *values: values[-1], (object,), more=True),
    "or": Function(lambda *values: values[-1], (object,), more=True),
    "not": Function(operator.not_, (object,)),
    "eq": _comparison(operator.eq, str, int, bool, more=True),
    "ne": _comparison(operator.ne, str, int, bool),
    "lt": _comparison(operator.lt, str, int),
    "le": _comparison(operator.le, str, int),
    "gt": _comparison(operator.gt, str, int),
    "ge": _comparison(operator.ge, str, int),
    "len": Function(_length, (object,)),
    "index": Function(_index, (tuple, int)),
    "print": Function(_print, more=True),
    "printf": Function(_printf, (str,), more=True),
    "println": Function(lambda *values: " ".join(map(_printed, values)) + "\n", more=True),
}
