"""The fixed list of unprintable characters, compared with the interpreter's Unicode tables."""

from __future__ import annotations

import sys
import unicodedata

from pyconsul.codec.printable import find_unprintable


def test_an_assigned_character_is_refused_exactly_if_unicode_calls_it_unprintable() -> None:
    assigned = [char for char in map(chr, range(sys.maxunicode + 1)) if unicodedata.category(char) != "Cn"]
    assert [char for char in assigned if char.isprintable() == bool(find_unprintable(char))] == []
