"""An assertion that stays on in production (``assert`` vanishes under ``python -O``)."""

from pyconsul.errors import InvariantError


def invariant(condition: object, text: str, **values: object) -> None:
    """Checks a condition, and raises InvariantError with ``text`` and the named values if it is false."""
    if not condition:
        details = ", ".join(f"{name}={value!r}" for name, value in values.items())
        raise InvariantError(f"{text} ({details})" if details else text)
