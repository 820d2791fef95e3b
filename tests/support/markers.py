"""Markers for single cases of a parametrized test."""

from collections.abc import Hashable, Iterable
from typing import Any

import pytest


def marked(values: Iterable[Hashable], **values_by_marker: Iterable[Hashable]) -> list[Any]:
    """The values for ``parametrize``, some with a marker: ``marked(["acl", "dns"], access_control=["acl"])``.

    Raises KeyError if a marker is given for an unknown value.
    """
    marks: dict[Hashable, list[pytest.MarkDecorator]] = {value: [] for value in values}
    for marker, chosen in values_by_marker.items():
        for value in chosen:
            marks[value].append(getattr(pytest.mark, marker))
    return [pytest.param(value, marks=its_marks) for value, its_marks in marks.items()]
