"""Plants an unexpected exception in a function."""

from typing import Any

import pytest


def raise_once(monkeypatch: pytest.MonkeyPatch, owner: object, name: str) -> None:
    """The next call of ``owner.name`` raises MemoryError. Later calls work, also of a method that is already bound."""
    original, errors = getattr(owner, name), [MemoryError()]

    def faulty(*arguments: Any, **named: Any) -> Any:
        if errors:
            raise errors.pop()
        return original(*arguments, **named)

    monkeypatch.setattr(owner, name, faulty)
