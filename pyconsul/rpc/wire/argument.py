"""The argument of an RPC call: a map with Go's field names. A missing field has its zero value."""

from typing import Any

from pyconsul.errors import DecodeError


class Argument:
    """The argument of an RPC call, with typed accessors for its fields.

    Each accessor returns the zero value for a missing field, and raises DecodeError for a value of the wrong type.
    """

    __slots__ = ("fields",)

    def __init__(self, fields: Any) -> None:
        self.fields: dict[str, Any] = fields if type(fields) is dict else _typed(fields, dict, "", {})

    @property
    def token(self) -> str:
        """The secret of the caller's ACL token."""
        return self.text("Token") or self.part("WriteRequest").text("Token")

    def with_token(self, secret: str) -> dict[str, Any]:
        """Returns a copy of the fields with the ACL token replaced by ``secret``, also in a nested ``WriteRequest``."""
        nested = self.part("WriteRequest").fields
        return {**self.fields, "Token": secret, **({"WriteRequest": {**nested, "Token": secret}} if nested else {})}

    def text(self, name: str) -> str:
        value = self.fields.get(name)
        if type(value) is str:  # This is the fast path for the usual case.
            return value
        return _typed(self.fields.get(name), str, name, "")

    def data(self, name: str) -> bytes:
        """Returns a string field as the raw bytes that were sent."""
        value = self.text(name)
        return value.encode("utf-8", "surrogateescape") if value else b""

    def number(self, name: str) -> int:
        return _typed(self.fields.get(name), int, name, 0)

    def flag(self, name: str) -> bool:
        value = self.fields.get(name)
        return value if value is False else _typed(value, bool, name, False)

    def part(self, name: str) -> Argument:
        value = self.fields.get(name)
        return Argument(value if type(value) is dict else _typed(value, dict, name, {}))

    def parts(self, name: str) -> list[Argument]:
        return [Argument(item) for item in _typed(self.fields.get(name), list, name, [])]

    def texts(self, name: str) -> list[str]:
        return [_typed(item, str, name, "") for item in _typed(self.fields.get(name), list, name, [])]

    def pairs(self, name: str) -> list[tuple[str, str]]:
        """Returns the key-value pairs of a field that is a map of strings."""
        found = _typed(self.fields.get(name), dict, name, {})
        return [(_typed(key, str, name, ""), _typed(item, str, name, "")) for key, item in found.items()]


def _typed[T](value: Any, kind: type[T], name: str, empty: T) -> T:
    if value is None:
        return empty
    if not isinstance(value, kind) or (kind is int and isinstance(value, bool)):
        place = f"field {name}" if name else "argument"
        raise DecodeError(f"unreadable call: {place}: {type(value).__name__} instead of {kind.__name__}")
    return value
