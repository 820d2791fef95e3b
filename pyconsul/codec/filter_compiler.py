"""Compiles filter expressions to predicates. Imported lazily, with the first filter (filters.py)."""

from operator import attrgetter
from typing import Any

from pyconsul.codec.expression import EMPTY, EQUAL, IN, MATCHES, Expression, Match, Not, parse
from pyconsul.codec.fields import Field, Predicate, Schema
from pyconsul.codec.go_numbers import parse_bool, parse_int_literal
from pyconsul.codec.pattern import SEARCH_MAX, Pattern
from pyconsul.codec.quote import quote
from pyconsul.errors import DecodeError, OverBudgetError

PROGRAMS_MAX = 10_000
"""The limit on the total size of one filter's compiled regular expressions, in RE2 instructions."""

TEXT, NUMBER, FLAG = "string", "integer", "boolean"


def compile_filter(text: str, fields: tuple[Field, ...]) -> Predicate:
    """Compiles a filter expression to a predicate on records with these fields. Raises DecodeError if invalid."""
    return compile_expression(parse(text), fields)


def compile_expression(expression: Expression, fields: tuple[Field, ...]) -> Predicate:
    """Compiles an already parsed filter expression to a predicate on records with these fields."""
    return _Compiler(fields).test(expression)


class _Compiler:
    def __init__(self, fields: tuple[Field, ...]) -> None:
        self._fields = fields
        self._programs = 0

    def test(self, expression: Expression) -> Predicate:
        if isinstance(expression, Match):
            return self._in_object(expression, 0, self._fields)
        if isinstance(expression, Not):
            return _negated(self.test(expression.part))
        return _combined(tuple(self.test(part) for part in expression.parts), expression.all)

    def _in_object(self, match: Match, at: int, fields: tuple[Field, ...]) -> Predicate:
        """Compiles a comparison to a predicate on an object, which descends into the field ``match.path[at]``."""
        for field in reversed(fields):
            if field.name == match.path[at]:
                if _can_be_selected(field):
                    return _of_field(field, self._in_value(match, at + 1, field.kind.schema, field.kind.inner))
                break
        raise _not_valid(match, at)

    def _in_value(self, match: Match, at: int, schema: Schema, inner: tuple[Field, ...]) -> Predicate:
        """Compiles a comparison to a predicate on the value that the first ``at`` parts of its selector lead to."""
        if at == len(match.path):
            return self._comparison(match, schema)
        if schema["type"] == "array" and inner:
            return _of_items(self._in_object(match, at, inner))
        if "additionalProperties" in schema:
            missing = match.operator == MATCHES or match.negated is not (match.operator == EMPTY)
            test = self._in_value(match, at + 1, schema["additionalProperties"], inner)
            return _of_key(match.path[at], test, missing)
        if schema["type"] == "object":
            return self._in_object(match, at, inner)
        raise _not_valid(match, at)

    def _comparison(self, match: Match, schema: Schema) -> Predicate:
        test = self._positive(match, schema)
        return _negated(test) if match.negated else test

    def _positive(self, match: Match, schema: Schema) -> Predicate:
        kind, operator, value = schema["type"], match.operator, match.value
        if operator == EQUAL and kind in (TEXT, NUMBER, FLAG):
            wanted = _coerced(match, kind)
            zero = type(wanted)()
            return lambda found: (found or zero) == wanted
        if operator == MATCHES and kind == TEXT:
            return _search(self._pattern(value))
        is_map = "additionalProperties" in schema
        if operator == IN and kind == TEXT:
            return lambda found: value in (found or "")
        if operator == IN and (is_map or schema.get("items", {}).get("type") == TEXT):
            return lambda found: value in (found or ())
        if operator == EMPTY and (kind == "array" or is_map):
            return lambda found: not found
        raise DecodeError(f'Invalid match operator "{match.operator_name}" for selector {quote(".".join(match.path))}')

    def _pattern(self, text: str) -> Pattern:
        try:
            pattern = Pattern(text)
            self._programs += pattern.size
            if self._programs > PROGRAMS_MAX:
                raise OverBudgetError("expression too large")
        except DecodeError as error:
            raise DecodeError(f"Failed to compile regular expression {quote(text)}: {error}") from None
        return pattern


def _search(pattern: Pattern) -> Predicate:
    def test(found: str | None) -> bool:
        text = found or ""
        if pattern.size * len(text) > SEARCH_MAX:
            raise OverBudgetError(f"a regular expression is too large for a text of {len(text)} characters")
        return pattern.search(text)

    return test


def _can_be_selected(field: Field) -> bool:
    """Returns whether a filter may refer to the field.

    Raft indexes, fields that are not serialized, and objects without a schema cannot be selected.
    """
    schema = field.kind.schema
    known = schema.get("type") != "object" or field.kind.inner or "additionalProperties" in schema
    return bool(known and field.in_responses and not field.name.endswith("Index"))


def _not_valid(match: Match, at: int) -> DecodeError:
    return DecodeError(f"Selector {quote('.'.join(match.path[: at + 1]))} is not valid")


def _coerced(match: Match, kind: str) -> str | int | bool:
    """Coerces the value to the field's type. Raises DecodeError."""
    try:
        if kind == NUMBER:
            return parse_int_literal(match.value, signed=True)
        return parse_bool(match.value) if kind == FLAG else match.value
    except ValueError as error:
        what = f"Failed to coerce value {quote(match.value)} for selector {quote('.'.join(match.path))}"
        raise DecodeError(f"{what}: {error}") from None


def _of_field(field: Field, test: Predicate) -> Predicate:
    attribute = field.attribute
    if not attribute:
        always = test(field.empty)
        return lambda record: always
    get = attrgetter(attribute)

    def test_field(record: Any) -> bool:
        if record is None:
            return test(None)
        return test(record.get(attribute) if isinstance(record, dict) else get(record))

    return test_field


def _of_key(key: str, test: Predicate, missing: bool) -> Predicate:
    return lambda found: test(found[key]) if found and key in found else missing


def _of_items(test: Predicate) -> Predicate:
    return lambda items: any(map(test, items or ()))


def _negated(test: Predicate) -> Predicate:
    return lambda record: not test(record)


def _combined(parts: tuple[Predicate, ...], all_of_them: bool) -> Predicate:
    def test(record: Any) -> bool:
        for part in parts:
            if part(record) is not all_of_them:
                return not all_of_them
        return all_of_them

    return test
