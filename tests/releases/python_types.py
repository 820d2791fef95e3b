"""The types of arguments, the base classes of exceptions, and what typed programs import, as lines of ``interfaces``.

    pyconsul.client.locks AsyncLock.acquire(timeout_s: builtins.float)
    pyconsul.client.locks InUseError(pyconsul.client.http.errors.ClientError, builtins.Exception)

An argument has a line for each member of a union. This module imports nothing of pyconsul until it is asked, so it also
describes the sources of a release.
"""

from __future__ import annotations

import ast
import inspect
import pkgutil
import re
from collections import abc
from collections.abc import Iterable, Iterator
from functools import cache, reduce
from importlib import import_module
from pathlib import Path
from types import ModuleType, NoneType, UnionType
from typing import (
    Any,
    Concatenate,
    ForwardRef,
    Literal,
    ParamSpec,
    TypeVar,
    Union,
    get_args,
    get_origin,
    get_type_hints,
)

DOTTED = re.compile(r"(?<![\w'.])[A-Za-z_]\w*(?:\.\w+)+")


def offered() -> Iterator[tuple[str, Any]]:
    """``module name`` and ``module name.member`` with their values: the client, and the servers for tests."""
    for module in _modules("pyconsul", "pyconsul.client", "pyconsul.testing"):
        exported = getattr(module, "__all__", ())
        for name in sorted({*vars(module), *exported}):
            value = getattr(module, name)
            own = getattr(value, "__module__", "") == module.__name__ and not name.startswith("_")
            if own or name in exported:
                yield f"{module.__name__} {name}", value
                for member in dir(value) if inspect.isclass(value) else ():
                    if not member.startswith("_") and member not in dir(Exception):
                        yield f"{module.__name__} {name}.{member}", getattr(value, member)


def _modules(package: str, *packages: str) -> Iterator[ModuleType]:
    """The first package, and all modules of the others."""
    yield import_module(package)
    for name in packages:
        found = import_module(name)
        yield found
        yield from (import_module(each.name) for each in pkgutil.iter_modules(found.__path__, f"{name}."))


def value_of(name: str) -> Any:
    """What ``module name.member`` is today; None if it is gone."""
    module, path = name.split(" ")
    try:
        return reduce(getattr, path.split("."), import_module(module))
    except (ImportError, AttributeError):
        return None


def signature_of(value: object, **options: Any) -> inspect.Signature | None:
    try:
        return inspect.signature(value, **options) if callable(value) else None
    except ValueError:  # written in C
        return None


@cache
def _names_for_types(module: str | None) -> dict[str, Any]:
    """The globals of a module of pyconsul, with those under ``if TYPE_CHECKING``."""
    if not module or not module.startswith("pyconsul."):
        return {}
    names = dict(vars(import_module(module)))
    for block in ast.parse(inspect.getsource(import_module(module))).body:
        for each in block.body if isinstance(block, ast.If) and ast.unparse(block.test) == "TYPE_CHECKING" else ():
            if isinstance(each, ast.ImportFrom) and (there := _names_for_types(each.module)):
                names |= {alias.asname or alias.name: there[alias.name] for alias in each.names}
            elif isinstance(each, ast.AnnAssign) and isinstance(each.value, ast.Constant):  # an alias in quotes
                names[ast.unparse(each.target)] = eval(str(each.value.value), names)
            else:
                exec(ast.unparse(each), names)
    return names


def _typed_signature(value: Any) -> inspect.Signature | None:
    return signature_of(value, eval_str=True, locals=_names_for_types(getattr(value, "__module__", None)))


def _argument_types(value: Any) -> dict[str, Any]:
    """By name; ``*`` and ``**`` stand for those that take any number."""
    signature = _typed_signature(value)
    stars = {inspect.Parameter.VAR_POSITIONAL: "*", inspect.Parameter.VAR_KEYWORD: "**"}
    return {
        stars.get(each.kind, each.name): (
            get_type_hints(value)[each.name] if isinstance(each.annotation, ForwardRef) else _plain(each.annotation)
        )  # the fields of a NamedTuple stay unevaluated
        for each in (signature.parameters.values() if signature else ())
    }


def _plain(kind: Any) -> Any:
    """Arguments that are only passed on to a function can have any type."""
    return Any if isinstance(get_origin(kind), ParamSpec) else kind


# Types as text


def _members(kind: Any) -> tuple[Any, ...]:
    return get_args(kind) if get_origin(kind) in (Union, UnionType) else (kind,)


def _text(kind: Any) -> str:
    """An expression that names each class with its module, and is the same in all versions of Python."""
    origin, arguments = get_origin(kind), get_args(kind)
    if isinstance(kind, list):
        return f"[{', '.join(map(_text, kind))}]"
    if origin in (Union, UnionType):
        return f"typing.Union{_text(list(arguments))}"
    if kind is ... or origin is Concatenate or isinstance(kind, ParamSpec):
        return "..."
    if origin is Literal:
        return f"typing.Literal{list(arguments)}"
    if origin is not None:
        return _text(origin) + (_text(list(arguments)) if arguments else "")
    if isinstance(kind, TypeVar):
        return "typing.Any"
    if kind in (None, NoneType):
        return "None"
    module = "pathlib" if kind.__module__.startswith("pathlib.") else kind.__module__
    return f"{module}.{kind.__qualname__}"


