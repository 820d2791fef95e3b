"""The fixed list of unprintable characters, compared with the interpreter's Unicode tables."""

import sys
import unicodedata

from pyconsul.codec.printable import find_unprintable


def test_find_unprintable_agrees_with_str_isprintable_on_every_assigned_character() -> None:
    assigned = [char for char in map(chr, range(sys.maxunicode + 1)) if unicodedata.category(char) != "Cn"]
    assert [char for char in assigned if char.isprintable() == bool(find_unprintable(char))] == []