def _type(text: str) -> Any:
    """Raises ImportError or AttributeError if one of its classes is gone."""
    return eval(DOTTED.sub(lambda name: f"find({name[0]!r})", text), {"find": pkgutil.resolve_name})


def accepts(now: Any, before: Any) -> bool:
    """Whether every value of the type ``before`` is one of the type ``now``."""
    now, before = (NoneType if each is None else Any if isinstance(each, TypeVar) else each for each in (now, before))
    if now == before or now in (Any, object, inspect.Parameter.empty) or (now, before) == (float, int):
        return True
    if len(_members(before)) > 1 or len(_members(now)) > 1:
        return all(any(accepts(one, other) for one in _members(now)) for other in _members(before))
    wide, narrow = get_origin(now) or now, get_origin(before) or before
    if narrow is Literal:
        return all(each in get_args(now) if wide is Literal else accepts(now, type(each)) for each in get_args(before))
    if wide is narrow is abc.Callable:
        (given, result), (taken, returned) = get_args(now), get_args(before)
        listed = isinstance(given, list) and isinstance(taken, list)
        called = not listed or (len(given) == len(taken) and all(map(accepts, taken, given)))
        return called and accepts(result, returned)
    if not (inspect.isclass(wide) and inspect.isclass(narrow)):
        return False
    is_subclass = wide in narrow.__mro__ if getattr(wide, "_is_protocol", False) else issubclass(narrow, wide)
    return is_subclass and all(map(accepts, get_args(now), get_args(before)))


# Arguments


def arguments() -> Iterator[str]:
    for name, value in offered():
        for argument, kind in _argument_types(value).items():
            if kind is not inspect.Parameter.empty:
                yield from (f"{name}({argument}: {_text(each)})" for each in _members(kind))


def is_argument(line: str) -> bool:
    """Whether it still takes every value of that type."""
    name, _, rest = line.removesuffix(")").partition("(")
    argument, _, text = rest.partition(": ")
    now = _argument_types(value_of(name))
    try:
        before = _type(text)
    except (ImportError, AttributeError):
        return False
    taker = argument if argument in now else "**"
    return taker in now and accepts(now[taker], before)


# What a typed program imports


def imports() -> Iterator[str]:
    """``module name`` for what is offered, and for pyconsul's classes in its arguments and in the client's results."""
    found = {}
    for name, value in offered():
        if isinstance(value, TypeVar | ParamSpec):
            continue
        module, path = name.split(" ")
        found[f"{module} {path.partition('.')[0]}"] = None
        kinds = [value, *_argument_types(value).values()]
        if (signature := _typed_signature(value)) and not module.startswith("pyconsul.testing."):
            kinds.append(signature.return_annotation)
        found |= {f"{each.__module__} {each.__name__}": None for each in _own_classes(kinds)}
    return iter(found)


def _own_classes(kinds: Iterable[Any]) -> Iterator[type]:
    for kind in kinds:
        plain = get_origin(kind) or kind
        if inspect.isclass(plain) and plain.__module__.startswith("pyconsul.") and plain.__name__[0] != "_":
            yield plain
        yield from _own_classes(kind if isinstance(kind, list) else get_args(kind))


def is_import(line: str) -> bool:
    """Whether the name is there, in a module that has a file or a stub: type checkers do not run import hooks."""
    path = Path(import_module("pyconsul").__path__[0], *line.split(" ")[0].split(".")[1:])
    return value_of(line) is not None and any(Path(f"{path}{end}").exists() for end in (".py", ".pyi", "/__init__.py"))


# Exceptions


def _bases(exception: type) -> list[type]:
    return [each for each in exception.__mro__[1:] if issubclass(each, Exception)]


def exceptions() -> Iterator[str]:
    for name, value in offered():
        if inspect.isclass(value) and issubclass(value, Exception):
            yield f"{name}({', '.join(map(_text, _bases(value)))})"


def is_exception(line: str, released: Iterable[str]) -> bool:
    """Whether the same ``except`` clauses catch it as in the newest of the ``released`` lines that names it.

    It keeps all bases of ``line``. A further one has to be a class of pyconsul that no release had.
    """
    name, _, bases = line.partition("(")
    known = {"": set[type]()}
    try:
        for each in (line, *released):
            other, _, text = each.removesuffix(")").partition("(")
            known[other] = set(_type(f"[{text}]"))
        before = set(_type(f"[{bases.removesuffix(')')}]"))
    except (ImportError, AttributeError):
        return False
    if not inspect.isclass(value := value_of(name)):
        return False
    old = {value_of(each) for each in known if each}.union(*known.values())
    now = {each for each in _bases(value) if each in old or not each.__module__.startswith("pyconsul.")}
    return before <= now == known[name]
